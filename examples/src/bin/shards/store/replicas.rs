//! Gives the host a state machine for each group, and keeps a second handle to each for reads.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::{
    EntryMeta, SnapshotView, StateMachine, StateMachineError, TypedAdapter, TypedStateMachine,
};

use super::range::{Command, Key, Range, Response};

/// This host's copy of a range. It is in memory: a restart restores the latest snapshot, and applies the log again.
#[derive(Clone)]
pub(crate) struct Replica(Arc<Mutex<Range>>);

/// The replicas of one host, by their first key. They come and go with the memberships of their groups.
#[derive(Clone, Default)]
pub(crate) struct Replicas(Arc<Mutex<BTreeMap<Key, Replica>>>);

impl Replica {
    pub(crate) fn range(&self) -> MutexGuard<'_, Range> {
        self.0.lock()
    }
}

impl Replicas {
    pub(crate) fn get(&self, first: Key) -> Option<Replica> {
        self.0.lock().get(&first).cloned()
    }

    /// The first key of the range that serves `key`, if this host has it. Only a hint, because a replica may lag.
    pub(crate) fn route(&self, key: Key) -> Option<Key> {
        let replicas = self.0.lock();
        let mut below = replicas.range(..=key).rev();
        // Skips a child that is not activated yet.
        let keys = below.find_map(|(_, replica)| replica.range().keys())?;
        keys.contains(&key).then_some(*keys.start())
    }
}

impl StateMachines for Replicas {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let first = group.id.get();
        let replica = Replica(Arc::new(Mutex::new(Range::new(first))));
        self.0.lock().insert(first, replica.clone());
        Ok(Box::new(TypedAdapter(replica)))
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        self.0.lock().remove(&group.id.get());
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

impl TypedStateMachine for Replica {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
        self.range().apply(command)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let bytes = serde_json::to_vec(&*self.range()).map_err(StateMachineError::new)?;
        Ok(SnapshotView::of_bytes(bytes))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let json = std::io::read_to_string(from)?;
        *self.range() = serde_json::from_str(&json).map_err(StateMachineError::new)?;
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}
