//! The background thread that writes zeros ahead of the commits. `room` explains why that makes
//! small commits faster.

use std::io;
use std::thread::{self, JoinHandle};

use raft_core::internal::stores::note_fsync;

/// A write of zeros that may be under way. Dropping it waits for its end, so the zeros never land
/// on a later commit.
#[derive(Debug)]
pub(super) struct Zeroing {
    /// The position of the first zero in the file.
    pub(super) start: u64,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Zeroing {
    /// Runs `write`, which must write nothing before `start`, on a new thread.
    pub(super) fn begin(
        start: u64,
        write: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let builder = thread::Builder::new().name("raft-wal-zeros".to_owned());
        let thread = Some(builder.spawn(write)?);
        Ok(Self { start, thread })
    }
}

impl Drop for Zeroing {
    fn drop(&mut self) {
        match self.thread.take().map(JoinHandle::join) {
            // A commit may have waited for this.
            Some(Ok(Ok(()))) => note_fsync(),
            // Only speed depends on the zeros. If the disk is faulty, the commit that reaches these
            // blocks fails.
            Some(Ok(Err(error))) => {
                tracing::debug!(%error, "cannot write zeros ahead of the write-ahead log");
            }
            Some(Err(_)) | None => {}
        }
    }
}
