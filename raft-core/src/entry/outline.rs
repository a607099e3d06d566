//! Speeds up a node's start: a store summarizes its log in a [`LogOutline`], so that the node need
//! not read most entries.

use std::ops::Range;

use super::{Entry, Fields, HEADER_BYTES, KIND_COMMAND, RECORD_VERSION};
use crate::id::LogIndex;

/// The checksums and sizes of consecutive stored entries: 12 bytes of memory for each.
///
/// A starting node needs no more than that of most entries. A store that verifies its log anyway
/// can collect an outline meanwhile, and return it from
/// [`LogStore::outline`](crate::store::LogStore::outline). The node then reads only the entries
/// that are not commands, those at which the term or the command version changes, and a few others.
///
/// The default outline is empty, and lets the node read everything.
#[derive(Clone, Debug, Default)]
pub struct LogOutline {
    /// The index of the first of `entries`.
    first: LogIndex,
    entries: Vec<OutlinedEntry>,
    /// The header of the last of `entries`.
    last: Option<Fields>,
}

/// One entry of an outline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutlinedEntry {
    pub(crate) checksum: u32,
    pub(crate) record_bytes: u32,
    /// Whether the entry is a command that simply continues its predecessor. See
    /// [`Fields::continues`].
    continues: bool,
}

impl LogOutline {
    /// Verifies and adds the records that are stored from the index `first` on, one right after the
    /// other in `records`. They replace the entries that were added with that index or a later one.
    ///
    /// A gap, or a record that is not intact, removes the earlier entries from the outline. So the
    /// node reads the log itself, and reports the corruption.
    pub fn add(&mut self, first: LogIndex, mut records: &[u8]) {
        match self.position(first) {
            Some(kept) => self.entries.truncate(kept),
            None => self.begin_at(first),
        }
        let mut index = first;
        while !records.is_empty() {
            let Some((fields, record_bytes)) = take_record(&mut records, index) else {
                return self.begin_at(index);
            };
            let last = self.last.as_ref();
            self.entries.push(OutlinedEntry {
                checksum: fields.check,
                record_bytes,
                continues: last.is_some_and(|last| fields.continues(last)),
            });
            self.last = Some(fields);
            index = index.next();
        }
    }

    /// The checksum of the entry at `index`, as in its [link](super::Entry::link). `None` if it is
    /// not in the outline.
    pub fn checksum(&self, index: LogIndex) -> Option<u32> {
        Some(self.entries.get(self.position(index)?)?.checksum)
    }

    /// The entries at the beginning of `range` that need not be read, if the entries before and
    /// after them are read.
    pub(crate) fn skippable(&self, range: &Range<LogIndex>) -> &[OutlinedEntry] {
        let entries = self.within(range);
        let count = entries.windows(2).take_while(|two| is_skippable(two));
        entries.get(..count.count()).unwrap_or_default()
    }

    /// The first entry of `range` that is [skippable](Self::skippable). `None` if there is none, or
    /// if the outline does not contain the beginning of `range`.
    pub(crate) fn first_skippable(&self, range: &Range<LogIndex>) -> Option<LogIndex> {
        let at = self.within(range).windows(2).position(is_skippable)?;
        Some(range.start.plus(at as u64))
    }

    fn within(&self, range: &Range<LogIndex>) -> &[OutlinedEntry] {
        let end = self.position(range.end).unwrap_or(self.entries.len());
        let start = self.position(range.start);
        let entries = start.and_then(|start| self.entries.get(start..end));
        entries.unwrap_or_default()
    }

    /// The position of an entry that is in the outline, or would be the next one.
    fn position(&self, index: LogIndex) -> Option<usize> {
        let at = usize::try_from(index.get().checked_sub(self.first.get())?).ok()?;
        (at <= self.entries.len()).then_some(at)
    }

    fn begin_at(&mut self, first: LogIndex) {
        *self = Self {
            first,
            ..Self::default()
        };
    }
}

impl Fields {
    /// Whether this is a command right after `previous`, of the same term and version, whose time
    /// and commit index are not lower. In a sequence of such entries, the last one tells a starting
    /// node all that the others would.
    fn continues(&self, previous: &Self) -> bool {
        self.kind == KIND_COMMAND
            && self.id.index == previous.id.index.next()
            && self.previous == previous.check
            && self.id.term == previous.id.term
            && self.command_version == previous.command_version
            && self.time >= previous.time
            && self.committed >= previous.committed
    }
}

/// Whether the first of two neighbours need not be read.
fn is_skippable(neighbours: &[OutlinedEntry]) -> bool {
    neighbours.iter().all(|entry| entry.continues)
}

/// Takes the first record, and returns its header and size. `None` unless it is the intact record
/// of the entry `index`.
fn take_record(records: &mut &[u8], index: LogIndex) -> Option<(Fields, u32)> {
    let (header, rest) = records.split_first_chunk()?;
    let mut fields = Fields::verified(header).ok()?;
    if fields.version != RECORD_VERSION {
        fields.check = Entry::first_format_chain_check(header)?;
    }
    let (payload, rest) = rest.split_at_checked(fields.length)?;
    *records = rest;
    let record_bytes = u32::try_from(HEADER_BYTES + fields.length).ok()?;
    let is_intact = fields.id.index == index && crc32c::crc32c(payload) == fields.payload_check;
    is_intact.then_some((fields, record_bytes))
}
