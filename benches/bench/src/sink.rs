//! The state machine of the benchmark: it counts.

use std::io::{Read, Write};

use bytes::Bytes;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};

/// Counts commands, so that the benchmark measures Raft and not the application.
#[derive(Debug, Default)]
pub(super) struct Sink {
    commands: u64,
    /// The size of its snapshots, at least that of the count.
    state_bytes: u64,
}

impl Sink {
    pub(super) fn of(state_bytes: u64) -> Self {
        Self {
            commands: 0,
            state_bytes,
        }
    }
}

impl StateMachine for Sink {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.commands += batch.len() as u64;
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let (commands, state_bytes) = (self.commands, self.state_bytes);
        Ok(SnapshotView::new(move |out| {
            out.write_all(&commands.to_le_bytes())?;
            write_filler(out, state_bytes.saturating_sub(8))
        }))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut commands = [0; 8];
        from.read_exact(&mut commands)?;
        self.commands = u64::from_le_bytes(commands);
        std::io::copy(from, &mut std::io::sink())?;
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

fn write_filler(out: &mut dyn Write, mut bytes: u64) -> Result<(), StateMachineError> {
    let block = [0x5a; 64 * 1024];
    while bytes > 0 {
        let length = usize::try_from(bytes).map_or(block.len(), |left| left.min(block.len()));
        let (part, _) = block.split_at(length);
        out.write_all(part)?;
        bytes -= length as u64;
    }
    Ok(())
}
