//! Salvages a group's entries from the corrupt parts of a host's store, which holds the entries of
//! many groups.
//!
//! An entry does not name its group. The frame or page around it did, but is corrupt. Such an entry
//! of unknown group is a *stray*. It is used only if the checksum chain connects it to an entry
//! that is known to be the group's.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::chain::Chain;
use super::scan::{Records, entry_at, for_each_file, header_at, search};
use crate::entry::{Entry, HEADER_BYTES, Payload};
use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::store::StoreError;

/// Moves the end of the log in `records` past the strays in `directory` that continue it. Their
/// headers suffice, so a corrupt last entry is reported as missing.
pub(super) fn extend_end(records: &mut Records, directory: &Path) -> Result<(), StoreError> {
    let last = &mut records.bounds.last;
    for entry in &records.entries {
        if entry.id() > last.id {
            *last = entry.link();
        }
    }
    if !is_distinct(records.bounds.purged, &records.entries) {
        return Ok(());
    }
    for_each_file(directory, |bytes| {
        search(bytes, |rest| {
            let found = Stray::at(rest)?;
            if found.follows(*last) {
                *last = found.link;
            }
            found.entry.as_ref().map(Entry::record_bytes)
        });
    })
}

/// Fills the gaps of `chain` with the strays in `directories`. Every stray whose index is in a gap
/// is held in memory, whatever its group.
pub(super) fn fill_gaps(chain: &mut Chain, directories: &[PathBuf]) -> Result<(), StoreError> {
    let gaps = chain.gaps();
    if gaps.is_empty() {
        return Ok(());
    }
    let mut strays = Strays::default();
    for directory in directories {
        for_each_file(directory, |bytes| strays.add(bytes, chain))?;
    }
    for gap in gaps {
        strays.fill(chain, gap);
    }
    Ok(())
}

/// Entries of any group, by index and checksum.
#[derive(Default)]
struct Strays(BTreeMap<(LogIndex, u32), Stray>);

/// An entry with an intact [header](crate::entry). The header alone continues the checksum chain,
/// even if the payload is corrupt.
struct Stray {
    link: ChainLink,
    previous_checksum: u32,
    /// `None` if the payload is corrupt.
    entry: Option<Entry>,
}

impl Strays {
    fn add(&mut self, bytes: &[u8], chain: &Chain) {
        search(bytes, |rest| {
            let found = Stray::at(rest)?;
            let length = found.entry.as_ref().map(Entry::record_bytes);
            let index = found.link.id.index;
            let key = (index, found.link.checksum);
            let is_missing =
                chain.bounds.range().contains(&index) && !chain.entries.contains_key(&index);
            if is_missing && (found.entry.is_some() || !self.0.contains_key(&key)) {
                self.0.insert(key, found);
            }
            length
        });
    }

    /// Fills a gap by following the checksum chain backwards from the entry after it, and then
    /// forwards from the entry before it.
    fn fill(&self, chain: &mut Chain, mut gap: Range<LogIndex>) {
        let before = chain.entries.get(&gap.start.previous());
        let mut before = before.map_or(chain.bounds.purged, Entry::link);
        let after = chain.entries.get(&gap.end);
        let mut wanted = after.map_or(chain.bounds.last.checksum, Entry::previous_checksum);

        while gap.start < gap.end
            && let Some(stray) = self.0.get(&(gap.end.previous(), wanted))
            && (stray.link.id.index > gap.start || stray.follows(before))
        {
            wanted = stray.previous_checksum;
            gap.end = stray.link.id.index;
            stray.add_to(chain);
        }

        let earlier = chain.entries.range(..gap.start).map(|(_, entry)| entry);
        if !is_distinct(chain.bounds.purged, earlier) {
            return;
        }
        // Leave the last index of the gap empty: the backward pass has shown that no stray there
        // links to both of its neighbours.
        while gap.start.next() < gap.end
            && let Some(stray) = self.after(before)
        {
            before = stray.link;
            gap.start = gap.start.next();
            stray.add_to(chain);
        }
    }

    fn after(&self, link: ChainLink) -> Option<&Stray> {
        let index = link.id.index.next();
        let there = self.0.range((index, 0)..=(index, u32::MAX));
        let following = there
            .map(|(_, stray)| stray)
            .filter(|stray| stray.follows(link));
        following.max_by_key(|stray| stray.link.id.term)
    }
}

impl Stray {
    /// The stray at the beginning of `bytes`.
    fn at(bytes: &[u8]) -> Option<Self> {
        let header = header_at(bytes)?.get(..HEADER_BYTES)?;
        let number = |at: usize| Some(u64::from_le_bytes(*header.get(at..)?.first_chunk()?));
        let checksum = |at: usize| Some(u32::from_le_bytes(*header.get(at..)?.first_chunk()?));
        let id = LogId::new(
            Term::new(number(TERM_AT)?),
            LogIndex::new(number(INDEX_AT)?),
        );
        Some(Self {
            link: ChainLink {
                id,
                checksum: checksum(CHECK_AT)?,
            },
            previous_checksum: checksum(PREVIOUS_AT)?,
            entry: entry_at(bytes).map(|(entry, _)| entry),
        })
    }

    fn follows(&self, link: ChainLink) -> bool {
        self.link.id.index == link.id.index.next()
            && self.link.id.term >= link.id.term
            && self.previous_checksum == link.checksum
    }

    fn add_to(&self, chain: &mut Chain) {
        if let Some(entry) = &self.entry {
            chain.entries.insert(entry.index(), entry.clone());
        }
    }
}

/// Whether a stray that continues this log must belong to this group. Groups with the same members
/// may begin with identical entries, until an entry records the group's random bootstrap ID.
fn is_distinct<'a>(purged: ChainLink, entries: impl IntoIterator<Item = &'a Entry>) -> bool {
    let has_bootstrap_id = |entry: &Entry| match entry.payload() {
        Payload::Membership { membership, .. } => membership.founding().is_some(),
        Payload::Blank | Payload::Command(_) | Payload::Restoration { .. } => false,
    };
    purged.id.index > LogIndex::FIRST || entries.into_iter().any(has_bootstrap_id)
}

/// This and the following constants are byte offsets in an entry's header.
const INDEX_AT: usize = 8;
const TERM_AT: usize = 16;
const PREVIOUS_AT: usize = 40;
const CHECK_AT: usize = 48;

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::super::chain::{Candidates, name};
    use super::*;
    use crate::entry::Proposal;
    use crate::memory::fixtures::{chained, link};

    fn log(base: ChainLink, command: &'static str) -> Vec<Entry> {
        chained(base, (0..6).map(|_| (1, 0, Proposal::command(command))))
    }

    /// A directory whose database has these entries. The payload of the last one is corrupt.
    fn stored(parts: &[&[Entry]]) -> TempDir {
        let mut bytes = Vec::new();
        for entry in parts.concat() {
            entry.encode_into(&mut bytes);
        }
        *bytes.last_mut().unwrap() ^= 1;
        let directory = TempDir::new().unwrap();
        std::fs::write(directory.path().join("raft.any"), bytes).unwrap();
        directory
    }

    fn filled(base: ChainLink, last: &Entry, directories: &[&TempDir]) -> Chain {
        let mut chain = Candidates::default().chain(String::new(), base, [last.link()]);
        let paths: Vec<_> = directories
            .iter()
            .map(|directory| directory.path().to_owned())
            .collect();
        fill_gaps(&mut chain, &paths).unwrap();
        chain
    }

    #[test]
    fn the_strays_of_several_hosts_fill_a_gap_and_those_of_other_groups_do_not() {
        let base = link(1, 10, 7);
        let own = log(base, "own");
        let first = stored(&[&log(link(1, 10, 8), "other"), &own[3..], &own[..3]]);
        let alone = filled(base, &own[5], &[&first]);
        assert_eq!(Vec::from_iter(alone.gaps().iter().map(name)), ["entry 13"]);
        let joined = filled(base, &own[5], &[&first, &stored(&[&own[2..4]])]);
        assert!(joined.entries.values().eq(&own));
    }

    #[test]
    fn the_entries_before_a_missing_header_are_found_from_the_beginning_of_the_gap() {
        let base = link(1, 10, 7);
        let own = log(base, "own");
        let chain = filled(base, &own[5], &[&stored(&[&own[..4]])]);
        assert!(chain.entries.values().eq(&own[..3]));
    }

    #[test]
    fn a_beginning_that_other_groups_may_share_is_not_continued() {
        let own = log(ChainLink::ORIGIN, "own");
        let directory = stored(&[&log(ChainLink::ORIGIN, "other")]);
        assert!(
            filled(ChainLink::ORIGIN, &own[5], &[&directory])
                .entries
                .is_empty()
        );
        let mut records = Records::default();
        extend_end(&mut records, directory.path()).unwrap();
        assert_eq!(records.bounds.last, ChainLink::ORIGIN);
    }

    #[test]
    fn a_corrupt_last_entry_is_known_by_its_header() {
        let base = link(1, 10, 7);
        let own = log(base, "own");
        let mut records = Records::default();
        records.bounds.purged = base;
        records.bounds.last = own[1].link();
        extend_end(&mut records, stored(&[&own]).path()).unwrap();
        assert_eq!(records.bounds.last, own[5].link());
    }
}
