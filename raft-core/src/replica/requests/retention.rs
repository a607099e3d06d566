//! Keeps the entries and snapshots that subscriptions still need, up to a limit in bytes.
//!
//! The core decides what may be removed, and knows nothing of subscriptions. A removal of data that
//! one of them needs is deferred here. The stores then hold more than the core believes, which is
//! safe: the same is true after a crash just before a removal.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use crate::entry::Entry;
use crate::id::{ChainLink, LogId, LogIndex};

/// One subscription's claim on entries and snapshots. Dropping it ends the claim.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The subscription needs the entries after this index.
    position: AtomicU64,
    /// Whether it also needs a snapshot at or before the position, and the entries after that.
    needs_snapshot: bool,
    /// The stores may grow by this many bytes while a removal waits for it.
    pub(crate) bytes_max: u64,
    /// Whether the claim was given up, usually because it exceeded `bytes_max`.
    is_overrun: AtomicBool,
    /// Set when a backup restore first makes the log skip past `position` (a *jump*, see
    /// `consensus/snapshot/jump.rs`): the index after which the purged log had no command, and the
    /// position to which the log has skipped.
    jump: OnceLock<(LogIndex, LogId)>,
}

/// A removal of data that the protocol no longer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    /// Purges the log through this entry.
    Entries(ChainLink),
    /// Removes the snapshots that end at `through` or before, except the newest `count`. If the
    /// snapshot at `spared` is older than those, it is kept instead of the oldest of them. A store
    /// may be unable to do that, so holds do not rely on it.
    Snapshots {
        count: usize,
        through: LogIndex,
        spared: Option<LogIndex>,
    },
}

/// The holds, and the removals that wait for them.
#[derive(Debug)]
pub(crate) struct Retention {
    holds: Vec<Weak<Hold>>,
    /// The last indexes of the stored snapshots, sorted, from the one that the node started with.
    /// Zero stands for the empty state. Not a `BTreeSet`, which would allocate room for eleven in
    /// every replica.
    snapshots: Vec<LogIndex>,
    /// The removals that wait, each with the value of `written` when it was due.
    deferred: Vec<(Removal, u64)>,
    /// The number of removals that have had to wait. It wraps around.
    pub(crate) deferrals: u32,
    /// The bytes that were stored while a removal waited.
    written: u64,
    /// While the disk is full, every hold that blocks a removal is given up.
    pub(crate) disk_is_full: bool,
}

impl Hold {
    pub(crate) fn new(position: LogIndex, needs_snapshot: bool, bytes_max: u64) -> Arc<Self> {
        Arc::new(Self {
            position: AtomicU64::new(position.get()),
            needs_snapshot,
            bytes_max,
            is_overrun: AtomicBool::new(false),
            jump: OnceLock::new(),
        })
    }

    pub(crate) fn move_to(&self, position: LogIndex) {
        self.position.store(position.get(), Ordering::Relaxed);
    }

    /// Ends the claim, although the hold still exists.
    pub(crate) fn give_up(&self) {
        self.is_overrun.store(true, Ordering::Relaxed);
    }

    /// The position to which a backup restore has made the log skip, if that restore is the first
    /// change of the state at `next` or later.
    pub(crate) fn landing_from(&self, next: LogIndex) -> Option<LogId> {
        let &(after, landing) = self.jump.get()?;
        (after < next && next <= landing.index).then_some(landing)
    }

    /// Whether the node has given up the hold.
    pub(crate) fn is_overrun(&self) -> bool {
        self.is_overrun.load(Ordering::Relaxed)
    }
}

impl Retention {
    /// `snapshot` is the last index of the snapshot that the node has started from, or zero.
    pub(crate) fn new(snapshot: LogIndex) -> Self {
        Self {
            holds: Vec::new(),
            snapshots: vec![snapshot],
            deferred: Vec::new(),
            deferrals: 0,
            written: 0,
            disk_is_full: false,
        }
    }

    pub(crate) fn add(&mut self, hold: Weak<Hold>) {
        self.holds.retain(|hold| hold.strong_count() > 0);
        self.holds.push(hold);
    }

    /// Tells the subscriptions that a backup restore has made the log skip to `landing`, because
    /// they can no longer read that entry.
    pub(crate) fn note_jump(&self, after: LogIndex, landing: LogId) {
        for hold in self.holds.iter().filter_map(Weak::upgrade) {
            if hold.position.load(Ordering::Relaxed) < landing.index.get() {
                hold.jump.get_or_init(|| (after, landing));
            }
        }
    }

    pub(crate) fn appended(&mut self, entries: &[Entry]) {
        if !self.deferred.is_empty() {
            self.written += entries.iter().map(Entry::record_bytes).sum::<usize>() as u64;
        }
    }

    pub(crate) fn snapshot_stored(&mut self, last: LogIndex, bytes: u64) {
        let Err(position) = self.snapshots.binary_search(&last) else {
            return;
        };

        self.snapshots.insert(position, last);
        if !self.deferred.is_empty() {
            self.written += bytes;
        }
    }

    /// Whether the removal may be done now. Otherwise [`Retention::release`] returns it later.
    pub(crate) fn permits(&mut self, removal: Removal) -> bool {
        if !self.is_held(removal) {
            self.forget_snapshots(removal);
            return true;
        }
        if self.deferred.iter().all(|(other, _)| *other != removal) {
            self.deferred.push((removal, self.written));
            self.deferrals = self.deferrals.wrapping_add(1);
        }
        false
    }

    /// Gives up the holds that are past their limits, and returns a removal that need not wait any longer.
    pub(crate) fn release(&mut self) -> Option<Removal> {
        if self.deferred.is_empty() {
            return None;
        }
        for hold in self.holds.iter().filter_map(Weak::upgrade) {
            let mut deferred = self.deferred.iter();
            if let Some((_, due)) = deferred.find(|(removal, _)| self.needs(&hold, *removal))
                && (self.written - due > hold.bytes_max || self.disk_is_full)
            {
                hold.give_up();
            }
        }
        let mut deferred = self.deferred.iter();
        let free = deferred.position(|(removal, _)| !self.is_held(*removal))?;
        let (removal, _) = self.deferred.remove(free);
        self.forget_snapshots(removal);
        Some(removal)
    }

    fn is_held(&self, removal: Removal) -> bool {
        let mut holds = self.holds.iter().filter_map(Weak::upgrade);
        holds.any(|hold| self.needs(&hold, removal))
    }

    /// Whether the subscription needs data that the removal takes.
    fn needs(&self, hold: &Hold, removal: Removal) -> bool {
        let mut after = LogIndex::new(hold.position.load(Ordering::Relaxed));
        if hold.needs_snapshot {
            let snapshot = self.snapshots.iter().rfind(|last| **last <= after);
            after = snapshot.copied().unwrap_or_default();
        }
        !hold.is_overrun()
            && match removal {
                Removal::Entries(through) => through.id.index > after,
                Removal::Snapshots { .. } => {
                    hold.needs_snapshot && self.oldest_kept(removal) > after
                }
            }
    }

    /// The oldest known snapshot that the removal leaves; zero if it removes no snapshots.
    fn oldest_kept(&self, removal: Removal) -> LogIndex {
        let Removal::Snapshots { count, through, .. } = removal else {
            return LogIndex::ZERO;
        };
        let covered = self.snapshots.iter().filter(|last| **last <= through);
        let kept = covered.rev().take(count);
        kept.min().copied().unwrap_or_default()
    }

    fn forget_snapshots(&mut self, removal: Removal) {
        let oldest = self.oldest_kept(removal);
        self.snapshots.retain(|last| *last >= oldest);

        if let Removal::Snapshots {
            spared: Some(spared),
            ..
        } = removal
            && let [first, _, ..] = self.snapshots.as_mut_slice()
        {
            *first = spared.min(*first);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Term;

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    fn purge(through: u64) -> Removal {
        let id = LogId::new(Term::new(1), index(through));
        Removal::Entries(ChainLink { id, checksum: 0 })
    }

    fn held(position: u64, needs_snapshot: bool) -> (Retention, Arc<Hold>) {
        let mut retention = Retention::new(index(10));
        let hold = Hold::new(index(position), needs_snapshot, 100);
        retention.add(Arc::downgrade(&hold));
        (retention, hold)
    }

    #[test]
    fn the_limit_counts_from_the_oldest_removal_that_still_waits() {
        let (mut retention, hold) = held(15, false);
        assert!(retention.permits(purge(15)) && !retention.permits(purge(20)));
        retention.snapshot_stored(index(30), 100);
        assert!(!retention.permits(purge(30)));
        assert_eq!(retention.release(), None);
        hold.move_to(index(20));
        retention.snapshot_stored(index(40), 100);
        assert_eq!(retention.release(), Some(purge(20)));
        assert_eq!((retention.release(), hold.is_overrun()), (None, false));
        retention.snapshot_stored(index(50), 1);
        assert_eq!(retention.release(), Some(purge(30)));
        assert!(hold.is_overrun());
    }

    #[test]
    fn a_replay_keeps_the_last_snapshot_before_its_position_and_the_entries_after_that() {
        let (mut retention, hold) = held(19, true);
        retention.snapshot_stored(index(20), 0);
        let (count, through) = (1, index(25));
        let snapshots = Removal::Snapshots {
            count,
            through,
            spared: None,
        };
        assert!(retention.permits(purge(10)));
        assert!(!retention.permits(purge(11)) && !retention.permits(snapshots));
        hold.move_to(index(20));
        assert_eq!(retention.release(), Some(purge(11)));
        assert_eq!(retention.release(), Some(snapshots));
    }

    #[test]
    fn a_replay_keeps_the_spared_snapshot_when_a_later_one_has_given_way() {
        let (mut retention, _hold) = held(15, true);
        retention.snapshot_stored(index(20), 0);
        assert!(retention.permits(Removal::Snapshots {
            count: 2,
            through: index(20),
            spared: Some(index(5))
        }));
        assert!(retention.permits(purge(5)) && !retention.permits(purge(6)));
    }

    #[test]
    fn a_full_disk_ends_only_the_holds_that_keep_data() {
        let (mut retention, behind) = held(15, false);
        let ahead = Hold::new(index(20), false, 100);
        retention.add(Arc::downgrade(&ahead));
        assert!(!retention.permits(purge(20)));
        retention.disk_is_full = true;
        assert_eq!(retention.release(), Some(purge(20)));
        assert!(behind.is_overrun() && !ahead.is_overrun());
    }
}
