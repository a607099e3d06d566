//! Turns the log changes of a commit into puts and range deletions. An engine may apply those in
//! any order, so only the net effect is kept, and no key is touched twice.

use std::collections::BTreeMap;
use std::ops::Range;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::LogBounds;
use raft_storage_common::Commit;

/// The net effect of a commit on one log. A host may stage a log many times, and replace an entry
/// that it has staged.
#[derive(Default)]
pub(super) struct LogChange<'a> {
    /// The bounds after the commit.
    pub(super) bounds: LogBounds,
    /// The appended entries in their order, including those that were removed again.
    appended: Vec<&'a Entry>,
}

impl<'a> LogChange<'a> {
    /// The change of each log that `commit` touches.
    pub(super) fn all_of(commit: &Commit<'a>) -> BTreeMap<GroupId, Self> {
        let mut changes = BTreeMap::<GroupId, Self>::new();

        for &(group, log) in &commit.logs {
            let change = changes.entry(group).or_default();
            change.bounds = log.bounds();
            if let Some(first) = log.entries().next() {
                let kept = change
                    .appended
                    .partition_point(|entry| entry.index() < first.index());
                change.appended.truncate(kept);
            }
            change.appended.extend(log.entries());
        }

        for &group in commit.cleared {
            changes.insert(group, Self::default());
        }
        changes
    }

    /// The keys and records of the new entries.
    pub(super) fn puts(&self, group: GroupId) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let range = self.bounds.range();
        self.appended
            .iter()
            .filter(move |entry| range.contains(&entry.index()))
            .map(move |entry| {
                let mut record = Vec::with_capacity(entry.record_bytes());
                entry.encode_into(&mut record);
                (entry_key(group, entry.index()), record)
            })
    }

    /// The `stored` entries that are outside the new bounds. A replaced entry needs no deletion,
    /// because its put overwrites it.
    pub(super) fn removals(
        &self,
        stored: LogBounds,
    ) -> impl Iterator<Item = Range<LogIndex>> + use<> {
        let old = stored.range();
        let new = self.bounds.range();
        let before = old.start..new.start.min(old.end);
        let after = new.end.max(old.start)..old.end;
        [before, after]
            .into_iter()
            .filter(|range| !range.is_empty())
    }
}

/// The numbers are big-endian, so that the order of the keys is that of the log.
pub(super) fn entry_key(group: GroupId, index: LogIndex) -> Vec<u8> {
    let group = group.get().to_be_bytes();
    let index = index.get().to_be_bytes();
    [b"e".as_slice(), &group, &index].concat()
}
