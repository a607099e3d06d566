//! Helpers for a store on a database: they decode the entries that it reads, and report anything
//! missing or altered as corruption.

use std::ops::Range;

use bytes::Bytes;

use crate::entry::{Entry, RecordError};
use crate::id::{ChainLink, LogIndex};
use crate::old_formats::record::current_size;
use crate::store::{LogBounds, StoreError};

/// The entry `index`, decoded from the record that the database has for it. The entry must exist.
///
/// # Errors
/// [`StoreError::Damaged`] if there is no record, if its checksums fail, or if it belongs to a
/// different entry. [`StoreError::Format`] for an intact record that this build does not know.
pub fn stored_entry(
    place: &str,
    index: LogIndex,
    record: Option<&[u8]>,
) -> Result<Entry, StoreError> {
    let Some(record) = record else {
        return Err(missing(place, index));
    };
    // Copy only the payload. Copying the record and slicing the payload out would cost a second
    // allocation.
    let entry = Entry::decode_with(record, Bytes::copy_from_slice);
    let entry = entry.map_err(|error| unreadable(place, index, &error))?;
    if entry.index() == index {
        return Ok(entry);
    }
    let detail = format!("found entry {} instead", entry.id());
    Err(StoreError::damaged(place, name(index), &detail))
}

/// Checks that the log lies where its bounds say. `entry` reads one entry.
///
/// # Errors
/// [`StoreError::Damaged`] if the first or the last entry is missing or is a different one, and the
/// errors of `entry`.
pub fn check_ends<E: From<StoreError>>(
    place: &str,
    what: &str,
    bounds: &LogBounds,
    entry: impl Fn(LogIndex) -> Result<Entry, E>,
) -> Result<(), E> {
    if bounds.is_empty() {
        return Ok(());
    }
    let first = entry(bounds.range().start)?;
    let last = entry(bounds.last.id.index)?;
    if first.follows(bounds.purged) && last.link() == bounds.last {
        return Ok(());
    }
    let detail = format!(
        "it begins with {} and ends with {}, expected after {} and through {}",
        first.link(),
        last.link(),
        bounds.purged,
        bounds.last
    );
    Err(StoreError::damaged(place, what, &detail).into())
}

/// Collects the entries that a [`crate::store::LogReader`] returns, record by record.
///
/// ```text
/// while stored.wants_more()? {
///     if !stored.take(the database's next record)? { break }
/// }
/// ```
#[derive(Debug)]
pub struct StoredRange<'a> {
    place: &'a str,
    bounds: LogBounds,
    next: LogIndex,
    end: LogIndex,
    bytes: usize,
    bytes_max: usize,
    found: Vec<Entry>,
}

impl<'a> StoredRange<'a> {
    /// Begins with no entry. `range` is the requested part of the log within `bounds`.
    ///
    /// # Errors
    /// [`StoreError::Purged`].
    pub fn new(
        place: &'a str,
        bounds: LogBounds,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Self, StoreError> {
        bounds.check_not_purged(range.start)?;
        Ok(Self {
            place,
            bounds,
            next: range.start,
            end: range.end,
            bytes: 0,
            bytes_max,
            found: Vec::new(),
        })
    }

    /// Whether a further entry is needed.
    ///
    /// # Errors
    /// [`StoreError::Misuse`] if it is after the end of the log.
    pub fn wants_more(&self) -> Result<bool, StoreError> {
        let wants = self.next < self.end;
        if wants && self.next > self.bounds.last.id.index {
            return Err(self.bounds.missing(self.next, self.place));
        }
        Ok(wants)
    }

    /// Takes the database's next record, with the index that it is stored under. Returns false, and
    /// leaves the record, if there is no room for it. The first record always has room.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if there is no record, if it is not the expected one, or if it does
    /// not follow the one before it.
    pub fn take(&mut self, stored: Option<(LogIndex, &[u8])>) -> Result<bool, StoreError> {
        let index = self.next;
        let record = stored.filter(|(at, _)| *at == index);
        let length = record.map_or(0, |(_, record)| current_size(record));
        self.bytes = self.bytes.saturating_add(length);
        if self.bytes > self.bytes_max && !self.found.is_empty() {
            return Ok(false);
        }
        let entry = stored_entry(self.place, index, record.map(|(_, record)| record))?;
        let previous = self.found.last().map(Entry::link);
        check_chain(self.place, previous, &entry)?;
        self.found.push(entry);
        self.next = index.next();
        Ok(true)
    }

    /// The collected entries.
    pub fn into_entries(self) -> Vec<Entry> {
        self.found
    }
}

fn check_chain(place: &str, previous: Option<ChainLink>, entry: &Entry) -> Result<(), StoreError> {
    match previous {
        Some(previous) if !entry.follows(previous) => {
            let detail = format!("it does not follow {previous}");
            Err(StoreError::damaged(place, name(entry.index()), &detail))
        }
        Some(_) | None => Ok(()),
    }
}

/// The error for a record that cannot be decoded. An intact record that this build does not know
/// has a newer format, and any other is corrupt. A newer format must not be reported as corruption,
/// because the node would then discard the data.
pub(crate) fn unreadable(place: &str, index: LogIndex, error: &RecordError) -> StoreError {
    match error {
        RecordError::Unknown { version, kind, .. } => StoreError::Format {
            place: format!("{place}, {}", name(index)),
            found: format!("{version} with kind {kind}"),
            known: "1 to 3 with kinds 0 (without a payload, or with a jump) to 3".to_owned(),
        },
        RecordError::Restoration { .. } => StoreError::Format {
            place: format!("{place}, {}", name(index)),
            found: "2 with an unknown part of a restore".to_owned(),
            known: "the parts begin, chunk, end, abort and jump".to_owned(),
        },
        _ => StoreError::damaged(place, name(index), error),
    }
}

fn missing(place: &str, index: LogIndex) -> StoreError {
    StoreError::damaged(place, name(index), &"the record is missing")
}

fn name(index: LogIndex) -> String {
    format!("entry {index}")
}
