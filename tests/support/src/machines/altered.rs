//! A state machine that behaves like a given one, except where a test says otherwise.

use std::io::Read;

use bytes::Bytes;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    CommandVersions, Committed, RestoreCheck, SnapshotView, StateMachine, StateMachineError,
};

type BeforeApply = dyn Fn(&[Committed]) + Send;
type Restore = dyn FnMut(&SnapshotMeta, &mut dyn Read) -> Result<(), StateMachineError> + Send;

/// Passes commands and snapshots to another machine. Its backups are of a kind of their own.
pub struct Altered {
    machine: Box<dyn StateMachine>,
    pub before_apply: Box<BeforeApply>,
    /// Is called instead of the other machine's `restore`.
    pub restore: Option<Box<Restore>>,
    pub check: Option<RestoreCheck>,
    pub versions: CommandVersions,
}

impl Altered {
    pub fn new(machine: impl StateMachine) -> Self {
        Self {
            machine: Box::new(machine),
            before_apply: Box::new(|_| {}),
            restore: None,
            check: None,
            versions: CommandVersions::default(),
        }
    }
}

impl StateMachine for Altered {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        (self.before_apply)(batch);
        self.machine.apply(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.machine.snapshot()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        match &mut self.restore {
            Some(restore) => restore(meta, from),
            None => self.machine.restore(meta, from),
        }
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.check.clone()
    }

    fn command_versions(&self) -> CommandVersions {
        self.versions.clone()
    }

    fn may_block(&self) -> bool {
        self.machine.may_block()
    }
}
