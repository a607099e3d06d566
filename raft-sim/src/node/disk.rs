//! The simulated disk of one replica: its durable [`Image`], and a queue of writes that a power
//! failure would lose.
//!
//! It also models how a real store notices a replaced database. The database counts its fsyncs and
//! names its node. The count is also stored outside it, as a
//! [watermark](raft_core::store::Watermark). A database with a smaller count is outdated.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use raft_core::consensus::{Event, IndexRange, Reader, Sequence, Write};
use raft_core::entry::{Entry, Payload};
use raft_core::id::{ChainLink, LogId, LogIndex, NodeId, Term};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::LogBounds;
use raft_core::{FormerIncarnations, HardState, Identity};

use super::corrupt_parts::{CorruptPart, CorruptParts, CorruptionError};
use super::machine::Machine;
use crate::rng::Chance;

/// The durable [`Image`], and the writes that have not reached it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    durable: Image,
    queue: VecDeque<Write>,
    pub(crate) outside: OutsideDatabase,
}

/// The durable contents of a disk, which survive a crash.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Image {
    pub(crate) hard_state: HardState,
    purged: ChainLink,
    pub(crate) entries: Vec<Entry>,
    /// The snapshots, the newest last.
    snapshots: Vec<(SnapshotMeta, Machine)>,
    /// The former incarnations, if the stores were rebuilt.
    pub(crate) former: Option<FormerIncarnations>,
    /// The corrupt parts.
    pub(crate) corrupt: CorruptParts,
    pub(crate) stamp: Stamp,
    pub(crate) owner_records: Box<OwnerRecords>,
}

/// The records that say whose data an image has. The model check ignores them when it compares
/// states.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnerRecords {
    /// `None` if there is no replica.
    pub(crate) identity: Option<Identity>,
    /// The group's record in the catalog of a host.
    pub(crate) record: Option<Bytes>,
    /// The stable records that no checker reads, by their names.
    pub(super) others: BTreeMap<&'static str, Vec<u8>>,
}

/// Simulates a power failure in the middle of a batch of writes: only the first few calls of the
/// stores take effect.
#[derive(Clone, Copy, Debug, Default)]
struct Fuse {
    /// The number of calls that take effect. Each appended entry counts as one.
    lasts: u64,
    /// The number of calls so far.
    calls: u64,
}

/// The database's owner and its count of fsyncs. The model check ignores it when it compares
/// states, because the count does not change the contents.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stamp {
    pub(super) owner: Option<NodeId>,
    pub(crate) syncs: u64,
}

/// What is stored outside the database, such as the watermark, and what faults have prepared for
/// the disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutsideDatabase {
    pub(crate) watermark: u64,
    /// An earlier copy of the database, which a fault may put back later.
    pub(crate) copy: Option<Box<Image>>,
    /// The image that replaces the database at the next start.
    pub(crate) replaced_by: Option<Box<Image>>,
    /// A snapshot that cannot be read for sending, until it is stored again.
    pub(crate) spoilt: Option<LogId>,
    /// The data that a host has just erased.
    pub(super) erased: Option<Box<Image>>,
    fuse: Option<Fuse>,
}

/// The most store calls that one group's catalog jobs make in a batch of writes.
const CATALOG_CALLS: usize = 4;

impl Hash for OwnerRecords {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Hash for Stamp {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Hash for Disk {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.durable, self.queue.len()).hash(state);
        for write in &self.queue {
            // The sequence number is not hashed, because only a write's distance from the newest
            // one matters, and its place in the queue gives that.
            let Write {
                sequence: _,
                hard_state,
                truncate_from,
                purge_through,
                append,
                repaired,
                // These two are not hashed: only a message of a later recovery epoch sets them, and
                // the model's network carries none.
                epoch: _,
                protective_stop: _,
            } = write;
            (hard_state, truncate_from, purge_through, append, repaired).hash(state);
        }
    }
}

impl From<Image> for Disk {
    fn from(durable: Image) -> Self {
        Self {
            durable,
            ..Self::default()
        }
    }
}

impl Disk {
    /// A new disk, for the first incarnation of a node.
    pub(crate) fn new() -> Self {
        let mut disk = Self::default();
        disk.durable_mut().former = Some(FormerIncarnations::of_empty_stores());
        disk
    }

    /// Whether the stores were rebuilt and, as far as the node knows, the group does not count its vote
    /// yet.
    pub(crate) fn is_repairing(&self) -> bool {
        let former = self.durable().former.as_ref();
        former.is_some_and(|former| !former.is_repaired)
    }

    pub(crate) fn durable(&self) -> &Image {
        &self.durable
    }

    pub(crate) fn durable_mut(&mut self) -> &mut Image {
        &mut self.durable
    }

    /// Adds a write that is not durable yet.
    pub(crate) fn write(&mut self, write: Write) {
        self.queue.push_back(write);
    }

    /// Whether no write is waiting.
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Records that the stores have made the writes through this one durable.
    pub(crate) fn confirm(&mut self, through: Sequence) {
        if self.outside.fuse.is_none() {
            self.queue.retain(|write| write.sequence > through);
            self.stamp();
        }
    }

    /// The image for one call of a store to modify. `None` if a simulated power failure has come
    /// first, so that the call has no effect.
    pub(super) fn writable(&mut self) -> Option<&mut Image> {
        if let Some(fuse) = &mut self.outside.fuse {
            fuse.calls += 1;
            if fuse.calls > fuse.lasts {
                return None;
            }
        }
        Some(&mut self.durable)
    }

    /// Removes the replica, and keeps its record in the catalog.
    pub(super) fn erase(&mut self) {
        if let Some(image) = self.writable() {
            let erased = std::mem::replace(image, Self::new().durable);
            image
                .owner_records
                .record
                .clone_from(&erased.owner_records.record);
            image.stamp = erased.stamp;
            self.outside.erased.get_or_insert(Box::new(erased));
        }
    }

    /// Begins a power failure: until the crash, only the first few store calls take effect, and
    /// every fsync fails. `random` chooses how many.
    pub(crate) fn begin_power_failure(&mut self, random: u64) {
        let calls_of = |write: &Write| {
            let parts = [
                write.hard_state.is_some(),
                write.truncate_from.is_some(),
                write.purge_through.is_some(),
                write.repaired,
            ];
            write.append.len() + parts.into_iter().map(usize::from).sum::<usize>()
        };
        let calls = match self.queue.iter().map(calls_of).sum() {
            0 => CATALOG_CALLS,
            calls => calls + usize::from(self.durable.owner_records.record.is_some()),
        };
        let lasts = random % (calls as u64 + 1);
        self.outside.fuse.get_or_insert(Fuse { lasts, calls: 0 });
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.outside.fuse.is_some()
    }

    /// The writes that are not durable, the oldest first.
    pub(crate) fn unsynced(&self) -> &VecDeque<Write> {
        &self.queue
    }

    /// Makes up to `count` writes durable, the oldest first. Returns the number of the last one.
    pub(crate) fn sync(&mut self, count: usize) -> Option<Sequence> {
        let mut last = None;
        for write in self.queue.drain(..count.min(self.queue.len())) {
            last = Some(write.sequence);
            self.durable.perform(&write);
        }
        if last.is_some() {
            self.stamp();
        }
        last
    }

    /// Discards the unsynced writes, as a power failure does, and returns them.
    pub(crate) fn lose_unsynced(&mut self) -> Vec<Write> {
        self.queue.drain(..).collect()
    }

    /// Applies a crash. Returns what has become of the unsynced writes.
    pub(crate) fn crash(&mut self) -> CrashLoss {
        let Fuse { lasts, calls } = self.outside.fuse.take().unwrap_or_default();
        let writes = self.lose_unsynced();
        let has_kept = lasts.min(calls) > 0;
        if has_kept {
            self.stamp_unsynced();
        }
        let image = &self.durable;
        let holds = |entry: Option<&Entry>| entry.is_none_or(|entry| image.holds(entry.link()));
        let has_vote = |write: &Write| write.hard_state.is_some_and(|state| state.vote.is_some());
        let mut from_first_loss = writes.iter().skip_while(|write| holds(write.append.last()));
        CrashLoss {
            had_entries: writes.iter().any(|write| !write.append.is_empty()),
            had_replaced_tail: writes.iter().any(|write| write.truncate_from.is_some()),
            had_vote: writes.iter().any(has_vote),
            is_torn: from_first_loss
                .next()
                .is_some_and(|write| holds(write.append.first())),
            has_early_hard_state: from_first_loss
                .any(|write| write.hard_state == Some(image.hard_state)),
            has_kept,
            has_lost: calls > lasts,
        }
    }

    /// Whether anything is corrupt, noticed or not.
    pub(crate) fn is_corrupt(&self) -> bool {
        !self.durable().corrupt.is_empty() || self.is_replaced()
    }

    /// Corrupts a random part, if anything is stored.
    pub(crate) fn corrupt_any_part(&mut self, chance: &mut Chance) -> Option<CorruptPart> {
        let image = self.durable_mut();
        let records = image.indexes();
        let snapshots = image.snapshot_ids();
        // The newest snapshot is the most important one.
        let part = match (chance.below(6), snapshots.last()) {
            (0 | 1, _) if !records.is_empty() => CorruptPart::Record(*chance.pick(&records)?),
            (2 | 3, Some(newest)) => CorruptPart::Data(*newest),
            (4, Some(newest)) => CorruptPart::Description(*newest),
            _ if image.hard_state != HardState::default() => CorruptPart::HardState,
            _ => return None,
        };
        image.corrupt.note(part);
        Some(part)
    }

    /// Counts a completed fsync, and raises the watermark.
    pub(crate) fn stamp(&mut self) {
        self.stamp_unsynced();
        self.outside.watermark = self.durable().stamp.syncs;
    }

    /// Counts a write that reached the disk without an fsync. The watermark stays.
    pub(crate) fn stamp_unsynced(&mut self) {
        self.durable_mut().stamp.syncs += 1;
    }

    /// Whether another image replaces the database.
    pub(crate) fn is_replaced(&self) -> bool {
        self.outside.replaced_by.is_some()
    }

    /// Checks, as a store does when it opens, that the database belongs to this node and is not
    /// below the watermark.
    pub(crate) fn look(&mut self, id: NodeId) -> Result<(), CorruptionError> {
        let found = self.outside.replaced_by.as_deref();
        let stamp = found.unwrap_or(self.durable()).stamp;
        let is_foreign = stamp.owner.is_some_and(|owner| owner != id);
        if is_foreign {
            return Err(CorruptionError(format!(
                "a disk that is another node's ({stamp:?})"
            )));
        }
        if !is_foreign && stamp.syncs < self.outside.watermark {
            let watermark = self.outside.watermark;
            return Err(CorruptionError(format!(
                "a database below its floor of {watermark} ({stamp:?})"
            )));
        }
        if let Some(image) = self.outside.replaced_by.take() {
            *self.durable_mut() = *image;
        }
        // The node may now act on everything in the database, so the watermark must cover all of
        // it.
        self.outside.watermark = self.durable().stamp.syncs;
        self.durable_mut().stamp.owner = Some(id);
        Ok(())
    }

    /// Describes the entries that a truncation at `from` removes.
    pub(crate) fn suffix(&self, from: LogIndex) -> Suffix {
        let stored = self.durable.entries.iter();
        let queued = self.queue.iter().flat_map(|write| &write.append);
        let is_in = |entry: &&Entry| entry.index() >= from;
        let is_unsynced = queued.clone().any(|entry| is_in(&entry));
        let removed: Vec<&Entry> = stored.chain(queued).filter(is_in).collect();
        let first = removed.first().map(|entry| entry.term());
        Suffix {
            spans_terms: removed.iter().any(|entry| Some(entry.term()) != first),
            has_membership: removed
                .iter()
                .any(|entry| matches!(entry.payload(), Payload::Membership { .. })),
            is_unsynced,
        }
    }

    /// Stores a snapshot durably.
    pub(crate) fn keep_snapshot(&mut self, meta: SnapshotMeta, machine: Machine) {
        self.outside.spoilt.take_if(|spoilt| *spoilt == meta.id());
        let image = &mut self.durable;
        for id in image.snapshot_ids() {
            if id.index == meta.id().index {
                image.corrupt.without(id);
            }
        }
        image
            .snapshots
            .retain(|(known, _)| known.id().index != meta.id().index);
        image.snapshots.push((meta, machine));
        // A snapshot that took long to arrive may be older than the others.
        image.snapshots.sort_by_key(|(meta, _)| meta.id().index);
    }

    /// The state in the snapshot that ends with `last`. `None` if there is no such snapshot.
    pub(crate) fn snapshot(&self, last: LogId) -> Result<Option<Machine>, CorruptionError> {
        let corrupt = &self.durable.corrupt;
        if corrupt.data.contains(&last) || corrupt.descriptions.contains(&last) {
            return Err(CorruptionError(format!("snapshot {last}")));
        }
        let mut snapshots = self.durable.snapshots.iter();
        let found = snapshots.find(|(meta, _)| meta.id() == last);
        Ok(found.map(|(_, machine)| machine.clone()))
    }

    /// The newest snapshot, readable or not.
    pub(crate) fn newest_stored(&self) -> Option<LogId> {
        self.durable.snapshots.last().map(|(meta, _)| meta.id())
    }

    /// The newest listed snapshot, if it contains the entry at `reaches` and its data can be read.
    pub(crate) fn snapshot_to_send(&self, reaches: LogIndex) -> Option<(SnapshotMeta, Machine)> {
        let newest = self.durable.listed().next_back()?;
        let last = newest.0.id();
        let is_unreadable =
            self.durable.corrupt.data.contains(&last) || self.outside.spoilt == Some(last);
        (last.index >= reaches && !is_unreadable).then(|| newest.clone())
    }

    /// Reads entries for the core.
    pub(crate) fn fetch(
        &self,
        reader: Reader,
        range: IndexRange,
        bytes_max: usize,
    ) -> Result<Event, CorruptionError> {
        let from = range.start;
        Ok(match self.read(range, bytes_max)? {
            Some(entries) => Event::Fetched {
                reader,
                from,
                entries,
            },
            None => Event::FetchPurged { reader },
        })
    }

    /// Reads the entries in `range`, up to `bytes_max`. Like a real log, it returns written entries whether
    /// they are synced or not. `None` if the first entry is purged.
    pub(crate) fn read(
        &self,
        range: IndexRange,
        bytes_max: usize,
    ) -> Result<Option<Vec<Entry>>, CorruptionError> {
        let image = &self.durable;
        if range.start <= image.purged.id.index {
            return Ok(None);
        }
        let mut bytes = 0;
        let before = image
            .entries
            .partition_point(|entry| entry.index() < range.start);
        let entries = image.entries.iter().skip(before);
        let entries = entries.take_while(|entry| entry.index() < range.end);
        let fits = entries.take_while(|entry| {
            let fits = bytes == 0 || bytes + entry.record_bytes() <= bytes_max;
            bytes += entry.record_bytes();
            fits
        });
        let read: Vec<Entry> = fits.cloned().collect();
        for entry in &read {
            if image.corrupt.records.contains(&entry.index()) {
                return Err(CorruptionError(format!("entry {}", entry.id())));
            }
        }
        Ok(Some(read))
    }
}

impl Image {
    /// The disk of a cluster that starts with `entries`.
    pub(crate) fn bootstrapped(entries: Vec<Entry>) -> Disk {
        Disk::from(Self {
            entries,
            ..Self::default()
        })
    }

    /// The disk after its stores are rebuilt. If `keeps` is set, it retains the intact snapshots,
    /// except one whose membership is still that of the bootstrap, which records no incarnations.
    pub(crate) fn rebuilt(&self, former: FormerIncarnations, keeps: bool) -> Disk {
        let CorruptParts {
            data, descriptions, ..
        } = &self.corrupt;
        let mut disk = Disk::default();
        for (meta, machine) in self.snapshots() {
            let is_corrupt = data.contains(&meta.id()) || descriptions.contains(&meta.id());
            let is_founding = meta.header.membership.is_founding();
            if keeps && !is_corrupt && !is_founding {
                disk.keep_snapshot(meta.clone(), machine.clone());
            }
        }
        disk.durable_mut().former = Some(former);
        disk
    }

    /// This database with the snapshots of another image.
    pub(crate) fn with_snapshots_of(self, other: &Self) -> Self {
        Self {
            snapshots: other.snapshots.clone(),
            ..self
        }
    }

    /// Whether the image has the entry, or a snapshot that contains it.
    pub(crate) fn holds(&self, link: ChainLink) -> bool {
        self.last_contained() >= link.id.index
            || self
                .entry(link.id.index)
                .is_some_and(|entry| entry.link() == link)
    }

    /// The term in which a restart would begin. Entries and snapshots count, because a received snapshot
    /// may be durable before term and vote are.
    pub(crate) fn term(&self) -> Term {
        let log = self.entries.last().map(|entry| entry.id().term);
        let snapshot = self.snapshots.last().map(|(meta, _)| meta.id().term);
        let found = log.into_iter().chain(snapshot).chain([self.purged.id.term]);
        found.fold(self.hard_state.term, Term::max)
    }

    /// The last entry of the log or of the snapshots.
    pub(crate) fn last(&self) -> LogIndex {
        let log = self
            .entries
            .last()
            .map_or(self.purged.id.index, Entry::index);
        log.max(self.last_contained())
    }

    /// The snapshots with intact descriptions, the newest last.
    fn listed(&self) -> impl DoubleEndedIterator<Item = &(SnapshotMeta, Machine)> {
        let listed =
            |(meta, _): &&(SnapshotMeta, Machine)| !self.corrupt.descriptions.contains(&meta.id());
        self.snapshots.iter().filter(listed)
    }

    /// The approximate size of the log. Only the first entry is measured, to keep this cheap: a
    /// host asks after every fsync.
    pub(super) fn log_bytes(&self) -> u64 {
        let first = self.entries.first().map_or(0, Entry::record_bytes);
        (first * self.entries.len()) as u64
    }

    /// The last purged entry.
    pub(crate) fn purged(&self) -> ChainLink {
        self.purged
    }

    /// The bounds of the log.
    pub(crate) fn bounds(&self) -> LogBounds {
        LogBounds {
            purged: self.purged,
            last: self.entries.last().map_or(self.purged, Entry::link),
        }
    }

    /// The metadata of the snapshots that can be listed, the newest first.
    pub(crate) fn listed_metas(&self) -> Vec<SnapshotMeta> {
        self.listed().rev().map(|(meta, _)| meta.clone()).collect()
    }

    /// The indexes of all stored entries.
    pub(crate) fn indexes(&self) -> Vec<LogIndex> {
        self.entries.iter().map(Entry::index).collect()
    }

    /// All snapshots, corrupt or not, the newest last.
    pub(crate) fn snapshots(&self) -> &[(SnapshotMeta, Machine)] {
        &self.snapshots
    }

    /// The last entries of all snapshots, corrupt or not.
    pub(crate) fn snapshot_ids(&self) -> Vec<LogId> {
        self.snapshots.iter().map(|(meta, _)| meta.id()).collect()
    }

    /// Of the snapshots that end at `through` or earlier, keeps the newest `keep`, but at least
    /// one, and removes the others.
    pub(crate) fn retain(&mut self, keep: usize, through: LogIndex) {
        let ends_before = |(meta, _): &(SnapshotMeta, Machine)| meta.id().index <= through;
        let old = self.snapshots.partition_point(ends_before);
        for (meta, _) in self.snapshots.drain(..old.saturating_sub(keep.max(1))) {
            self.corrupt.without(meta.id());
        }
    }

    pub(crate) fn last_link(&self) -> Option<ChainLink> {
        self.entry(self.last()).map(Entry::link)
    }

    fn last_contained(&self) -> LogIndex {
        self.snapshots
            .last()
            .map_or(LogIndex::ZERO, |(meta, _)| meta.id().index)
    }

    pub(crate) fn entry(&self, index: LogIndex) -> Option<&Entry> {
        let first = self.entries.first()?.index();
        let offset = index.get().checked_sub(first.get())?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    pub(crate) fn perform(&mut self, write: &Write) {
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
            self.corrupt.hard_state = false;
        }
        if let Some(from) = write.truncate_from {
            self.truncate(from);
        }
        if let Some(through) = write.purge_through {
            self.purge(through);
        }
        self.append(&write.append);
        if let Some(former) = self.former.as_mut().filter(|_| write.repaired) {
            former.is_repaired = true;
        }
    }

    pub(crate) fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            let last = self.bounds().last;
            assert!(entry.follows(last), "{entry:?} is appended after {last}");
            self.entries.push(entry.clone());
        }
    }

    pub(crate) fn truncate(&mut self, from: LogIndex) {
        let purged = self.purged;
        assert!(
            from > purged.id.index,
            "truncation from {from} reaches into the purged part, which ends with {purged}"
        );
        self.corrupt.truncated(from);
        self.entries.retain(|entry| entry.index() < from);
    }

    pub(crate) fn purge(&mut self, through: ChainLink) {
        if through.id.index <= self.purged.id.index {
            return;
        }
        if self
            .entry(through.id.index)
            .is_some_and(|entry| entry.link() == through)
        {
            self.entries
                .retain(|entry| entry.index() > through.id.index);
            self.corrupt.purged(through.id.index);
        } else {
            self.entries.clear();
            self.corrupt.records.clear();
        }
        self.purged = through;
    }
}

/// The effect of a crash on the unsynced writes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CrashLoss {
    /// Whether any of the writes appended entries.
    pub(crate) had_entries: bool,
    /// Whether any of the writes truncated the log.
    pub(crate) had_replaced_tail: bool,
    pub(crate) had_vote: bool,
    /// Whether only some entries of a write have survived.
    pub(crate) is_torn: bool,
    /// Whether the term and vote of a write have survived although earlier entries were lost.
    pub(crate) has_early_hard_state: bool,
    /// Whether any store call took effect during the power failure.
    pub(crate) has_kept: bool,
    /// Whether any store call had no effect.
    pub(crate) has_lost: bool,
}

/// The entries that a truncation removes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suffix {
    pub(crate) spans_terms: bool,
    pub(crate) has_membership: bool,
    /// Whether some of them have not reached the disk yet.
    pub(crate) is_unsynced: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: NodeId = NodeId::new(1);

    fn synced(disk: &mut Disk, term: u64) {
        let hard_state = HardState {
            term: Term::new(term),
            vote: None,
        };
        disk.write(Write {
            sequence: Sequence(term),
            hard_state: Some(hard_state),
            ..Write::default()
        });
        disk.sync(1);
    }

    fn used_disk() -> Disk {
        let mut disk = Disk::default();
        disk.look(OWNER).unwrap();
        synced(&mut disk, 1);
        disk
    }

    #[test]
    fn an_older_image_is_found_below_the_watermark() {
        let mut disk = used_disk();
        let copy = disk.durable().clone();
        disk.outside.replaced_by = Some(Box::new(copy.clone()));
        assert!(disk.look(OWNER).is_ok(), "nothing was synced since");
        synced(&mut disk, 2);
        disk.outside.replaced_by = Some(Box::new(copy));
        assert!(disk.look(OWNER).is_err());
        assert_eq!(
            disk.durable().hard_state.term,
            Term::new(2),
            "it is not touched"
        );
    }

    #[test]
    fn what_a_crash_has_left_counts_from_the_next_start_on() {
        let mut disk = used_disk();
        let copy = disk.durable().clone();
        disk.stamp_unsynced();
        disk.look(OWNER).unwrap();
        disk.outside.replaced_by = Some(Box::new(copy));
        assert!(disk.look(OWNER).is_err());
    }

    #[test]
    fn the_disk_of_another_node_is_not_taken_for_ones_own() {
        let mut disk = used_disk();
        let theirs = disk.durable().clone();
        assert!(disk.look(NodeId::new(2)).is_err());
        let mut other = Disk::default();
        other.look(NodeId::new(2)).unwrap();
        other.outside.replaced_by = Some(Box::new(theirs));
        assert!(other.look(NodeId::new(2)).is_err());
    }
}
