//! Reads entries that are no longer in memory: on the reader thread, or in place.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::completion::Completion;
use crate::consensus::{IndexRange, Reader};
use crate::node::error::StopReason;
use crate::store::{LogReader, StoreError};

/// One read.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) reader: Reader,
    pub(crate) range: IndexRange,
    pub(crate) bytes_max: usize,
    /// The number of times that the log had lost entries when this was requested.
    pub(crate) removals: u64,
}

/// Reads entries, and reports the outcome. If the log cannot be read, the node stops.
pub(crate) fn fetch(log: &mut dyn LogReader, fetch: Fetch) -> Completion {
    let Fetch {
        reader,
        range,
        bytes_max,
        removals,
    } = fetch;
    let from = range.start;
    match log.read(range, bytes_max) {
        Ok(entries) => Completion::Fetched {
            reader,
            from,
            entries,
        },
        Err(StoreError::Purged { .. }) => Completion::FetchPurged { reader },
        Err(error @ StoreError::Misuse { .. }) => Completion::FetchMissing {
            reader,
            removals,
            error,
        },
        Err(error) => Completion::Failed(StopReason::Store(Arc::new(error))),
    }
}

/// The reader thread. It reports each read by itself, so that no caller waits for the reads of others.
pub(crate) fn run(
    mut log: Box<dyn LogReader>,
    mut queue: mpsc::UnboundedReceiver<Vec<Fetch>>,
    completions: &mpsc::UnboundedSender<Completion>,
) {
    while let Some(batch) = queue.blocking_recv() {
        for wanted in batch {
            let completion = fetch(log.as_mut(), wanted);
            let failed = matches!(completion, Completion::Failed(_));
            // If the event loop has ended, the queue ends as well.
            let _ = completions.send(completion);
            if failed {
                return;
            }
        }
    }
}
