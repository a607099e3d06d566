//! A state machine for tests that need little state, or one of a given size.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    Committed, DigestView, SnapshotView, StateMachine, StateMachineError,
};

/// A machine whose state is its last command. A clone shares the state.
#[derive(Clone, Default)]
pub struct Last {
    kind: &'static str,
    state: Arc<Mutex<Vec<u8>>>,
    panics_at: Option<&'static str>,
}

impl Last {
    /// A machine of this kind, with a state of this size.
    pub fn of(kind: &'static str, bytes: usize) -> Self {
        let mut state = Vec::from_iter(0..251).repeat(bytes.div_ceil(251));
        state.truncate(bytes);
        let state = Arc::new(Mutex::new(state));
        Self {
            kind,
            state,
            panics_at: None,
        }
    }

    /// An empty machine that panics when it gets this command, if one is given.
    pub fn panicking_at(command: Option<&'static str>) -> Self {
        Self {
            panics_at: command,
            ..Self::default()
        }
    }

    /// Changes the state without a command.
    pub fn set_state(&self, state: &[u8]) {
        *self.state.lock() = state.to_vec();
    }

    pub fn state(&self) -> Bytes {
        self.state.lock().clone().into()
    }
}

impl StateMachine for Last {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        if let Some(fatal) = self.panics_at {
            assert!(batch.iter().all(|entry| entry.command != fatal), "{fatal}");
        }

        if let Some(last) = batch.last() {
            *self.state.lock() = last.command.to_vec();
        }
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.state()))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let state = self.state();
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&state]))))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut state = Vec::new();
        from.read_to_end(&mut state)?;
        *self.state.lock() = state;
        Ok(())
    }

    fn backup_kind(&self) -> String {
        self.kind.into()
    }
}
