//! Builds the most up-to-date log from entries that were salvaged from several directories. They
//! may conflict, and there may be gaps.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::entry::Entry;
use crate::id::{ChainLink, LogIndex};
use crate::store::{LogBounds, LogReader, StoreError};

/// The entries that were found for each index.
#[derive(Debug, Default)]
pub(super) struct Candidates(BTreeMap<LogIndex, Vec<Entry>>);

/// A log that may have gaps. Adjacent entries are linked by their checksums.
#[derive(Clone, Debug)]
pub(super) struct Chain {
    /// The name of the directory, for errors.
    place: String,
    pub(super) bounds: LogBounds,
    pub(super) entries: BTreeMap<LogIndex, Entry>,
}

impl Candidates {
    /// Adds an entry. Returns false if a different entry has the same index and term, which no
    /// single group produces.
    pub(super) fn add(&mut self, entry: Entry) -> bool {
        let known = self.0.entry(entry.index()).or_default();
        if let Some(same) = known.iter().find(|known| known.id() == entry.id()) {
            return same.link() == entry.link();
        }
        known.push(entry);
        true
    }

    /// Builds the most up-to-date log after the entry `base`. `ends` are entries that are known to
    /// have existed, although they may not have been salvaged.
    ///
    /// The log ends with the greatest entry by term and index, because the leader that created it
    /// had every committed entry of earlier terms (thesis §3.6.1). From there each entry names the
    /// checksum of the one before it. Below a gap, the log continues with the greatest term that is
    /// possible there.
    pub(super) fn chain(
        self,
        place: String,
        base: ChainLink,
        ends: impl IntoIterator<Item = ChainLink>,
    ) -> Chain {
        let continues =
            |link: &ChainLink| link.id.index > base.id.index && link.id.term >= base.id.term;
        let links = self.0.values().flatten().map(Entry::link).chain(ends);
        let last = links.filter(continues).max_by_key(|link| link.id);
        let last = last.unwrap_or(base);

        let (mut wanted, mut checksum, mut term_max) = (last.id.index, last.checksum, last.id.term);
        let mut entries = BTreeMap::new();
        let below_last = self.0.into_iter().filter(|(at, _)| *at <= last.id.index);
        for (index, candidates) in below_last.rev() {
            let fits = |entry: &Entry| {
                continues(&entry.link())
                    && entry.term() <= term_max
                    && (index != wanted || entry.link().checksum == checksum)
                    && (index != base.id.index.next() || entry.follows(base))
            };
            if let Some(entry) = candidates.into_iter().filter(fits).max_by_key(Entry::term) {
                (wanted, checksum) = (index.previous(), entry.previous_checksum());
                term_max = entry.term();
                entries.insert(index, entry);
            }
        }

        Chain {
            place,
            bounds: LogBounds { purged: base, last },
            entries,
        }
    }
}

impl Chain {
    /// The ranges without entries, in order.
    pub(super) fn gaps(&self) -> Vec<Range<LogIndex>> {
        let Range { mut start, end } = self.bounds.range();
        let mut gaps = Vec::new();
        for index in self.entries.keys().copied().chain([end]) {
            gaps.extend(Some(start..index).filter(|gap| !gap.is_empty()));
            start = index.next();
        }
        gaps
    }

    /// Ends the log before its first gap. Returns the number of entries that are dropped.
    pub(super) fn end_at_first_gap(&mut self) -> usize {
        let Some(gap) = self.gaps().into_iter().next() else {
            return 0;
        };
        let dropped = self.entries.split_off(&gap.start);
        let last = self.entries.values().next_back();
        self.bounds.last = last.map_or(self.bounds.purged, Entry::link);
        dropped.len()
    }
}

impl LogReader for Chain {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let (mut read, mut bytes, mut next) = (Vec::new(), 0, range.start);
        while let Some(entry) = self.entries.get(&next).filter(|_| next < range.end) {
            bytes += entry.record_bytes();
            if bytes > bytes_max && !read.is_empty() {
                break;
            }
            read.push(entry.clone());
            next = next.next();
        }
        if !read.is_empty() {
            return Ok(read);
        }
        let Range { start, end } = self.bounds.range();
        let before = self.entries.range(..next).next_back();
        let after = self.entries.range(next..).next();
        let gap = before.map_or(start, |(at, _)| at.next())..after.map_or(end, |(at, _)| *at);
        let detail = "no intact copy is in this directory";
        Err(StoreError::damaged(&self.place, name(&gap), &detail))
    }
}

/// `entry 3`, or `entries 3 to 5`.
pub(super) fn name(entries: &Range<LogIndex>) -> String {
    match entries.end.previous() {
        last if last <= entries.start => format!("entry {}", entries.start),
        last => format!("entries {} to {last}", entries.start),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Proposal;
    use crate::memory::fixtures::chained;

    /// A log whose entries have these terms.
    fn log(terms: &[u64]) -> Vec<Entry> {
        let command = |term: &u64| (*term, 0, Proposal::command("x"));
        chained(ChainLink::ORIGIN, terms.iter().map(command))
    }

    fn chain(parts: &[&[Entry]], ends: &[ChainLink]) -> Chain {
        let mut candidates = Candidates::default();
        assert!(
            parts
                .concat()
                .into_iter()
                .all(|entry| candidates.add(entry))
        );
        candidates.chain(String::new(), ChainLink::ORIGIN, ends.iter().copied())
    }

    fn gaps(chain: &Chain) -> Vec<String> {
        chain.gaps().iter().map(name).collect()
    }

    /// Figure 3.7 of the thesis: the entries of term 3 were replaced by one of term 2.
    #[test]
    fn the_checksums_decide_and_not_the_length_or_the_term_at_an_index() {
        let (stale, committed) = (log(&[1, 3, 3, 3, 3]), log(&[1, 2, 4]));
        let joined = chain(&[&stale, &committed[2..], &committed[1..2]], &[]);
        assert!(joined.gaps().is_empty());
        assert!(joined.entries.values().eq(&committed));
    }

    #[test]
    fn a_replaced_entry_does_not_fill_a_gap() {
        let (stale, committed) = (log(&[1, 3, 3]), log(&[1, 2, 4]));
        let mut joined = chain(&[&stale, &committed[2..]], &[]);
        assert_eq!(gaps(&joined), ["entry 2"]);
        assert_eq!(joined.end_at_first_gap(), 1);
        assert_eq!(joined.bounds.last, committed[0].link());
    }

    #[test]
    fn a_lost_beginning_and_a_lost_end_are_gaps() {
        let whole = log(&[1, 1, 2, 2, 2]);
        let joined = chain(&[&whole[1..3]], &[whole[4].link()]);
        assert_eq!(gaps(&joined), ["entry 1", "entries 4 to 5"]);
    }

    #[test]
    fn two_entries_of_one_index_and_term_contradict_each_other() {
        let mut candidates = Candidates::default();
        assert!(candidates.add(log(&[1, 3]).remove(1)));
        assert!(!candidates.add(log(&[2, 3]).remove(1)));
    }
}
