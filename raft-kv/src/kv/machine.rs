//! The state machine of the key-value store: the adapter between Raft's [`StateMachine`] trait and
//! the [`KvState`] that readers share.

use std::io::Read;

use bytes::Bytes;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    CommandVersions, Committed, DigestView, RestoreCheck, SnapshotView, StateMachine,
    StateMachineError,
};

use super::command::{Done, Effect};
use super::shared_state::SharedState;
use super::state::KvState;
use super::transaction::{VERSION, version_of};

/// Applies commands to a [`SharedState`]. Wrap it in [`Sessions`](raft_core::sessions::Sessions),
/// as the server does, so that clients may repeat unanswered commands.
///
/// It reports that it may block, because a reader may hold the lock, and that must not delay
/// heartbeats.
#[derive(Debug, Default)]
pub struct KvMachine {
    state: SharedState,
}

impl KvMachine {
    /// A machine without keys, and its state for readers.
    pub fn new() -> (Self, SharedState) {
        let state = SharedState::default();
        let machine = Self {
            state: state.clone(),
        };
        (machine, state)
    }
}

impl StateMachine for KvMachine {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let commands = batch.iter().map(|entry| (entry.id, &entry.command));
        let effects = self.state.apply(commands);
        let response = |(entry, effect): (&Committed, Effect)| {
            let id = entry.id;
            Done { id, effect }.encode()
        };
        Ok(batch.iter().zip(effects).map(response).collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let frozen: KvState = self.state.read().clone();
        Ok(SnapshotView::new(move |out| Ok(frozen.write(out)?)))
    }

    /// The digest includes the version of each key, because conditions depend on it.
    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let frozen: KvState = self.state.read().clone();
        Ok(Some(DigestView::new(move |hasher| frozen.add_to(hasher))))
    }

    /// Lets the leader reject commands that a member's program may not know. Give each new command
    /// a new version.
    fn command_versions(&self) -> CommandVersions {
        CommandVersions::new(VERSION, |command| version_of(command))
    }

    /// Checks a backup by loading all of it. As in a restore, the old and the new state are then
    /// both in memory.
    fn restore_check(&self) -> Option<RestoreCheck> {
        Some(RestoreCheck::new(|meta, from| {
            KvState::read(meta.id(), from)?;
            Ok(())
        }))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let restored = KvState::read(meta.id(), from)?;
        self.state.restore(restored);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_core::id::{LogId, LogIndex, Term};

    use super::*;
    use crate::kv::state::SNAPSHOT_MAGIC;

    /// The digest of one key with this version, restored from a snapshot at the entry `applied`.
    fn digest(applied: u64, version: u64) -> u128 {
        let numbers = [1, version].map(u64::to_le_bytes);
        let snapshot = [
            SNAPSHOT_MAGIC,
            numbers.as_flattened(),
            b"\x01\0\0\0k\x01\0\0\0v",
        ]
        .concat();
        let applied = LogId::new(Term::new(1), LogIndex::new(applied));
        let (mut machine, state) = KvMachine::new();
        state.restore(KvState::read(applied, &mut &*snapshot).unwrap());
        machine.digest_view().unwrap().unwrap().compute().unwrap()
    }

    #[test]
    fn the_digest_has_the_versions_of_keys_and_not_the_position() {
        assert_eq!(digest(8, 5), digest(9, 5));
        assert_ne!(digest(8, 5), digest(8, 6));
    }
}
