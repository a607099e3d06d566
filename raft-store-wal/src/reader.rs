//! Reads entries while another thread writes to the log.

use std::fs::File;
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};

use raft_core::entry::{self, Entry};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{LogBounds, LogReader, StoreError, StoredRange};

use crate::frame::{self, HEADER_BYTES, Header, Kind};
use crate::index::Span;
use crate::segment::{self, Head};
use crate::state::{GroupState, split_first_index};
use crate::wal::Wal;

/// Between two calls it keeps the open file and the frames that it has read last, and no lock.
#[derive(Debug)]
pub(crate) struct WalReader {
    wal: Weak<Wal>,
    spans: SpanReader,
}

/// Reads frames from segments and keeps the last ones, because the next call usually continues there.
#[derive(Debug)]
pub(crate) struct SpanReader {
    group: GroupId,
    file: Option<OpenSegment>,
    span: Option<Frames>,
}

#[derive(Debug)]
struct OpenSegment {
    head: Head,
    file: File,
}

/// Consecutive frames of a segment that were verified. Written frames never change.
#[derive(Debug)]
struct Frames {
    segment: u64,
    offset: u64,
    bytes: Vec<u8>,
    /// The position in `bytes` of the next frame. It is after their end if the last commit is followed by padding.
    next: usize,
    /// The positions in `bytes` of the entries' records, by index.
    records: Vec<(LogIndex, Range<usize>)>,
}

/// Frames that take more memory than this are not kept.
const KEPT_BYTES: usize = 256 << 10;

impl WalReader {
    pub(crate) fn new(wal: &Arc<Wal>, group: GroupId) -> Self {
        Self {
            wal: Arc::downgrade(wal),
            spans: SpanReader::new(group),
        }
    }
}

impl LogReader for WalReader {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let Some(wal) = self.wal.upgrade() else {
            return Err(StoreError::Misuse {
                place: "log reader".to_owned(),
                detail: "the store was closed".to_owned(),
            });
        };
        let read = wal.read(&mut self.spans, range, bytes_max);
        self.spans.rest();
        read
    }
}

/// Reads entries of the log that `state` describes. `state` is called several times, and its result may
/// change meanwhile.
pub(crate) fn read_range(
    directory: &Path,
    spans: &mut SpanReader,
    state: impl Fn(&mut dyn FnMut(&GroupState)),
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, StoreError> {
    let look = || {
        let mut found = (LogBounds::default(), 0);
        state(&mut |state| found = (state.bounds, state.truncations));
        found
    };
    loop {
        let (bounds, truncations) = look();
        let place = |index| {
            let mut found = None;
            state(&mut |state| found = state.index.find(index));
            found
        };
        let read = read_once(directory, spans, bounds, place, (range.clone(), bytes_max));
        let (now, truncations_now) = look();
        if read.is_err() {
            // The entry was purged meanwhile, and its file is used again. That is no damage.
            now.check_not_purged(range.start)?;
        }
        // A truncation in between has replaced entries, which do not fit the old ones. That is no damage
        // either.
        if read.is_ok() || truncations == truncations_now {
            return read;
        }
    }
}

fn read_once(
    directory: &Path,
    spans: &mut SpanReader,
    bounds: LogBounds,
    place: impl Fn(LogIndex) -> Option<(Span, LogIndex)>,
    (range, bytes_max): (Range<LogIndex>, usize),
) -> Result<Vec<Entry>, StoreError> {
    let log = directory.display().to_string();
    let mut next = range.start;
    let mut read = StoredRange::new(&log, bounds, range, bytes_max)?;
    while read.wants_more()? {
        let Some((span, end)) = place(next) else {
            read.take(None)?; // Returns the error that names the missing entry.
            break;
        };
        let frames = spans.read(directory, &span)?;
        while next < end && read.wants_more()? {
            let record = frames.record(next).map(|record| (next, record));
            if !read.take(record)? {
                return Ok(read.into_entries());
            }
            next = next.next();
        }
    }
    Ok(read.into_entries())
}

impl SpanReader {
    /// Reads the entries of this group, and skips those of others.
    pub(crate) fn new(group: GroupId) -> Self {
        let (file, span) = (None, None);
        Self { group, file, span }
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// The frames of a span. They are read if they are not kept from the last call.
    fn read(&mut self, directory: &Path, span: &Span) -> Result<&Frames, StoreError> {
        let is_same =
            |frames: &Frames| (frames.segment, frames.offset) == (span.segment, span.offset);
        let mut frames = match self.span.take().filter(is_same) {
            Some(frames) => frames,
            None => Frames {
                segment: span.segment,
                offset: span.offset,
                bytes: Vec::new(),
                next: 0,
                records: Vec::new(),
            },
        };
        let known = frames.bytes.len();
        let length = usize::try_from(span.length).unwrap_or(usize::MAX);
        if known < length {
            frames.bytes.resize(length, 0);
            let missing = frames.bytes.get_mut(known..).unwrap_or_default();
            let offset = span.offset + known as u64;
            let alignment = self.fill(directory, span.segment, offset, missing)?;
            frames.verify(directory, self.group, alignment)?;
        }
        Ok(self.span.insert(frames))
    }

    /// Releases the memory if it is too large to be kept.
    fn rest(&mut self) {
        let is_small = |frames: &Frames| frames.bytes.len() <= KEPT_BYTES;
        self.span = self.span.take().filter(is_small);
    }

    /// Reads a part of a segment. Returns the alignment of the commits in it.
    fn fill(
        &mut self,
        directory: &Path,
        number: u64,
        offset: u64,
        bytes: &mut [u8],
    ) -> Result<u64, StoreError> {
        let path = segment::path_of(directory, number);
        let place = path.display().to_string();
        let mut segment = match self.file.take().filter(|open| open.head.number == number) {
            Some(open) => open,
            None => {
                let head = Head::at(directory, number)?;
                let damaged = || StoreError::damaged(&place, "the header", &"it is not intact");
                OpenSegment {
                    head: head.ok_or_else(damaged)?,
                    file: File::open(&path).map_err(StoreError::io(&place, "open"))?,
                }
            }
        };
        let file = &mut segment.file;
        let read = file
            .seek(SeekFrom::Start(offset))
            .and_then(|_| file.read_exact(bytes));
        if let Err(error) = &read
            && error.kind() == ErrorKind::UnexpectedEof
        {
            let frame = format!("the frame at byte {offset}");
            return Err(StoreError::damaged(place, frame, &"the file is cut short"));
        }
        read.map_err(StoreError::io(&place, "read"))?;
        let alignment = segment.head.alignment;
        self.file = Some(segment);
        Ok(alignment)
    }
}

impl Frames {
    fn record(&self, index: LogIndex) -> Option<&[u8]> {
        let (first, _) = self.records.first()?;
        let at = usize::try_from(index.get().checked_sub(first.get())?).ok()?;
        let (found, record) = self.records.get(at)?;
        self.bytes.get(record.clone()).filter(|_| *found == index)
    }

    /// Verifies the new frames, and finds their entries.
    fn verify(
        &mut self,
        directory: &Path,
        group: GroupId,
        alignment: u64,
    ) -> Result<(), StoreError> {
        while let Some(rest) = self.bytes.get(self.next..).filter(|rest| !rest.is_empty()) {
            let at = self.next;
            let intact = Header::parse(rest).and_then(|header| Some((header, header.body(rest)?)));
            let Some((header, body)) = intact else {
                let place = segment::path_of(directory, self.segment);
                let place = place.display().to_string();
                let frame = format!("the frame at byte {}", self.offset + at as u64);
                return Err(StoreError::damaged(place, frame, &"it is not intact"));
            };
            let body_at = at + HEADER_BYTES;
            for (index, Range { start, end }) in entries_in(body, group) {
                self.records.push((index, body_at + start..body_at + end));
            }
            self.next += header.frame_bytes();
            if header.is_last {
                let end = self.offset + self.next as u64;
                let gap = end.next_multiple_of(alignment) - end;
                self.next += usize::try_from(gap).unwrap_or_default();
            }
        }
        Ok(())
    }
}

/// The positions of the entries' records in the body of a frame, by index.
fn entries_in(body: &[u8], group: GroupId) -> Vec<(LogIndex, Range<usize>)> {
    let mut places = Vec::new();
    for record in frame::records(body).unwrap_or_default() {
        if record.kind != Kind::Entries || record.group != group {
            continue;
        }
        let Some((mut index, mut rest)) = split_first_index(record.bytes) else {
            continue;
        };
        while let Some(length) = record_bytes(rest) {
            let start = record.at + record.bytes.len() - rest.len();
            places.push((index, start..start + length));
            index = index.next();
            rest = rest.get(length..).unwrap_or_default();
        }
    }
    places
}

/// The length of the entry's record at the beginning of `bytes`.
fn record_bytes(bytes: &[u8]) -> Option<usize> {
    let header = bytes.first_chunk::<{ entry::HEADER_BYTES }>()?;
    let length = entry::HEADER_BYTES + Entry::payload_length(header).ok()?;
    (length <= bytes.len()).then_some(length)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use raft_conformance::entries_after;
    use raft_core::id::ChainLink;
    use raft_core::units::ByteSize;
    use tempfile::TempDir;

    use super::*;
    use crate::config::WalConfig;
    use crate::replay::{Replayed, replay};
    use crate::state::FIRST_GROUP;

    /// The log may change between any two calls. The result has the entries from before a truncation or
    /// those from after it, and never a mixture.
    #[test]
    fn a_truncation_while_entries_are_read_is_no_damage() {
        let directory = TempDir::new().unwrap();
        let config = WalConfig {
            segment: ByteSize(0),
            ..WalConfig::default()
        };
        let mut stores = crate::open_with(directory.path(), &config).unwrap();
        let old = entries_after(ChainLink::ORIGIN, 1, 6);
        for entry in &old {
            stores.log.append(std::slice::from_ref(entry)).unwrap();
            stores.log.sync().unwrap();
        }
        let log = directory.path().join("raft.wal");
        let state_of = |found: Replayed| found.state.of(FIRST_GROUP, GroupState::clone);
        let before = state_of(replay(&log).unwrap());
        stores.log.truncate_suffix(LogIndex::new(3)).unwrap();
        let new = entries_after(old[1].link(), 2, 4);
        stores.log.append(&new).unwrap();
        stores.log.sync().unwrap();
        let after = state_of(replay(&log).unwrap());
        for looks_before in 0..10 {
            let looks = Cell::new(0);
            let state = |with: &mut dyn FnMut(&GroupState)| {
                looks.set(looks.get() + 1);
                with(if looks.get() > looks_before {
                    &after
                } else {
                    &before
                });
            };
            let range = LogIndex::new(1)..LogIndex::new(7);
            let mut spans = SpanReader::new(FIRST_GROUP);
            let found = read_range(&log, &mut spans, state, range, usize::MAX).unwrap();
            assert_eq!(found[..2], old[..2]);
            assert!(
                found[2..] == old[2..] || found[2..] == new,
                "{looks_before}"
            );
        }
    }
}
