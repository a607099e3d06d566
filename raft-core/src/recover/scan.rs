//! Salvages the intact records from the files of a store that is too corrupt to open, by searching
//! them byte by byte.
//!
//! Entries, the bounds of the log and stable records each have a checksum of their own, and every
//! store keeps their bytes as they are. So the scan needs no frame, page or table to be intact, and
//! does not depend on the kind of store. It also finds records that were purged or replaced and not
//! overwritten yet.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::entry::{Entry, HEADER_BYTES};
use crate::hard_state::{HardState, Identity};
use crate::id::GroupId;
use crate::old_formats::record::SHORT_HEADER_BYTES;
use crate::store::error::is_unreadable;
use crate::store::salvage::Salvage;
use crate::store::support::paths::place;
use crate::store::support::records;
use crate::store::{LogBounds, StableRecord, StoreError};

/// The intact records of a store.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// In no order. Several may have the same index.
    pub(super) entries: Vec<Entry>,
    /// The latest purge point that was found, and the greatest last entry by term and index.
    pub(super) bounds: LogBounds,
    pub(super) identity: Option<Identity>,
    pub(super) hard_state: Option<HardState>,
}

/// The name of every store's database begins with this.
const DATABASE_PREFIX: &str = "raft.";
/// The size of the stored record of a log's bounds.
const BOUNDS_BYTES: usize = 44;
/// An upper bound on the size of a stored `Identity` or `HardState`.
const STABLE_BYTES_MAX: usize = 96;
const SECTOR_BYTES: usize = 4096;

impl Records {
    /// Scans the database in `directory`, one file at a time.
    pub(super) fn scan(directory: &Path) -> Result<Self, StoreError> {
        let mut found = Self::default();
        for_each_file(directory, |bytes| found.add(bytes))?;
        Ok(found)
    }

    fn add(&mut self, bytes: &[u8]) {
        search(bytes, |rest| self.take(rest));
    }

    /// Collects the record at the beginning of `bytes`, if there is an intact one. Returns the
    /// number of bytes to skip, or `None` to advance by one byte.
    fn take(&mut self, bytes: &[u8]) -> Option<usize> {
        if let Some((entry, length)) = entry_at(bytes) {
            self.entries.push(entry);
            return Some(length);
        }
        if let Some(LogBounds { purged, last }) = bounds_at(bytes) {
            if purged.id.index > self.bounds.purged.id.index {
                self.bounds.purged = purged;
            }
            if last.id > self.bounds.last.id {
                self.bounds.last = last;
            }
            return Some(BOUNDS_BYTES);
        }
        if let Some(identity) = stable_at::<Identity>(bytes) {
            let is_later = |known: &Identity| known.epoch > identity.epoch;
            self.identity = self.identity.filter(is_later).or(Some(identity));
        }
        if let Some(vote) = stable_at::<HardState>(bytes) {
            let is_later = |known: &HardState| (known.term, known.vote) > (vote.term, vote.vote);
            self.hard_state = self.hard_state.filter(is_later).or(Some(vote));
        }
        None
    }
}

/// Adds the intact records in `files` to `salvage`. The files belong to a corrupt store of one
/// group, in any format.
///
/// # Errors
/// [`StoreError::Io`].
pub fn scan_files(files: &[PathBuf], mut salvage: Salvage) -> Result<Salvage, StoreError> {
    let mut found = Records::default();
    for path in files {
        found.add(&read_what_is_left(path)?);
    }

    if let Some(identity) = found.identity {
        salvage.records.insert(Identity::KEY, identity.to_record()?);
    }
    if let Some(vote) = found.hard_state {
        salvage.records.insert(HardState::KEY, vote.to_record()?);
    }
    salvage.bounds = found.bounds;
    salvage.entries = found.entries;
    Ok(salvage)
}

/// Passes the content of each file of the database in `directory` to `see`, in the order of their
/// names.
pub(super) fn for_each_file(
    directory: &Path,
    mut see: impl FnMut(&[u8]),
) -> Result<(), StoreError> {
    let is_database = |name: &str| name.starts_with(DATABASE_PREFIX) && !name.ends_with(".tmp");
    for database in list(directory, is_database)? {
        let files = match database.is_dir() {
            true => list(&database, |name| !name.starts_with("spare"))?,
            false => vec![database],
        };
        for path in files.iter().filter(|path| path.is_file()) {
            see(&read_what_is_left(path)?);
        }
    }
    Ok(())
}

/// Reads a file. Sectors that the disk cannot read become zeros, and a file that it cannot open is
/// empty.
///
/// # Errors
/// [`StoreError::Io`].
pub fn read_what_is_left(path: &Path) -> Result<Vec<u8>, StoreError> {
    match File::open(path).and_then(read_around_bad_sectors) {
        Err(error) if is_unreadable(&error) => Ok(Vec::new()),
        read => read.map_err(StoreError::io(place(path), "read")),
    }
}

/// Calls `take` at each offset of `bytes`, with the bytes from there on. If `take` returns the
/// length of a record, the search continues after that record.
pub(super) fn search(mut bytes: &[u8], mut take: impl FnMut(&[u8]) -> Option<usize>) {
    while !bytes.is_empty() {
        // Skip long runs of zeros quickly. No record begins with more than 27 zeros, so stopping 32
        // bytes before the end of these 128 misses none.
        let is_blank = bytes.starts_with(&[0; 128]);
        let length = if is_blank { Some(96) } else { take(bytes) };
        bytes = bytes.get(length.unwrap_or(1)..).unwrap_or_default();
    }
}

/// The intact header of an entry at the beginning of `bytes`.
pub(super) fn header_at(bytes: &[u8]) -> Option<&[u8]> {
    let header = match bytes {
        [1, 0..=3, 0, 0, ..] => bytes.get(..SHORT_HEADER_BYTES)?,
        [2 | 3, 0..=3, ..] => bytes.get(..HEADER_BYTES)?,
        _ => return None,
    };
    let (checked, check) = header.split_last_chunk()?;
    (crc32c::crc32c(checked) == u32::from_le_bytes(*check)).then_some(header)
}

/// The entry at the beginning of `bytes`, and the length of its record.
pub(super) fn entry_at(bytes: &[u8]) -> Option<(Entry, usize)> {
    let header = header_at(bytes)?;
    let length = usize::try_from(u32::from_le_bytes(*header.get(4..)?.first_chunk()?)).ok()?;
    let record = bytes.get(..header.len().checked_add(length)?)?;
    let entry = Entry::decode(&Bytes::copy_from_slice(record)).ok()?;
    Some((entry, record.len()))
}

fn bounds_at(bytes: &[u8]) -> Option<LogBounds> {
    let sealed = bytes.get(..BOUNDS_BYTES)?;
    let number = |at: usize| Some(u64::from_le_bytes(*sealed.get(at..)?.first_chunk()?));
    // A cheap filter before decoding: the purged index must not exceed the last index, and likewise
    // their terms. Few other byte sequences pass it.
    let is_range =
        |from, to| Some(number(from)? <= number(to)? && (1..1 << 56).contains(&number(to)?));
    if !is_range(0, 20)? || !is_range(8, 28)? {
        return None;
    }
    records::decode_log("", GroupId::default(), sealed).ok()
}

fn stable_at<R: StableRecord>(bytes: &[u8]) -> Option<R> {
    if !matches!(bytes, [version, 1 | 2, 0, 0, ..] if *version == R::VERSION) {
        return None;
    }
    let is_sealed = |record: &&[u8]| {
        let parts = record.split_last_chunk();
        parts.is_some_and(|(value, check)| crc32c::crc32c(value) == u32::from_le_bytes(*check))
    };
    let mut records = (8..STABLE_BYTES_MAX).filter_map(|length| bytes.get(..length));
    R::from_record(records.find(is_sealed)?).ok()
}

/// Reads a whole file. Sectors that the disk cannot read become zeros.
fn read_around_bad_sectors(mut file: impl Read + Seek) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match file.read_to_end(&mut bytes) {
        Err(error) if is_unreadable(&error) => {}
        read => return read.map(|_| bytes),
    }
    let good = bytes.len() - bytes.len() % SECTOR_BYTES;
    let length = usize::try_from(file.seek(SeekFrom::End(0))?).map_err(io::Error::other)?;
    bytes.resize(length, 0);
    let sectors = bytes.chunks_mut(SECTOR_BYTES).enumerate();
    for (number, sector) in sectors.skip(good / SECTOR_BYTES) {
        file.seek(SeekFrom::Start((number * SECTOR_BYTES) as u64))?;
        match file.read_exact(sector) {
            Err(error) if is_unreadable(&error) => sector.fill(0),
            read => read?,
        }
    }
    Ok(bytes)
}

/// The paths in `directory` whose names are `wanted`, sorted.
pub(super) fn list(
    directory: &Path,
    wanted: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, StoreError> {
    let failed = || StoreError::io(place(directory), "list");
    let mut paths = Vec::new();
    for item in fs::read_dir(directory).map_err(failed())? {
        let item = item.map_err(failed())?;
        if wanted(&item.file_name().to_string_lossy()) {
            paths.push(item.path());
        }
    }
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;
    use crate::entry::Proposal;
    use crate::id::{ChainLink, Term};
    use crate::time::ClusterTime;

    fn record(previous: ChainLink, command: Vec<u8>) -> (Entry, Vec<u8>) {
        let command = Proposal::command(command);
        let entry = Entry::new(previous, Term::new(1), ClusterTime::ZERO, command);
        let mut record = Vec::new();
        entry.encode_into(&mut record);
        (entry, record)
    }

    #[test]
    fn records_are_found_at_any_position_but_not_within_a_command() {
        let (inner, inner_record) = record(ChainLink::ORIGIN, vec![1; 9]);
        let (outer, outer_record) = record(inner.link(), inner_record);
        let bounds = LogBounds {
            purged: ChainLink::ORIGIN,
            last: outer.link(),
        };
        let sealed = records::encode_log(GroupId::default(), bounds);
        for zeros in (0..300).map(|count| vec![0; count]) {
            let mut found = Records::default();
            let cut = &outer_record[..60];
            found.add(&[&zeros[..], &sealed, &zeros, &outer_record, cut].concat());
            assert_eq!(found.entries, std::slice::from_ref(&outer));
            assert_eq!(found.bounds, bounds);
        }
    }

    /// A file whose second sector cannot be read.
    struct BadSector(Cursor<Vec<u8>>);

    impl Read for BadSector {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            match self.0.position() {
                at @ 0..4096 => (&mut self.0).take(4096 - at).read(out),
                4096..8192 => Err(io::Error::from_raw_os_error(5)),
                _ => self.0.read(out),
            }
        }
    }

    impl Seek for BadSector {
        fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
            self.0.seek(to)
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_bad_sector_hides_nothing_but_itself() {
        let read = read_around_bad_sectors(BadSector(Cursor::new(vec![7; 9000]))).unwrap();
        assert!(read == [&[7; 4096][..], &[0; 4096], &[7; 808]].concat());
    }
}
