//! Wraps a state machine, so that the checks of edits take part when it applies commands.
//!
//! The wrapper shows each command to the [sampler](super::sampler), and lets its decoding drop the `ByName` fields that
//! the program has retired. A machine whose commands need neither is not wrapped.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::checkpoint::StateDirectory;
use raft_core::id::LogId;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{CommandVersions, DigestView, RestoreCheck};
use raft_core::{Committed, Membership, SnapshotView, StateMachine, StateMachineError};

use super::sampler::Sampler;
use crate::edits::by_name::LostFields;

struct WatchedMachine {
    machine: Box<dyn StateMachine>,
    sampler: Arc<Sampler>,
    lost_fields: LostFields,
}

/// The same machine. It shows its commands to the `sampler`, and applies them without the `lost_fields`.
pub(crate) fn watch(
    machine: Box<dyn StateMachine>,
    sampler: &Arc<Sampler>,
    lost_fields: &LostFields,
) -> Box<dyn StateMachine> {
    let commands = &sampler.shape.0.command;
    if !commands.has_opaque_part() && !commands.has_named_part() {
        return machine;
    }

    Box::new(WatchedMachine {
        machine,
        sampler: Arc::clone(sampler),
        lost_fields: lost_fields.clone(),
    })
}

impl StateMachine for WatchedMachine {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.sampler.observe_batch(batch);
        self.lost_fields.dropped_in(|| self.machine.apply(batch))
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.machine.snapshot()
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.machine.snapshot_for_purge()
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        self.machine.digest_view()
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.machine.state_directory()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.machine.restore(meta, from)
    }

    fn backup_kind(&self) -> String {
        self.machine.backup_kind()
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.machine.restore_check()
    }

    fn command_versions(&self) -> CommandVersions {
        self.machine.command_versions()
    }

    fn upgrade_first_format(&self, command: Bytes) -> Bytes {
        self.machine.upgrade_first_format(command)
    }

    fn last_applied(&self) -> Option<LogId> {
        self.machine.last_applied()
    }

    fn advance_to(&mut self, through: LogId) -> Result<(), StateMachineError> {
        self.machine.advance_to(through)
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        self.machine.membership_changed(at, membership);
    }

    fn may_block(&self) -> bool {
        self.machine.may_block()
    }
}
