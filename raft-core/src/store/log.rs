//! [`LogStore`] and [`LogReader`], the traits of a Raft log's storage.

use std::ops::Range;

use super::StoreError;
use super::space::SpaceUse;
use crate::entry::{Entries, Entry, LogOutline};
use crate::id::{ChainLink, LogIndex};

/// Stores the entries of one group's log.
///
/// **Thread.** One thread owns the store and makes every call. Readers are separate values on other
/// threads. Every call may block, unless [`LogStore::may_block`] says otherwise.
///
/// **Order.** Calls take effect in order. After a crash the log holds the effect of some prefix of
/// the calls since the last sync: never that of a later call without an earlier one, and never a
/// part of an entry.
///
/// **Durability.** When [`LogStore::sync`] returns, the effect of every earlier call is durable.
/// Nothing is promised before. A store may keep calls in memory until then.
///
/// **Checks.** The log is contiguous, and every entry [follows](Entry::follows) the one before it:
/// indexes rise by one, terms never decrease, and each record contains its predecessor's checksum.
/// A store verifies a record's checksums whenever it reads the record, and returns
/// [`StoreError::Damaged`] with the index if they fail. It never hides corruption by returning
/// fewer entries.
///
/// **Loss.** A store never opens with less than it has made durable, even if its process was
/// killed. If a file is corrupt, missing or replaced by an older copy, the store returns an error
/// or still has everything. A [`Watermark`](super::Watermark) detects the losses that checksums
/// cannot.
///
/// **Numbers.** Terms use all 64 bits, and indexes 63: a single restore can raise the index by 2^32
/// or more.
///
/// **Lock.** While a store on files is open, opening it again fails with [`StoreError::InUse`].
///
/// **Errors.** After any error the owner drops the store; it may open it again. After an error the
/// effect of the failed call, and of those since the last sync, is unknown.
#[doc(alias("RaftLogStorage", "Storage", "WAL"))]
pub trait LogStore: Send + 'static {
    /// The first and the last index of the log, buffered calls included.
    ///
    /// # Errors
    /// [`StoreError`] if the bounds cannot be read.
    fn bounds(&self) -> Result<LogBounds, StoreError>;

    /// Adds `entries` at the end. They are contiguous, and the first one follows the last entry of
    /// the log, or the purged part if the log is empty.
    ///
    /// # Errors
    /// [`StoreError::Misuse`] for a gap or a broken chain; nothing is appended then.
    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError>;

    /// As [`append`](LogStore::append), but the store may keep the shared entries without copying
    /// them. This is the method that the node calls. Override it if the store keeps entries in
    /// memory, even if only until its next sync.
    ///
    /// # Errors
    /// As [`append`](LogStore::append).
    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.append(entries)
    }

    /// Removes the entry `from` and all later ones. Does nothing if `from` is after the last entry.
    ///
    /// # Errors
    /// [`StoreError::Purged`] if `from` was purged.
    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError>;

    /// Removes the entries through `through`, which a durable snapshot replaces. Does nothing if
    /// `through` is already purged.
    ///
    /// If the log does not hold exactly that entry, because it ends earlier or has a different
    /// entry at that index, all entries are removed. The next entry then follows `through`.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    #[doc(alias("compact", "DeleteRange"))]
    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError>;

    /// Makes the effect of every earlier call durable.
    ///
    /// # Errors
    /// [`StoreError::Io`]; the caller stops the node. A failed sync is never retried: the system
    /// may have dropped the unwritten pages, and a second sync would report success.
    #[doc(alias = "fsync")]
    fn sync(&mut self) -> Result<(), StoreError>;

    /// Replaces [`LogStore::sync`] in a log of a [`HostStore`](super::HostStore), for group commit.
    /// It hands the earlier calls, and those of [`set_with_log`](super::StableStore::set_with_log),
    /// to that store's next commit, which makes them durable. The default calls [`LogStore::sync`].
    ///
    /// # Errors
    /// As [`LogStore::sync`].
    fn stage(&mut self) -> Result<(), StoreError> {
        self.sync()
    }

    /// Opens a reader for another thread. It sees at least the entries that the last sync made
    /// durable.
    ///
    /// # Errors
    /// [`StoreError`] if no reader can be opened.
    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError>;

    /// Returns a summary of the durable log, or of a prefix of it, which speeds up the node's
    /// start. The node calls this once while it starts, and then reads only a few of the outlined
    /// entries. The default outline is empty, which is always correct.
    ///
    /// Implement this if the store sees every record while it opens, or can look at records without
    /// copying them. The outline must not contain an entry that another one has replaced.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        Ok(LogOutline::default())
    }

    /// Frees the disk space of purged entries, if syncs do not do that by themselves. It must
    /// change no data, even if a crash interrupts it. By default it does nothing.
    ///
    /// The node calls it between syncs, every few seconds while the disk is full. So a call with
    /// nothing to gain should be cheap. A store that the groups of a host share implements
    /// [`HostStore::reclaim`](super::HostStore::reclaim) instead.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails, which stops the replica. A lack of room for the work is
    /// not an error.
    fn reclaim(&mut self, space: SpaceUse) -> Result<(), StoreError> {
        let _ = space;
        Ok(())
    }

    /// Whether calls may block on a device. If this returns false, the node calls the store on its
    /// event loop, which saves two hops between threads for each write.
    fn may_block(&self) -> bool {
        true
    }
}

/// Reads a log while another thread writes it.
#[doc(alias = "RaftLogReader")]
pub trait LogReader: Send + 'static {
    /// Reads entries from `range.start` on: at least one, then as many as fit into `bytes_max`
    /// bytes of records, and none at or after `range.end`. The range is not empty, and lies within
    /// the durable log.
    ///
    /// # Errors
    /// [`StoreError::Purged`] if the first entry was purged meanwhile, [`StoreError::Damaged`] with
    /// the index of a record whose checksum fails, [`StoreError::Misuse`] if an entry in the range
    /// is neither there nor purged.
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError>;
}

/// The bounds of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The last purged entry; [`ChainLink::ORIGIN`] if none was. The first entry follows it.
    pub purged: ChainLink,
    /// The last entry; equal to `purged` if the log is empty.
    pub last: ChainLink,
}

impl LogBounds {
    /// The indexes of the entries in the log.
    pub fn range(&self) -> Range<LogIndex> {
        self.purged.id.index.next()..self.last.id.index.next()
    }

    /// Whether the log has no entry.
    pub fn is_empty(&self) -> bool {
        self.purged.id.index == self.last.id.index
    }

    /// For stores: checks that `entries` are contiguous and follow the last entry. Returns the link
    /// of the last of them. `place` names the store in the error.
    ///
    /// # Errors
    /// [`StoreError::Misuse`] for a gap or a broken chain.
    pub fn extended_by(&self, entries: &[Entry], place: &str) -> Result<ChainLink, StoreError> {
        let mut last = self.last;
        for entry in entries {
            if !entry.follows(last) {
                let detail = format!(
                    "entry {} names predecessor #{:08x}, and cannot follow {last}",
                    entry.link(),
                    entry.previous_checksum()
                );
                return Err(StoreError::misuse(place, &detail));
            }
            last = entry.link();
        }
        Ok(last)
    }

    /// For stores: checks that the entry `index` was not purged.
    ///
    /// # Errors
    /// [`StoreError::Purged`] if it was.
    pub fn check_not_purged(&self, index: LogIndex) -> Result<(), StoreError> {
        let purged = self.purged.id.index;
        if index > purged {
            return Ok(());
        }
        Err(StoreError::Purged {
            requested: index,
            purged,
        })
    }

    /// For readers: the error for a requested entry `index` that is after the end.
    pub fn missing(&self, index: LogIndex, place: &str) -> StoreError {
        let detail = format!(
            "entry {index} was asked for, the log ends with {}",
            self.last
        );
        StoreError::misuse(place, &detail)
    }
}
