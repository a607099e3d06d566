//! Logs the progress of a state machine that loads a snapshot or replays the log, so that a long load does not look like a hang.
//!
//! Only progress causes a line. Hosts log these lines too, because few of their replicas load for long at the same time.

use std::io::{self, Read};
use std::time::Duration;

use crate::id::{GroupId, LogIndex};
use crate::replica::clock::Clock;
use crate::snapshot::SnapshotMeta;
use crate::time::Timestamp;

/// The time between two lines about one load. A shorter load logs no progress.
const LOG_EVERY: Duration = Duration::from_secs(10);
/// The beginning of a snapshot's load is logged from this size on, because the machine may work for long between two reads.
const LARGE_BYTES: u64 = 16 << 20;
/// The clock is read once for this many bytes, because some machines read single bytes.
const BYTES_PER_LOOK: u64 = 4 << 10;

/// The data of a snapshot that a state machine loads.
pub(super) struct SnapshotLoad<R> {
    data: R,
    group: GroupId,
    total_bytes: u64,
    read_bytes: u64,
    /// The value of `read_bytes` from which the clock is read again.
    next_look: u64,
    /// Measures the time since the load began.
    clock: Clock,
    /// The earliest time of the next log line.
    next_line: Timestamp,
    /// Whether a line about this load was logged, so that its end is logged too.
    is_logged: bool,
}

impl<R> SnapshotLoad<R> {
    pub(super) fn begin(group: GroupId, meta: &SnapshotMeta, data: R) -> Self {
        let mut load = Self {
            data,
            group,
            total_bytes: meta.size,
            read_bytes: 0,
            next_look: 0,
            clock: Clock::start(),
            next_line: Timestamp::ZERO + LOG_EVERY,
            is_logged: false,
        };

        if meta.size >= LARGE_BYTES {
            load.log();
        }
        load
    }

    /// Logs the end of the load, if the load was slow or was logged before.
    pub(super) fn end(self) {
        let took = self.clock.awake().since(Timestamp::ZERO);
        if self.is_logged || took >= LOG_EVERY {
            tracing::info!(group = %self.group, total_bytes = self.total_bytes, ?took, "loaded the snapshot");
        }
    }

    #[cold]
    fn look(&mut self) {
        self.next_look = self.read_bytes + BYTES_PER_LOOK;

        let now = self.clock.awake();
        if now >= self.next_line {
            self.next_line = now + LOG_EVERY;
            self.log();
        }
    }

    fn log(&mut self) {
        self.is_logged = true;
        tracing::info!(group = %self.group, read_bytes = self.read_bytes, total_bytes = self.total_bytes, "loading a snapshot");
    }
}

impl<R: Read> Read for SnapshotLoad<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.data.read(buffer)?;

        self.read_bytes += count as u64;
        if self.read_bytes >= self.next_look {
            self.look();
        }
        Ok(count)
    }
}

/// Logs the progress of a state machine until it has applied the entries that were committed when
/// it began.
#[derive(Debug, Default)]
pub(crate) struct ReplayProgress {
    /// The last of those entries. Zero while the machine is idle.
    target: LogIndex,
    next_line: Timestamp,
    is_logged: bool,
}

impl ReplayProgress {
    /// The machine gets entries, and the group has committed at least through `committed`.
    #[inline]
    pub(crate) fn begin(&mut self, committed: LogIndex, now: Timestamp) {
        if self.target == LogIndex::ZERO {
            self.target = committed;
            self.next_line = now + LOG_EVERY;
        }
    }

    /// The machine has applied the log through `applied`.
    #[inline]
    pub(crate) fn advance(&mut self, group: GroupId, applied: LogIndex, now: Timestamp) {
        if applied >= self.target {
            if self.is_logged {
                tracing::info!(%group, %applied, "replayed the log");
            }
            *self = Self::default();
        } else if now >= self.next_line {
            self.next_line = now + LOG_EVERY;
            self.is_logged = true;
            tracing::info!(%group, %applied, through = %self.target, "replaying the log");
        }
    }
}
