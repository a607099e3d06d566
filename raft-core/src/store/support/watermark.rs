//! Detects a store that has silently lost its latest commits. The *watermark* is a small file
//! beside the database that records how many it has made.
//!
//! A database that has lost its newest commit, or was replaced by an older copy, looks intact. But
//! Raft must know: a node must still have everything that it acknowledged, or know that it does
//! not. So the store counts its commits in the database, and writes the count to this file after
//! each one. A database with a lower count than this file is corrupt.
//!
//! ```text
//!  0                    4096                 8192
//!  | slot                | slot               |
//!
//!  slot: | "floor" (8) | version (4) | count (8) | index (8) | term (8) | check (4) | crc32c (4) |
//! ```
//!
//! All numbers are little-endian. Index, term and check are those of the log's last entry. The two
//! slots are written in turn, and the one with the greater count is valid. So a torn write corrupts
//! only the newest mark.
//!
//! The store does not sync this file for every commit. This has consequences:
//!
//! | what happened | the watermark |
//! |---|---|
//! | the process was killed, or closed the store | is that of the last commit: any loss is noticed |
//! | the power failed | is that of the last commit that the system wrote back by itself (Linux: usually at most half a minute old), or that a purge or an opening has synced: the loss of a later commit is not noticed |

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Buf;

use super::directory::publish;
use super::fsync_count::note_fsync;
use super::records::{put_link, take_link};
use super::reserve::{WriteSize, with_reserve};
use crate::id::ChainLink;
use crate::store::{DirectoryLock, StoreError};

/// The open file. One thread owns it; calls may block.
#[derive(Debug)]
pub struct Watermark {
    path: PathBuf,
    file: File,
    mark: WatermarkRecord,
    /// The position of the slot that holds `mark`.
    at: u64,
}

/// The content of the watermark: how far a store has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatermarkRecord {
    /// The number of durable commits since the store was created.
    pub commits: u64,
    /// The last entry of the log after them.
    pub last: ChainLink,
}

impl Watermark {
    /// Creates the file at `path` with a count of zero, durably. The caller holds the directory's
    /// lock.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn create(path: &Path, _lock: &DirectoryLock) -> Result<Self, StoreError> {
        let aside = path.with_extension("tmp");
        let mut bytes = slot(WatermarkRecord::default());
        bytes.resize(SLOT_BYTES, 0);
        bytes.extend_from_slice(&slot(WatermarkRecord::default()));
        bytes.resize(2 * SLOT_BYTES, 0);
        let place = aside.display().to_string();
        fs::write(&aside, bytes).map_err(StoreError::io(place, "write"))?;
        publish(&aside, path)?;
        Self::open(path)
    }

    /// Opens the file at `path`.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if neither slot is intact, [`StoreError::Format`] if an intact one
    /// has a different version.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let place = path.display().to_string();
        let mut file = File::options()
            .read(true)
            .write(true)
            .open(path)
            .map_err(StoreError::io(&place, "open"))?;
        let (mark, at) = newest_mark(&mut file, &place)?;
        Ok(Self {
            path: path.to_path_buf(),
            file,
            mark,
            at,
        })
    }

    /// The greatest mark in the file.
    pub fn mark(&self) -> WatermarkRecord {
        self.mark
    }

    /// Raises the watermark, not durably. Does nothing if `mark` is not higher.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn raise(&mut self, mark: WatermarkRecord) -> Result<(), StoreError> {
        if mark.commits <= self.mark.commits {
            return Ok(());
        }
        // Write the other slot, because that of the current mark may be the only intact one.
        let at = SLOT_BYTES as u64 - self.at;
        let write = || write_at(&self.file, at, &slot(mark));
        with_reserve(self.directory(), WriteSize::Small, write)
            .map_err(|error| StoreError::io(self.path.display().to_string(), "write")(error))?;
        (self.mark, self.at) = (mark, at);
        Ok(())
    }

    /// Makes the watermark durable.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn sync(&self) -> Result<(), StoreError> {
        let mut is_retry = false;
        let synced = with_reserve(self.directory(), WriteSize::Small, || {
            // A failed fsync may have dropped the dirty page, so write the mark again.
            if std::mem::replace(&mut is_retry, true) {
                write_at(&self.file, self.at, &slot(self.mark))?;
            }
            self.file.sync_data()
        });
        synced.map_err(StoreError::io(self.path.display().to_string(), "sync"))?;
        note_fsync();
        Ok(())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The node's directory.
    pub(crate) fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("."))
    }
}

impl WatermarkRecord {
    /// Reads the greatest mark of the file at `path`, without changing the file.
    ///
    /// # Errors
    /// As [`Watermark::open`].
    pub fn read(path: &Path) -> Result<Self, StoreError> {
        let place = path.display().to_string();
        let mut file = File::open(path).map_err(StoreError::io(&place, "open"))?;
        newest_mark(&mut file, &place).map(|(mark, _)| mark)
    }

    /// Compares the record `found` in the database at `place` with this mark.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if commits are missing.
    pub fn check(self, place: &str, found: Self) -> Result<(), StoreError> {
        if self.commits < found.commits || self == found {
            return Ok(());
        }
        let detail = format!(
            "commit {} was made durable, with the log through {}; found is commit {}, with the log through {}",
            self.commits, self.last, found.commits, found.last
        );
        Err(StoreError::damaged(place, "the latest commits", &detail))
    }
}

const MAGIC: [u8; 8] = *b"floor\0\0\0";
const VERSION: u32 = 1;
/// No device writes more than this at once, so a torn write cannot corrupt both slots.
const SLOT_BYTES: usize = 4096;
const MARK_BYTES: usize = MAGIC.len() + 4 + 8 + 8 + 8 + 4 + 4;

fn slot(mark: WatermarkRecord) -> Vec<u8> {
    let mut slot = Vec::with_capacity(MARK_BYTES);
    slot.extend_from_slice(&MAGIC);
    slot.extend_from_slice(&VERSION.to_le_bytes());
    slot.extend_from_slice(&mark.commits.to_le_bytes());
    put_link(&mut slot, mark.last);
    slot.extend_from_slice(&crc32c::crc32c(&slot).to_le_bytes());
    slot
}

#[cfg(unix)]
fn write_at(file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
    // Use a single system call without a seek, because every commit comes here.
    std::os::unix::fs::FileExt::write_all_at(file, bytes, at)
}

#[cfg(not(unix))]
fn write_at(mut file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
    file.seek(SeekFrom::Start(at))?;
    io::Write::write_all(&mut file, bytes)
}

/// The greater of the intact marks, and the position of its slot.
fn newest_mark(file: &mut File, place: &str) -> Result<(WatermarkRecord, u64), StoreError> {
    let mut newest: Option<(WatermarkRecord, u64)> = None;
    for at in [0, SLOT_BYTES as u64] {
        let found = read_slot(file, at).map_err(StoreError::reading(place))?;
        let mark = match found {
            Some(Ok(mark)) => mark,
            Some(Err(version)) => {
                return Err(StoreError::Format {
                    place: place.to_owned(),
                    found: version.to_string(),
                    known: VERSION.to_string(),
                });
            }
            None => continue,
        };
        if newest.is_none_or(|(other, _)| other.commits < mark.commits) {
            newest = Some((mark, at));
        }
    }
    let detail = "neither slot matches its checksum";
    newest.ok_or_else(|| StoreError::damaged(place, "the watermark", &detail))
}

/// The mark in the slot at `at`. `None` if the slot is not intact, and the version as an error if
/// it is unknown.
fn read_slot(file: &mut File, at: u64) -> io::Result<Option<Result<WatermarkRecord, u32>>> {
    let mut bytes = [0; MARK_BYTES];
    file.seek(SeekFrom::Start(at))?;
    match file.read_exact(&mut bytes) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        done => done?,
    }
    Ok(parse_slot(&bytes))
}

fn parse_slot(bytes: &[u8; MARK_BYTES]) -> Option<Result<WatermarkRecord, u32>> {
    let (checked, check) = bytes.split_last_chunk::<4>()?;
    if crc32c::crc32c(checked) != u32::from_le_bytes(*check) {
        return None;
    }
    let mut rest = checked.strip_prefix(&MAGIC)?;
    let version = rest.try_get_u32_le().ok()?;
    if version != VERSION {
        return Some(Err(version));
    }
    let (commits, last) = (rest.try_get_u64_le().ok()?, take_link(&mut rest)?);
    Some(Ok(WatermarkRecord { commits, last }))
}

const _: () = assert!(MARK_BYTES == 44, "the slot's size is part of the format");

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::memory::fixtures::link;

    fn mark(commits: u64) -> WatermarkRecord {
        let last = link(3, commits * 10, 7);
        WatermarkRecord { commits, last }
    }

    fn new_watermark() -> (TempDir, PathBuf, Watermark) {
        let directory = TempDir::new().unwrap();
        let lock = DirectoryLock::acquire(directory.path()).unwrap();
        let path = directory.path().join("floor");
        let watermark = Watermark::create(&path, &lock).unwrap();
        (directory, path, watermark)
    }

    #[test]
    fn the_watermark_is_found_again_and_never_falls() {
        let (_directory, path, mut watermark) = new_watermark();
        assert_eq!(watermark.mark(), WatermarkRecord::default());
        for commits in [1, 2, 3, 2] {
            watermark.raise(mark(commits)).unwrap();
        }
        watermark.sync().unwrap();
        assert_eq!(Watermark::open(&path).unwrap().mark(), mark(3));
        assert_eq!(WatermarkRecord::read(&path).unwrap(), mark(3));
    }

    #[test]
    fn a_torn_write_costs_only_the_newest_mark() {
        let (_directory, path, mut watermark) = new_watermark();
        watermark.raise(mark(3)).unwrap();
        watermark.raise(mark(4)).unwrap();
        let before = fs::read(&path).unwrap();
        watermark.raise(mark(5)).unwrap();
        let after = fs::read(&path).unwrap();
        for torn in 0..=MARK_BYTES {
            let mut bytes = before.clone();
            let written = SLOT_BYTES..SLOT_BYTES + torn;
            bytes[written.clone()].copy_from_slice(&after[written]);
            fs::write(&path, bytes).unwrap();
            let commits = Watermark::open(&path).unwrap().mark().commits;
            assert!(commits == 4 || torn == MARK_BYTES && commits == 5);
        }
    }

    #[test]
    fn the_only_intact_slot_is_not_written_to() {
        let (_directory, path, mut watermark) = new_watermark();
        watermark.raise(mark(1)).unwrap();
        let mut bytes = fs::read(&path).unwrap();
        bytes[..SLOT_BYTES].fill(0xa5);
        fs::write(&path, &bytes).unwrap();
        Watermark::open(&path).unwrap().raise(mark(3)).unwrap();
        assert_eq!(fs::read(&path).unwrap()[SLOT_BYTES..], bytes[SLOT_BYTES..]);
        assert_eq!(WatermarkRecord::read(&path).unwrap(), mark(3));
    }

    #[test]
    fn two_spoilt_slots_are_corruption_and_not_a_watermark_of_zero() {
        let (_directory, path, mut watermark) = new_watermark();
        watermark.raise(mark(1)).unwrap();
        let intact = fs::read(&path).unwrap();
        for at in 0..MARK_BYTES {
            let mut bytes = intact.clone();
            bytes[at] ^= 1;
            bytes[SLOT_BYTES + at] ^= 0x80;
            fs::write(&path, bytes).unwrap();
            assert!(Watermark::open(&path).unwrap_err().is_damage());
        }
        for length in [0, 10, MARK_BYTES - 1] {
            fs::write(&path, &intact[..length]).unwrap();
            assert!(Watermark::open(&path).unwrap_err().is_damage());
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let (_directory, path, mut watermark) = new_watermark();
        watermark.raise(mark(3)).unwrap();
        let bytes = fs::read(path).unwrap();
        assert_eq!(bytes.len(), 8192);
        let fields = [
            &b"floor\0\0\0\x01\0\0\0"[..],
            &3_u64.to_le_bytes(),
            &30_u64.to_le_bytes(),
            &3_u64.to_le_bytes(),
            &7_u32.to_le_bytes(),
        ];
        let slot = fields.concat();
        assert_eq!(bytes[4096..4136], slot);
        assert_eq!(bytes[4136..4140], crc32c::crc32c(&slot).to_le_bytes());
    }
}
