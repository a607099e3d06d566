//! Serves subscriptions. One that keeps up gets new entries from memory, and one that lags gets
//! them from the log. Purges that were deferred for a subscription are done here once it has moved
//! on.

use std::sync::Weak;

use crate::consensus::Write;
use crate::id::{LogId, LogIndex};
use crate::replica::Replica;
use crate::replica::output::Output;
use crate::replica::requests::feed::Horizon;
use crate::replica::requests::retention::{Hold, Removal};
use crate::replica::workers::log_reader::LogRead;

impl Replica {
    /// Keeps the entries that a subscription needs, until it drops the hold.
    pub(crate) fn hold(&mut self, hold: Weak<Hold>) {
        self.retention.add(hold);
    }

    /// Keeps a read until its first entry is applied.
    pub(crate) fn read_log(&mut self, read: LogRead) {
        // Drop abandoned reads only when the vector is full. A scan for each read would take
        // quadratic time when all subscribers ask at once.
        if self.log_reads.len() == self.log_reads.capacity() {
            self.log_reads.retain(|read| !read.reply.is_closed());
        }
        self.log_reads.push(read);
    }

    /// A restore makes the log skip ahead to `landing`, so the whole log is about to be replaced by
    /// the backup. The log has no command after the index `after`.
    pub(super) fn on_jump(&mut self, after: LogIndex, landing: LogId) {
        self.installed = self.installed.max(landing.index);
        self.retention.note_jump(after, landing);
    }

    /// Empties the subscriptions' in-memory cache, because its entries may no longer match the
    /// state machine.
    pub(crate) fn withdraw_feed(&self) {
        if let Some(feed) = self.published.feed.get() {
            feed.withdraw();
        }
    }

    /// Does a deferred removal that may go ahead, or else publishes new entries and answers waiting
    /// reads. Returns whether there was anything to do.
    pub(crate) fn serve_subscribers(&mut self) -> bool {
        if let Some(removal) = self.retention.release() {
            self.remove(removal);
            return true;
        }
        let Some(feed) = self.published.feed.get() else {
            return false;
        };

        // A snapshot from within the log may be restored before this disk has the entries that it contains.
        let readable = self.applied.min(self.raft.durable());
        let horizon = Horizon {
            readable,
            installed: self.installed,
            deferrals: self.retention.deferrals,
        };
        feed.publish(horizon, self.raft.config().cached_bytes_max);

        let answerable = readable.max(self.applied.min(self.installed));
        let mut has_served = false;
        for read in self
            .log_reads
            .extract_if(.., |read| read.from <= answerable)
        {
            has_served = true;
            if read.from <= self.installed {
                // A snapshot has replaced this range, and the log may still have uncommitted
                // entries there. Sending fails if the subscriber has gone.
                let _ = read.reply.send(Err(self.installed));
            } else if let Some(entries) = feed.entries_from(read.from) {
                let _ = read.reply.send(Ok(entries));
            } else {
                let queues = self.queues.get_or_insert_default();
                queues.outputs.push_back(Output::ReadLog(read, readable));
            }
        }
        has_served
    }

    pub(super) fn remove(&mut self, removal: Removal) {
        self.output(match removal {
            // The writer reports that all writes through a sequence number are durable, so reuse
            // the number of the core's last write.
            Removal::Entries(through) => Output::Write(Box::new(Write {
                sequence: self.last_write,
                purge_through: Some(through),
                ..Write::default()
            })),
            Removal::Snapshots {
                count,
                through,
                spared,
            } => Output::RetainSnapshots {
                count,
                through,
                spared,
            },
        });
    }
}
