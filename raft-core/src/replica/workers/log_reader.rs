//! Reads entries that are no longer in memory, for a follower or a subscription that lags, or for a
//! replay. Runs on the reader thread, or on the event loop for a store that never blocks.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::completion::Completion;
use crate::consensus::{IndexRange, Reader};
use crate::entry::Entries;
use crate::id::LogIndex;
use crate::replica::api::error::StopReason;
use crate::store::{LogReader, StoreError};

/// A subscription gets this much at a time. That bounds its own memory, and the time for which followers wait behind its read.
pub(crate) const PART_BYTES_MAX: usize = 256 << 10;

/// One read.
#[derive(Debug)]
pub(crate) enum ReadJob {
    Core(Fetch),
    /// Reads at most through the index.
    Subscriber(LogRead, LogIndex),
}

/// A read for a subscription.
#[derive(Debug)]
pub struct LogRead {
    pub(crate) from: LogIndex,
    /// Gets at least one entry, or the index through which the log is purged.
    pub(crate) reply: oneshot::Sender<Result<Entries, LogIndex>>,
}

/// A read for the core.
#[derive(Debug)]
pub struct Fetch {
    /// The part of the core that needs the entries.
    pub reader: Reader,
    /// The indexes of the entries.
    pub range: IndexRange,
    /// The read may end early at this size.
    pub bytes_max: usize,
    /// The number of truncations and purges of the log before this read was requested.
    pub(crate) removals: u64,
}

/// Reads entries, and returns the report for the event loop, if there is one. If the log cannot be read, the node stops.
pub(crate) fn perform(log: &mut dyn LogReader, job: ReadJob) -> Option<Completion> {
    let (read, through) = match job {
        ReadJob::Core(wanted) => return Some(fetch(log, wanted)),
        ReadJob::Subscriber(read, through) => (read, through),
    };
    let answer = match log.read(read.from..through.next(), PART_BYTES_MAX) {
        Ok(entries) => Ok(entries.into()),
        Err(StoreError::Purged { purged, .. }) => Err(purged),
        Err(error) => return Some(Completion::Failed(StopReason::Store(Arc::new(error)))),
    };
    // Fails if the subscriber has gone.
    let _ = read.reply.send(answer);
    None
}

fn fetch(log: &mut dyn LogReader, fetch: Fetch) -> Completion {
    let Fetch {
        reader,
        range,
        bytes_max,
        removals,
    } = fetch;
    let from = range.start;
    match log.read(range, bytes_max) {
        Ok(entries) => Completion::Fetched(reader, from, entries),
        Err(StoreError::Purged { .. }) => Completion::FetchPurged(reader),
        Err(error @ StoreError::Misuse { .. }) => Completion::FetchMissing(reader, removals, error),
        Err(error) => Completion::Failed(StopReason::Store(Arc::new(error))),
    }
}
