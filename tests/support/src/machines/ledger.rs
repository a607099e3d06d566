//! A state machine that stores its state itself, and may have stored less than it has applied.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::LogId;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};

/// The stored state.
#[derive(Clone, Debug, Default)]
struct State {
    lines: Vec<String>,
    applied: Option<LogId>,
}

/// Stores lines on a disk of its own, which it syncs only on request. Clones share the disk.
#[derive(Clone, Default)]
pub struct Ledger {
    disk: Arc<Mutex<State>>,
    memory: Arc<Mutex<State>>,
    /// The snapshots that it was given.
    restored: Arc<Mutex<Vec<LogId>>>,
}

impl Ledger {
    /// A ledger without lines that claims to have applied an entry.
    pub fn claiming(applied: LogId) -> Self {
        let ledger = Self::default();
        ledger.memory.lock().applied = Some(applied);
        ledger
    }

    pub fn sync(&self) {
        *self.disk.lock() = self.memory.lock().clone();
    }

    /// The process ends. Unsynced data is lost.
    pub fn restarted(&self) -> Self {
        let disk = self.disk.lock().clone();
        Self {
            disk: Arc::new(Mutex::new(disk.clone())),
            memory: Arc::new(Mutex::new(disk)),
            restored: Arc::default(),
        }
    }

    /// The snapshots that it was given since its start.
    pub fn restored(&self) -> Vec<LogId> {
        self.restored.lock().clone()
    }

    pub fn lines(&self) -> Vec<String> {
        self.memory.lock().lines.clone()
    }
}

impl StateMachine for Ledger {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut memory = self.memory.lock();
        for committed in batch {
            let line = String::from_utf8(committed.command.to_vec()).unwrap();
            memory.lines.push(line);
            memory.applied = Some(committed.id);
        }
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.lines().join("\n")))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        *self.memory.lock() = State {
            lines: text.lines().map(str::to_owned).collect(),
            applied: Some(meta.id()),
        };
        self.restored.lock().push(meta.id());
        Ok(())
    }

    fn last_applied(&self) -> Option<LogId> {
        self.memory.lock().applied
    }

    fn may_block(&self) -> bool {
        false
    }
}
