//! Presents the copy of a deleted replica as read-only stores, for bringing it back and for the
//! offline tools. It verifies every byte that it returns.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

use super::description::{CopyContents, DESCRIPTION_BYTES_MAX, Description};
use super::storage::{DESCRIPTION, LOG, SNAPSHOT, STATE, Source};
use crate::checkpoint::stub::store_error;
use crate::entry::{Entry, HEADER_BYTES};
use crate::id::{LogId, LogIndex};
use crate::snapshot::{ContentDigest, Digesting, SnapshotHeader, SnapshotMeta};
use crate::store::support::stored::unreadable;
use crate::store::{
    LogBounds, LogReader, ReadOnlyStores, SnapshotRead, SnapshotSink, SnapshotStore, StoreError,
};

/// Reads the entries in a copy. The file has no index, so only reads in ascending order are fast.
struct CopiedLog {
    source: Source,
    cursor: Option<LogCursor>,
}

struct LogCursor {
    place: String,
    data: Box<dyn Read + Send>,
    /// The lowest index that can still be read.
    next: LogIndex,
    /// An entry that was read but not returned yet, because it follows a missing one or did not fit
    /// into the batch.
    ahead: Option<Entry>,
}

struct CopiedSnapshot {
    source: Source,
    meta: Option<SnapshotMeta>,
}

/// Fails at the end of a part that does not have the expected digest.
struct Verified {
    place: String,
    data: Digesting<Box<dyn Read + Send>>,
    expected: ContentDigest,
}

pub(super) fn description(source: &Source) -> Result<Description, StoreError> {
    let place = source.place(DESCRIPTION);
    let mut stored = Vec::new();
    let mut data = source
        .open(DESCRIPTION)?
        .take(2 * DESCRIPTION_BYTES_MAX as u64);
    data.read_to_end(&mut stored)
        .map_err(StoreError::reading(&place))?;
    Description::decode(&place, &stored)
}

pub(super) fn stores(source: Source, contents: &CopyContents) -> ReadOnlyStores {
    let bounds = LogBounds {
        purged: contents.purged,
        last: contents.last,
    };
    let log = CopiedLog {
        source: source.clone(),
        cursor: None,
    };
    let snapshots = CopiedSnapshot {
        source,
        meta: contents.snapshot.clone(),
    };
    ReadOnlyStores::new(
        bounds,
        Box::new(log),
        contents.stable_records(),
        Arc::new(snapshots),
    )
}

/// Verifies the checksum of the copy's part `state`, which the read-only stores do not expose.
pub(super) fn verify_state(source: &Source, contents: &CopyContents) -> Result<(), StoreError> {
    let Some((_, digest)) = contents.state else {
        return Ok(());
    };
    let read = io::copy(&mut Verified::open(source, STATE, digest)?, &mut io::sink());
    read.map(drop)
        .map_err(|error| store_error(&STATE, "read", error))
}

impl LogReader for CopiedLog {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let mut cursor = match self
            .cursor
            .take()
            .filter(|cursor| cursor.next <= range.start)
        {
            Some(cursor) => cursor,
            None => LogCursor {
                place: self.source.place(LOG),
                data: self.source.open(LOG)?,
                next: range.start,
                ahead: None,
            },
        };
        cursor.next = range.start;

        let mut entries = Vec::new();
        let mut bytes = 0;
        while cursor.next < range.end {
            let entry = match cursor.take() {
                Ok(entry) => entry,
                Err(error) if entries.is_empty() => return Err(error),
                // The next read begins with this entry, and fails.
                Err(_) => return Ok(entries),
            };
            bytes += entry.record_bytes();
            if entry.index() > cursor.next || (bytes > bytes_max && !entries.is_empty()) {
                cursor.ahead = Some(entry);
                break;
            }
            cursor.next = cursor.next.next();
            entries.push(entry);
        }

        let cursor = self.cursor.insert(cursor);
        match entries.is_empty() {
            true => Err(cursor.corrupt(&"it was corrupt when the copy was made")),
            false => Ok(entries),
        }
    }
}

impl LogCursor {
    /// The first stored entry at `next` or after it.
    fn take(&mut self) -> Result<Entry, StoreError> {
        loop {
            let entry = match self.ahead.take() {
                Some(entry) => entry,
                None => self.read_record()?,
            };
            if entry.index() >= self.next {
                return Ok(entry);
            }
        }
    }

    fn read_record(&mut self) -> Result<Entry, StoreError> {
        let header = self.read_up_to(HEADER_BYTES)?;
        let header = header
            .first_chunk()
            .ok_or_else(|| self.corrupt(&"it is missing"))?;
        let length = Entry::payload_length(header).map_err(|error| self.corrupt(&error))?;
        let payload = self.read_up_to(length)?;
        Entry::from_parts(header, payload.into())
            .map_err(|error| unreadable(&self.place, self.next, &error))
    }

    fn read_up_to(&mut self, count: usize) -> Result<Vec<u8>, StoreError> {
        let mut bytes = Vec::new();
        let read = self
            .data
            .by_ref()
            .take(count as u64)
            .read_to_end(&mut bytes);
        read.map_err(|error| StoreError::reading(&self.place)(error))?;
        Ok(bytes)
    }

    fn corrupt(&self, detail: &impl ToString) -> StoreError {
        StoreError::damaged(&self.place, format!("entry {}", self.next), detail)
    }
}

impl CopiedSnapshot {
    fn misuse(&self, detail: &str) -> StoreError {
        StoreError::misuse(self.source.place(SNAPSHOT), detail)
    }
}

impl SnapshotStore for CopiedSnapshot {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        Ok(Vec::from_iter(self.meta.clone()))
    }

    fn create(&self, _: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Err(self.misuse("a copy cannot be changed"))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let meta = self.meta.clone().filter(|meta| meta.id() == last);
        let meta = meta.ok_or_else(|| self.misuse(&format!("there is no snapshot {last}")))?;
        let digest = ContentDigest {
            size: meta.size,
            checksum: meta.checksum,
        };
        Ok((
            meta,
            Box::new(Verified::open(&self.source, SNAPSHOT, digest)?),
        ))
    }

    fn retain(&self, _: usize, _: LogIndex) -> Result<(), StoreError> {
        Err(self.misuse("a copy cannot be changed"))
    }
}

impl Verified {
    fn open(source: &Source, part: &str, expected: ContentDigest) -> Result<Self, StoreError> {
        Ok(Self {
            place: source.place(part),
            data: Digesting::new(source.open(part)?),
            expected,
        })
    }
}

impl Read for Verified {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.data.read(into)?;
        let is_at_end =
            (count == 0 && !into.is_empty()) || self.data.digest.size >= self.expected.size;
        if is_at_end && self.data.digest != self.expected {
            let error = StoreError::damaged(&self.place, "its data", &"the checksum fails");
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(count)
    }
}

impl SnapshotRead for Verified {}
