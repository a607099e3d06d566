//! The log in memory, as far as the core needs it for decisions.

use std::collections::VecDeque;

use crate::collections::queue::{pop_back_if, pop_front_if};
use crate::consensus::event::IndexRange;
use crate::entry::{Batches, Entries, Entry, OutlinedEntry};
use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::time::ClusterTime;

/// The log in memory. It has the term, checksum and size of every entry that is not purged, which
/// takes eight bytes per entry. It also caches the newest entries in full, up to a size limit.
#[derive(Clone, Debug, Hash)]
pub(crate) struct LogView {
    /// The last purged entry. The log begins after it.
    base: ChainLink,
    /// The last entry; `base` if the log has none.
    last: ChainLink,
    /// The time of the last entry.
    last_time: ClusterTime,
    /// The version of commands that the purged part needs.
    base_version: u16,
    /// The entries after `base` that need a later version of commands than the one before them.
    versions: VecDeque<(LogIndex, u16)>,
    /// The first index of each term, after `base`.
    terms: VecDeque<(LogIndex, Term)>,
    /// The first index in the last of `terms`; zero if there is none. Nearly every lookup is in
    /// that term.
    last_term_start: LogIndex,
    /// The checksum and size of each entry after `base`.
    outlines: VecDeque<Outline>,
    /// The size of those entries.
    bytes: u64,
    /// The cache of the newest entries, with their payloads.
    newest: Batches,
    /// The limit for the size of `newest`, in bytes. Entries that are not durable may exceed it.
    newest_bytes_max: usize,
    /// The index through which the log is on disk.
    durable: LogIndex,
}

/// The checksum and the size of an entry.
#[derive(Clone, Copy, Debug, Hash)]
struct Outline {
    checksum: u32,
    bytes: u32,
}

impl Outline {
    fn bytes(self) -> u64 {
        u64::from(self.bytes)
    }
}

impl LogView {
    /// An empty log that continues after `base`.
    pub(crate) fn new(base: ChainLink, time: ClusterTime, newest_bytes_max: usize) -> Self {
        Self {
            base,
            last: base,
            last_time: time,
            base_version: 0,
            versions: VecDeque::new(),
            terms: VecDeque::new(),
            last_term_start: LogIndex::ZERO,
            outlines: VecDeque::new(),
            bytes: 0,
            newest: Batches::default(),
            newest_bytes_max,
            durable: base.id.index,
        }
    }

    /// The last purged entry.
    pub(crate) fn base(&self) -> ChainLink {
        self.base
    }

    /// The last entry.
    pub(crate) fn last(&self) -> ChainLink {
        self.last
    }

    /// The time of the last entry. No other entry has a later time.
    pub(crate) fn last_time(&self) -> ClusterTime {
        self.last_time
    }

    /// The version of commands that a state machine must know to apply all of this log.
    pub(crate) fn command_version(&self) -> u16 {
        let last = self.versions.back();
        last.map_or(self.base_version, |(_, version)| *version)
    }

    /// Sets the version of commands that the purged part needs.
    pub(crate) fn set_base_version(&mut self, version: u16) {
        self.base_version = version;
    }

    /// The index through which this log is on disk. Entries that replace others count only when
    /// they are durable themselves.
    pub(crate) fn durable(&self) -> LogIndex {
        self.durable
    }

    pub(crate) fn set_durable(&mut self, through: LogIndex) {
        assert!(
            through <= self.last.id.index,
            "the disk cannot hold entry {through} of a log that ends at {}",
            self.last
        );
        self.durable = through;
        self.evict();
    }

    /// The term of the entry at `index`, including the base. `None` if it was purged or does not
    /// exist yet.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.id.index {
            return Some(self.base.id.term);
        }
        if index < self.base.id.index || index > self.last.id.index {
            return None;
        }
        if index >= self.last_term_start {
            return Some(self.last.id.term);
        }
        let run = self.terms.partition_point(|(first, _)| *first <= index);
        self.terms.get(run.checked_sub(1)?).map(|(_, term)| *term)
    }

    /// As [`term_at`](Self::term_at), with the index.
    #[inline]
    pub(crate) fn id_at(&self, index: LogIndex) -> Option<LogId> {
        Some(LogId::new(self.term_at(index)?, index))
    }

    /// Identity and checksum of the entry at `index`, including the base.
    pub(crate) fn link_at(&self, index: LogIndex) -> Option<ChainLink> {
        if index == self.base.id.index {
            return Some(self.base);
        }
        if index == self.last.id.index {
            return Some(self.last);
        }

        let term = self.term_at(index)?;
        let offset = index.distance_from(self.base.id.index) - 1;
        let checksum = self.outlines.get(usize::try_from(offset).ok()?)?.checksum;
        Some(ChainLink {
            id: LogId::new(term, index),
            checksum,
        })
    }

    /// The last entry at which this log may agree with another log that has an entry of `term` at
    /// `index`: the last one at or before `index` whose term is at most `term` (thesis §3.5, the
    /// faster search). If there is none, the last purged entry, because it is committed.
    pub(crate) fn agreement_hint(&self, index: LogIndex, term: Term) -> LogId {
        let index = index.min(self.last.id.index);
        // `terms` has a run of entries for each term. Counts the runs that begin at or before
        // `index`, and those of them whose term is at most `term`.
        let begun = self.terms.partition_point(|(first, _)| *first <= index);
        let old_enough = self
            .terms
            .partition_point(|(_, run)| *run <= term)
            .min(begun);
        let Some((_, found)) = old_enough
            .checked_sub(1)
            .and_then(|run| self.terms.get(run))
        else {
            return self.base.id;
        };
        let run_end = self.terms.get(old_enough).map(|(next, _)| next.previous());
        LogId::new(*found, run_end.map_or(index, |end| end.min(index)))
    }

    /// Adds entries at the end.
    ///
    /// # Panics
    /// If they do not follow the last one. The caller has checked it.
    pub(crate) fn append(&mut self, entries: Entries) {
        for entry in &entries {
            self.note(entry);
        }
        self.newest.push(entries);
    }

    /// Adds entries by checksum and size only, without their payloads. They must have the term of
    /// the last entry, and both they and the log must be durable.
    pub(crate) fn append_outlined(&mut self, entries: &[OutlinedEntry]) {
        let Some(last) = entries.last() else { return };
        let outlines = entries.iter().map(|entry| Outline {
            checksum: entry.checksum,
            bytes: entry.record_bytes,
        });
        self.bytes += outlines.clone().map(Outline::bytes).sum::<u64>();
        self.outlines.extend(outlines);
        self.last.id.index = self.last.id.index.plus(entries.len() as u64);
        self.last.checksum = last.checksum;
        self.durable = self.last.id.index;
        // The cache must end with the log's last entry or be empty, so clear it.
        self.newest = Batches::default();
    }

    /// Notes term, checksum and size of the next entry.
    fn note(&mut self, entry: &Entry) {
        assert!(
            entry.follows(self.last),
            "entry {entry:?} does not follow {}",
            self.last
        );
        if entry.term() != self.last.id.term || self.terms.is_empty() {
            // Most logs have few terms, and a host has many logs.
            if self.terms.is_empty() {
                self.terms.reserve_exact(2);
            }
            self.terms.push_back((entry.index(), entry.term()));
            self.last_term_start = entry.index();
        }
        self.last = entry.link();
        self.last_time = self.last_time.max(entry.time());
        if entry.command_version() > self.command_version() {
            let raised = (entry.index(), entry.command_version());
            self.versions.push_back(raised);
        }
        let checksum = entry.link().checksum;
        let bytes = u32::try_from(entry.record_bytes()).unwrap_or(u32::MAX);
        self.outlines.push_back(Outline { checksum, bytes });
        self.bytes += u64::from(bytes);
    }

    /// Removes the entry at `from` and all later ones.
    pub(crate) fn truncate(&mut self, from: LogIndex) {
        assert!(
            from > self.base.id.index,
            "entry {from} is purged, it cannot be truncated"
        );
        let keep = from.previous();
        let Some(last) = self.link_at(keep) else {
            return; // After the end there is nothing to remove.
        };
        self.newest.split_off(from);
        let kept = self.offset(keep);
        self.bytes -= self.outlines.drain(kept..).map(Outline::bytes).sum::<u64>();
        while pop_back_if(&mut self.terms, |(first, _)| *first >= from).is_some() {}
        while pop_back_if(&mut self.versions, |(first, _)| *first >= from).is_some() {}
        self.last = last;
        self.last_term_start = self.find_last_term_start();
        self.durable = self.durable.min(keep);
    }

    /// Purges the entries through `through`, which is in the log.
    pub(crate) fn purge(&mut self, through: ChainLink) {
        debug_assert_eq!(
            self.link_at(through.id.index),
            Some(through),
            "purge of another entry"
        );

        let count = self.offset(through.id.index);
        self.bytes -= self
            .outlines
            .drain(..count)
            .map(Outline::bytes)
            .sum::<u64>();
        self.newest.remove_through(through.id.index);

        let first = through.id.index.next();
        while self.terms.get(1).is_some_and(|(next, _)| *next <= first) {
            self.terms.pop_front();
        }
        match self.terms.front_mut() {
            Some(run) if first <= self.last.id.index => run.0 = run.0.max(first),
            Some(_) | None => self.terms.clear(),
        }

        while let Some((_, version)) =
            pop_front_if(&mut self.versions, |(raised, _)| *raised < first)
        {
            self.base_version = version;
        }

        self.base = through;
        self.last_term_start = self.find_last_term_start();
    }

    fn find_last_term_start(&self) -> LogIndex {
        self.terms
            .back()
            .map_or(LogIndex::ZERO, |(first, _)| *first)
    }

    /// Removes all entries. The log continues after `base`, the last entry of a received snapshot.
    /// Nothing of it is durable until the purge of the stored log is.
    pub(crate) fn reset(&mut self, base: ChainLink, time: ClusterTime) {
        let time = self.last_time.max(time);
        *self = Self::new(base, time, self.newest_bytes_max);
        self.durable = LogIndex::ZERO;
    }

    /// Whether the entry at `index` is in memory.
    pub(crate) fn is_cached(&self, index: LogIndex) -> bool {
        self.newest.first().is_some_and(|first| first <= index) && index <= self.last.id.index
    }

    /// The entries of `range` that are in memory, from its start on: as many as fit into
    /// `bytes_max`, and at least one if the first is in memory.
    pub(crate) fn cached(&self, range: &IndexRange, bytes_max: usize) -> Entries {
        self.newest.read(range, bytes_max)
    }

    /// The number of entries from the base through `index`.
    fn offset(&self, index: LogIndex) -> usize {
        let count = index.distance_from(self.base.id.index);
        usize::try_from(count).unwrap_or(usize::MAX)
    }

    /// The size of the entries after `after` and through `through`, in bytes.
    pub(crate) fn bytes_between(&self, after: LogIndex, through: LogIndex) -> u64 {
        let (from, to) = (self.offset(after), self.offset(through));
        let outlines = self.outlines.iter().take(to).skip(from);
        outlines.copied().map(Outline::bytes).sum()
    }

    /// The index through which the log can be purged after a snapshot that ends with `end`, so that
    /// the newest of the entries through `end` stay: as many as possible, but at most `entries_max`
    /// entries and `bytes_max` bytes.
    pub(crate) fn purge_end(&self, end: LogIndex, entries_max: u64, bytes_max: u64) -> LogIndex {
        let covered = self.offset(end).min(self.outlines.len());
        let mut bytes = 0;
        let newest_first = self.outlines.iter().take(covered).rev();
        let fits = newest_first.take_while(|outline| {
            bytes += outline.bytes();
            bytes <= bytes_max
        });
        end.minus(entries_max.min(fits.count() as u64))
    }

    /// The size of all entries, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The size of the entries in memory, in bytes.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.newest.bytes()
    }

    /// Sets the size up to which entries that are on disk stay in memory, too.
    pub(crate) fn set_cached_bytes_max(&mut self, bytes_max: usize) {
        self.newest_bytes_max = bytes_max;
        self.evict();
    }

    /// Removes the oldest entries over the limit from memory. Entries that are not on disk stay,
    /// because they could not be read back.
    fn evict(&mut self) {
        self.newest.shrink(self.newest_bytes_max, self.durable);
    }

    /// Removes the entries through `index` from memory, as far as they are on disk.
    pub(crate) fn evict_through(&mut self, index: LogIndex) {
        self.newest.shrink(0, index.min(self.durable));
    }

    /// Frees the memory that holds no entries.
    pub(crate) fn shrink(&mut self) {
        if self.newest.bytes() == 0 {
            self.newest = Batches::default();
        }
    }

    /// Checks the relations between the parts.
    pub(crate) fn check(&self) {
        let entries = self.last.id.index.distance_from(self.base.id.index);
        assert_eq!(self.outlines.len() as u64, entries, "one outline an entry");
        assert!(
            self.durable <= self.last.id.index,
            "durable {} > {}",
            self.durable,
            self.last
        );

        assert_eq!(
            self.terms.is_empty(),
            entries == 0,
            "terms are known for every entry"
        );
        if let Some((first, _)) = self.terms.front() {
            assert_eq!(
                *first,
                self.base.id.index.next(),
                "the first term begins after the base"
            );
        }
        assert_eq!(self.last_term_start, self.find_last_term_start());
        let rises = self
            .terms
            .iter()
            .zip(self.terms.iter().skip(1))
            .all(|(a, b)| a < b && a.1 < b.1);
        assert!(rises, "terms rise: {:?}", self.terms);

        if let Some(newest) = self.newest.last() {
            assert_eq!(
                newest.link(),
                self.last,
                "the newest entry is in memory or none is"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Proposal;

    fn log(terms: &[u64]) -> LogView {
        let mut log = LogView::new(ChainLink::ORIGIN, ClusterTime::ZERO, usize::MAX);
        for term in terms {
            let proposal = Proposal::command(vec![7; 10]);
            let (term, time) = (Term::new(*term), ClusterTime::ZERO);
            log.append([Entry::new(log.last(), term, time, proposal)].into());
        }
        log.check();
        log
    }

    fn id(index: u64, term: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    #[test]
    fn the_hint_is_the_last_entry_neither_behind_nor_newer() {
        let log = log(&[1, 1, 2, 4, 4]);
        for (index, term, hint) in [
            (5, 4, id(5, 4)),
            (9, 4, id(5, 4)),
            (5, 3, id(3, 2)),
            (4, 2, id(3, 2)),
            (2, 9, id(2, 1)),
            (5, 1, id(2, 1)),
            (3, 0, LogId::ORIGIN),
        ] {
            let found = log.agreement_hint(LogIndex::new(index), Term::new(term));
            assert_eq!(found, hint, "for {index}.{term}");
        }
    }

    #[test]
    fn truncation_forgets_terms_checksums_and_durability() {
        let mut log = log(&[1, 1, 2, 4, 4]);
        log.set_durable(LogIndex::new(5));
        log.truncate(LogIndex::new(3));
        log.check();
        assert_eq!(log.last().id, id(2, 1));
        assert_eq!(log.durable(), LogIndex::new(2));
        assert_eq!(log.term_at(LogIndex::new(3)), None);
        log.truncate(LogIndex::new(9));
        assert_eq!(log.last().id, id(2, 1));
    }

    #[test]
    fn a_purge_keeps_the_term_of_the_last_purged_entry() {
        for purged in 1..=5 {
            let mut log = log(&[1, 1, 2, 4, 4]);
            let link = log.link_at(LogIndex::new(purged)).unwrap();
            let after = log.link_at(LogIndex::new(purged + 1));
            log.purge(link);
            log.check();
            assert_eq!(log.link_at(LogIndex::new(purged)), Some(link));
            assert_eq!(log.link_at(LogIndex::new(purged + 1)), after);
            assert_eq!(log.term_at(LogIndex::new(purged - 1)), None);
        }
    }

    #[test]
    fn the_tail_behind_a_snapshot_is_bounded_in_entries_and_in_bytes() {
        let mut log = log(&[1; 9]);
        let each = log.bytes_between(LogIndex::ZERO, LogIndex::new(1));
        assert_eq!(
            log.bytes_between(LogIndex::new(2), LogIndex::new(6)),
            4 * each
        );
        log.purge(log.link_at(LogIndex::new(2)).unwrap());
        log.check();
        let purge_end = |entries, bytes| log.purge_end(LogIndex::new(8), entries, bytes).get();
        assert_eq!(purge_end(3, u64::MAX), 5);
        assert_eq!(purge_end(3, 2 * each), 6);
        assert_eq!(purge_end(3, each - 1), 8);
        assert_eq!(
            purge_end(u64::MAX, u64::MAX),
            2,
            "the rest is purged already"
        );
        assert_eq!(
            log.bytes_between(LogIndex::ZERO, LogIndex::new(9)),
            7 * each
        );
    }

    #[test]
    fn the_version_of_commands_follows_the_log_back_and_forth() {
        let mut log = log(&[1]);
        for version in [0, 2, 0, 3] {
            let proposal = Proposal::command("new").needing(version.max(log.command_version()));
            let (term, time) = (Term::new(1), ClusterTime::ZERO);
            log.append([Entry::new(log.last(), term, time, proposal)].into());
        }
        assert_eq!(log.command_version(), 3);
        log.truncate(LogIndex::new(5));
        assert_eq!(log.command_version(), 2);
        log.purge(log.link_at(LogIndex::new(3)).unwrap());
        assert_eq!(log.command_version(), 2, "what was purged counts");
        log.truncate(LogIndex::new(4));
        assert_eq!(log.command_version(), 2);
    }

    #[test]
    fn only_durable_entries_leave_the_cache() {
        let mut log = log(&[1, 1, 1]);
        log.newest_bytes_max = 1;
        log.set_durable(LogIndex::new(2));
        log.check();
        assert!(!log.is_cached(LogIndex::new(2)));
        assert!(log.is_cached(LogIndex::new(3)));
        assert_eq!(
            log.cached(&(LogIndex::new(3)..LogIndex::new(9)), 1).len(),
            1
        );
        assert!(
            log.cached(&(LogIndex::new(2)..LogIndex::new(9)), 1)
                .is_empty()
        );
    }
}
