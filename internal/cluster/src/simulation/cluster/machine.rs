//! The state machine of the simulated groups: a set of numbers.

use std::collections::BTreeSet;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::host::{GroupInfo, StateMachines};
use raft_core::state_machine::StateMachine;
use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedAdapter, TypedStateMachine};

/// The machines of one host.
#[derive(Clone, Default)]
pub(super) struct Machines {
    pub(super) fail_to_open: Arc<AtomicBool>,
}

#[derive(Default)]
struct Numbers(BTreeSet<u64>);

impl StateMachines for Machines {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        assert!(!group.label.contains("directory"));
        match self.fail_to_open.load(Ordering::Relaxed) {
            true => Err(StateMachineError::new("a simulated failure")),
            false => Ok(Box::new(TypedAdapter(Numbers::default()))),
        }
    }

    fn may_block(&self) -> bool {
        false
    }
}

impl TypedStateMachine for Numbers {
    type Command = u64;
    /// All numbers so far.
    type Response = BTreeSet<u64>;

    fn apply(&mut self, _: EntryMeta, number: u64) -> BTreeSet<u64> {
        self.0.insert(number);
        self.0.clone()
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(serde_json::to_vec(&self.0).unwrap()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.0 = serde_json::from_reader(from).map_err(StateMachineError::new)?;
        Ok(())
    }
}
