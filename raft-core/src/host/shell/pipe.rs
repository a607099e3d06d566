//! Streams the state machine's data to a follower without storing a snapshot. A `SnapshotView`
//! needs a `Write`, and a transport needs a `Read`, so this pipe connects the two.

use std::io::{self, BufWriter, Cursor, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use crate::store::SnapshotRead;

const CHUNK_BYTES: usize = 256 << 10;
/// How often a blocked writer checks whether its replica is stopping.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The reading end. It requests each chunk from the writer, so that chunks do not pile up in
/// memory.
pub(super) struct PipeReader {
    /// Each message asks the writer for one chunk.
    demand: Sender<()>,
    chunks: Receiver<Vec<u8>>,
    chunk: Cursor<Vec<u8>>,
    /// The number of bytes that are still to be read.
    left: u64,
}

struct PipeWriter<'a> {
    demand: Receiver<()>,
    chunks: Sender<Vec<u8>>,
    stopping: &'a AtomicBool,
}

/// A pipe for `size` bytes. Writes fail when the reader is dropped, or `stopping` is set.
pub(super) fn pipe(size: u64, stopping: &AtomicBool) -> (impl Write, PipeReader) {
    let (asks, demand) = channel();
    let (gives, chunks) = channel();
    let writer = PipeWriter {
        demand,
        chunks: gives,
        stopping,
    };
    let reader = PipeReader {
        demand: asks,
        chunks,
        chunk: Cursor::default(),
        left: size,
    };
    (BufWriter::with_capacity(CHUNK_BYTES, writer), reader)
}

impl Write for PipeWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let ended = || io::Error::other("the transfer has ended");
        let chunk = bytes.get(..CHUNK_BYTES).unwrap_or(bytes);

        while !self.stopping.load(Ordering::Relaxed) {
            match self.demand.recv_timeout(CHECK_EVERY) {
                Ok(()) if self.chunks.send(chunk.to_vec()).is_ok() => return Ok(chunk.len()),
                Err(RecvTimeoutError::Timeout) => {}
                Ok(()) | Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Err(ended())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for PipeReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = Read::take(&mut self.chunk, self.left).read(out)?;
            self.left -= count as u64;
            if count > 0 || self.left == 0 || out.is_empty() {
                return Ok(count);
            }

            // If the writer has gone, the `recv` below fails too, and reports it.
            let _ = self.demand.send(());
            let Ok(chunk) = self.chunks.recv() else {
                return Err(io::Error::other(
                    "the state machine has not written the whole state",
                ));
            };
            self.chunk = Cursor::new(chunk);
        }
    }
}

impl SnapshotRead for PipeReader {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_end_waits_for_one_that_has_gone() {
        let stopping = AtomicBool::new(false);
        let (mut writer, _) = pipe(1, &stopping);
        writer.write_all(&vec![0; 2 * CHUNK_BYTES]).unwrap_err();

        let (_, mut reader) = pipe(1, &stopping);
        reader.read_exact(&mut [0]).unwrap_err();
    }

    #[test]
    fn a_stalled_transfer_does_not_delay_a_stop() {
        let stopping = AtomicBool::new(true);
        let (mut writer, _reader) = pipe(1, &stopping);
        writer.write_all(&vec![0; 2 * CHUNK_BYTES]).unwrap_err();
    }
}
