//! The bounded queue between the threads that log and the one that writes.

use std::io::{self, Write};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Lines that wait to be written. A line that does not fit is dropped and counted.
#[derive(Debug, Default)]
pub(super) struct Queue {
    state: Mutex<QueuedLines>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueuedLines {
    lines: Vec<Vec<u8>>,
    /// The size of `lines`, and of the lines that are being written.
    bytes: usize,
    dropped: u64,
}

impl Queue {
    pub(super) fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        if state.bytes >= BYTES_MAX {
            state.dropped += 1;
            return;
        }
        state.bytes += line.len();
        state.lines.push(line);
        self.changed.notify_all();
    }

    /// Waits up to `within` for lines, and writes them. Returns the number of lines dropped since the last call.
    pub(super) fn write_to(&self, out: &mut impl Write, within: Duration) -> u64 {
        let lines = std::mem::take(&mut self.wait(within, |state| state.lines.is_empty()).lines);
        for line in &lines {
            // Nobody could be told that the log is gone.
            let _ = out.write_all(line);
        }
        let mut state = self.state.lock();
        state.bytes -= lines.iter().map(Vec::len).sum::<usize>();
        self.changed.notify_all();
        std::mem::take(&mut state.dropped)
    }

    /// Waits up to `within` until every line is written.
    pub(super) fn flush(&self, within: Duration) {
        drop(self.wait(within, |state| state.bytes > 0));
    }

    fn wait(
        &self,
        within: Duration,
        during: fn(&mut QueuedLines) -> bool,
    ) -> MutexGuard<'_, QueuedLines> {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, during, within);
        state
    }
}

/// The formatter writes each event by one call.
impl Write for &Queue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

const BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_nobody_reads_are_dropped_and_counted() {
        let queue = Queue::default();
        for byte in *b"abcde" {
            queue.push(vec![byte; BYTES_MAX / 2]);
        }
        let mut out = Vec::new();
        assert_eq!(queue.write_to(&mut out, Duration::ZERO), 3);
        queue.push(b"f".to_vec());
        assert_eq!(queue.write_to(&mut out, Duration::ZERO), 0);
        out.dedup();
        assert_eq!(out, b"abf");
    }
}
