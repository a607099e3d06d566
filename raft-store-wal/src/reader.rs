//! Reads a lone node's entries while another thread writes to the log.
//!
//! A reader takes no lock. It looks up the entry in a published copy of the index, verifies the
//! frames that it reads, and retries if the log was truncated meanwhile.

use std::fs::File;
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::entry::{self, Entry};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{StoreError, StoredRange};

use crate::format::frame::{self, HEADER_BYTES, Kind};
use crate::format::segment::{self, Head};
use crate::state::index::Span;
use crate::state::{GroupLog, split_first_index};

/// Reads frames from segments and keeps the last ones, because the next call usually continues
/// there.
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
    /// The position in `bytes` of the next frame. It is after their end if the last commit is
    /// followed by padding.
    next: usize,
    /// The positions in `bytes` of the entries' records, by index.
    records: Vec<(LogIndex, Range<usize>)>,
}

/// Frames that take more memory than this are not kept.
const KEPT_BYTES: usize = 256 << 10;

/// Reads entries of a log that may change meanwhile. `latest` returns its latest state.
pub(crate) fn read_changing(
    directory: &Path,
    spans: &mut SpanReader,
    latest: impl Fn() -> Arc<GroupLog>,
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, StoreError> {
    loop {
        let log = latest();
        let error = match read_range(directory, spans, &log, range.clone(), bytes_max) {
            Ok(entries) => return Ok(entries),
            Err(error) => error,
        };
        // If the entries were purged, replaced or written again meanwhile, their file may be gone.
        // That is not corruption.
        let now = latest();
        now.bounds.check_not_purged(range.start)?;
        if now.truncations == log.truncations {
            return Err(error);
        }
    }
}

/// Reads entries of `log`, as [`raft_core::store::LogReader::read`].
pub(crate) fn read_range(
    directory: &Path,
    spans: &mut SpanReader,
    log: &GroupLog,
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, StoreError> {
    let place = directory.display().to_string();
    let mut next = range.start;
    let mut read = StoredRange::new(&place, log.bounds, range, bytes_max)?;
    while read.wants_more()? {
        let Some((span, end)) = log.index.find(next) else {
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
            let head = self.fill(directory, span.segment, offset, missing)?;
            frames.verify(directory, self.group, head)?;
        }
        Ok(self.span.insert(frames))
    }

    /// Releases the memory if it is too large to be kept.
    pub(crate) fn release_large_buffer(&mut self) {
        let is_small = |frames: &Frames| frames.bytes.len() <= KEPT_BYTES;
        self.span = self.span.take().filter(is_small);
    }

    /// Reads a part of a segment. Returns the header that the segment had when its file was opened.
    fn fill(
        &mut self,
        directory: &Path,
        number: u64,
        offset: u64,
        bytes: &mut [u8],
    ) -> Result<Head, StoreError> {
        let path = segment::path_of(directory, number);
        let place = path.display().to_string();
        let mut segment = match self.file.take().filter(|open| open.head.number == number) {
            Some(open) => open,
            None => {
                let head = Head::at(directory, number)?;
                let corrupt =
                    || StoreError::damaged(&place, "the header", &"it fails its integrity check");
                OpenSegment {
                    head: head.ok_or_else(corrupt)?,
                    file: File::open(&path).map_err(StoreError::reading(&place))?,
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
            return Err(StoreError::damaged(place, frame, &"the file is truncated"));
        }
        read.map_err(StoreError::reading(&place))?;

        let head = segment.head;
        self.file = Some(segment);
        Ok(head)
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
    fn verify(&mut self, directory: &Path, group: GroupId, head: Head) -> Result<(), StoreError> {
        while let Some(rest) = self.bytes.get(self.next..).filter(|rest| !rest.is_empty()) {
            let at = self.next;
            // The open file may have become a later segment.
            let Some((header, body)) = head.frame(rest) else {
                let place = segment::path_of(directory, self.segment);
                let place = place.display().to_string();
                let frame = format!("the frame at byte {}", self.offset + at as u64);
                return Err(StoreError::damaged(
                    place,
                    frame,
                    &"it fails its integrity check",
                ));
            };
            let body_at = at + HEADER_BYTES;
            for (index, Range { start, end }) in entries_in(body, group) {
                // A record beyond the bounds of its frame must not hide the entry that was appended
                // there.
                while self.records.pop_if(|(last, _)| *last >= index).is_some() {}
                self.records.push((index, body_at + start..body_at + end));
            }
            self.next += header.frame_bytes();
            if header.is_last {
                let end = self.offset + self.next as u64;
                let gap = end.next_multiple_of(head.alignment) - end;
                self.next += usize::try_from(gap).unwrap_or_default();
            }
        }
        Ok(())
    }
}

/// The positions of the entries' records in the body of a frame, by index.
pub(crate) fn entries_in(body: &[u8], group: GroupId) -> Vec<(LogIndex, Range<usize>)> {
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
pub(crate) fn record_bytes(bytes: &[u8]) -> Option<usize> {
    let header = bytes.first_chunk::<{ entry::HEADER_BYTES }>()?;
    let length = entry::HEADER_BYTES + Entry::payload_length(header).ok()?;
    (length <= bytes.len()).then_some(length)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use raft_conformance::entries_after;
    use raft_core::id::ChainLink;
    use raft_core::store::Stores;
    use raft_core::units::ByteSize;
    use tempfile::TempDir;

    use super::*;
    use crate::config::WalConfig;
    use crate::state::FIRST_GROUP;
    use crate::state::replay::replay;

    fn with_a_segment_for_each_commit() -> (TempDir, Stores) {
        let directory = TempDir::new().unwrap();
        let config = WalConfig {
            segment: ByteSize(0),
            ..WalConfig::default()
        };
        let stores = crate::open_with(directory.path(), &config).unwrap();
        (directory, stores)
    }

    fn replayed(log: &Path) -> GroupLog {
        let state = replay(log).unwrap().state;
        state.of(FIRST_GROUP, |group| group.log.clone())
    }

    /// The log may change between any two calls. The result has the entries from before a
    /// truncation or those from after it, and never a mixture.
    #[test]
    fn a_truncation_while_entries_are_read_is_not_corruption() {
        let (directory, mut stores) = with_a_segment_for_each_commit();
        let old = entries_after(ChainLink::ORIGIN, 1, 6);
        for entry in &old {
            stores.log.append(std::slice::from_ref(entry)).unwrap();
            stores.log.sync().unwrap();
        }
        let log = directory.path().join("raft.wal");
        let before = Arc::new(replayed(&log));

        stores.log.truncate_suffix(LogIndex::new(3)).unwrap();
        let new = entries_after(old[1].link(), 2, 4);
        stores.log.append(&new).unwrap();
        stores.log.sync().unwrap();
        let after = Arc::new(replayed(&log));

        for looks_before in 0..10 {
            let looks = Cell::new(0);
            let state = || {
                looks.set(looks.get() + 1);
                Arc::clone(if looks.get() > looks_before {
                    &after
                } else {
                    &before
                })
            };
            let range = LogIndex::new(1)..LogIndex::new(7);
            let mut spans = SpanReader::new(FIRST_GROUP);
            let found = read_changing(&log, &mut spans, state, range, usize::MAX).unwrap();
            assert_eq!(found[..2], old[..2]);
            assert!(
                found[2..] == old[2..] || found[2..] == new,
                "{looks_before}"
            );
        }
    }

    #[test]
    fn a_reader_whose_files_were_given_back_reads_the_new_entries() {
        let (directory, mut stores) = with_a_segment_for_each_commit();
        let log = directory.path().join("raft.wal");
        let range = LogIndex::new(1)..LogIndex::new(4);
        let [old, new] = [1, 2].map(|term| {
            stores.log.truncate_suffix(range.start).unwrap();
            let entries = entries_after(ChainLink::ORIGIN, term, 3);
            stores.log.append(&entries).unwrap();
            stores.log.sync().unwrap();
            Arc::new(GroupLog {
                truncations: term,
                ..replayed(&log)
            })
        });
        let mut spans = SpanReader::new(FIRST_GROUP);
        let old = Cell::new(Some(old));
        let latest = || old.take().unwrap_or_else(|| Arc::clone(&new));
        let found = read_changing(&log, &mut spans, latest, range, usize::MAX).unwrap();
        assert_eq!(found, entries_after(ChainLink::ORIGIN, 2, 3));
    }

    #[test]
    fn frames_of_another_segment_in_an_open_file_are_not_read() {
        let directories = [1, 2].map(|term| {
            let directory = TempDir::new().unwrap();
            let mut log = crate::open(directory.path()).unwrap().log;
            log.append(&entries_after(ChainLink::ORIGIN, term, 3))
                .unwrap();
            log.sync().unwrap();
            directory
        });
        let [ours, other] = directories
            .each_ref()
            .map(|directory| directory.path().join("raft.wal"));
        let log = replayed(&ours);
        let mut spans = SpanReader::new(FIRST_GROUP);
        spans.fill(&ours, 1, 0, &mut [0]).unwrap();
        std::fs::copy(segment::path_of(&other, 1), segment::path_of(&ours, 1)).unwrap();
        let read = read_range(&ours, &mut spans, &log, log.bounds.range(), usize::MAX);
        assert!(read.unwrap_err().is_damage());
    }
}
