//! Keeps a partly received snapshot on disk, so that a broken connection or a restart does not
//! waste the transfer.
//!
//! The data file has the format of a finished snapshot, without the trailer. A second file
//! has *marks*, each with the size and checksum of the data so far. All numbers are little-endian.
//!
//! ```text
//!  0        4         4+n     8+n                   each 16 bytes
//!  | n      | meta    | check | mark | mark | ...
//!
//!  mark: | size (8) | crc32c of the data so far (4) | check (4) |
//! ```
//!
//! A mark is written after the data before it was handed to the kernel. The kernel may write either
//! file to the disk first, so neither is trusted after a restart: the data is read once, and kept
//! through the last mark that agrees with it. Both files are fsynced from time to time, so that a
//! power loss costs a bounded amount.

use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::files::{Files, parse_stem, remove, stem};
use super::format;
use super::marks::{Found, MARK_BYTES, encode_mark, marks_head};
use crate::codec;
use crate::id::LogId;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::StoreError;
use crate::store::support::directory::sync_directory;
use crate::store::support::paced_file::PacedFile;

/// A partly received snapshot.
#[derive(Debug)]
pub(super) struct Partial {
    pub(super) meta: SnapshotMeta,
    /// The size and checksum of the data so far.
    pub(super) kept: ContentDigest,
    /// The number of the sink that may write. Numbers are never used twice.
    pub(super) owner: u64,
    paths: Paths,
    data: BufWriter<PacedFile>,
    marks: File,
    /// The checksum of the file's head, which the trailer covers.
    head_check: u32,
    /// The size of the data at the last mark, in bytes.
    marked: u64,
    /// The size of the data at the last fsync, in bytes.
    synced: u64,
    /// Whether a write failed. The files may then lack data that was counted.
    has_failed: bool,
}

#[derive(Debug)]
struct Paths {
    data: PathBuf,
    marks: PathBuf,
}

const DATA: &str = ".part";
const MARKS: &str = ".marks";
const BUFFER_BYTES: usize = 256 << 10;
/// The number of bytes between two marks.
const MARK_EVERY_BYTES: u64 = 1 << 20;
/// The number of bytes between two fsyncs of the data and the marks.
const SYNC_EVERY_BYTES: u64 = 32 << 20;

impl Partial {
    /// Continues with the files that an earlier process has left of `meta`, or starts new ones.
    pub(super) fn open(files: &Files, meta: &SnapshotMeta, owner: u64) -> Result<Self, StoreError> {
        let paths = Paths::of(files, meta.id());
        let place = paths.data.display().to_string();
        let misuse = |error: codec::CodecError| StoreError::misuse(&place, &error);
        let (head, head_check) = format::head(&meta.header).map_err(misuse)?;
        let marks_head = marks_head(meta).map_err(misuse)?;

        let found = paths.found(&head, &marks_head);
        let found = found.map_err(StoreError::io(&place, "verify what has arrived"))?;
        for other in leftovers(files)? {
            if other != meta.id() || found.is_none() {
                Paths::of(files, other).remove()?;
            }
        }

        let kept = found.unwrap_or_default();
        let opened = paths.open_at(&head, &marks_head, kept);
        let (data, marks) = opened.map_err(StoreError::io(&place, "open"))?;
        sync_directory(&files.path)?;

        Ok(Self {
            meta: meta.clone(),
            kept: kept.kept,
            owner,
            paths,
            data: BufWriter::with_capacity(BUFFER_BYTES, PacedFile::new(data)),
            marks,
            head_check,
            marked: kept.kept.size,
            synced: kept.kept.size,
            has_failed: false,
        })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.has_failed {
            return Err(io::Error::other("an earlier write failed"));
        }
        let written = self.data.write_all(bytes).and_then(|()| {
            self.kept.add(bytes);
            if self.kept.size - self.marked >= MARK_EVERY_BYTES {
                self.mark(SYNC_EVERY_BYTES)
            } else {
                Ok(())
            }
        });
        self.has_failed = written.is_err();
        written
    }

    /// The stream was cut off: makes the data that has arrived durable.
    pub(super) fn pause(&mut self) {
        if !self.has_failed {
            // A failure loses nothing, because data that is not on the disk is received again.
            self.has_failed = self.mark(1).is_err();
        }
    }

    /// The data is complete: writes the trailer.
    pub(super) fn complete(&mut self) -> Result<PathBuf, StoreError> {
        let place = self.paths.data.display().to_string();
        if self.has_failed || !self.kept.is_all_of(&self.meta) {
            let detail = format!("{} is incomplete", self.meta);
            return Err(StoreError::misuse(place, &detail));
        }
        let trailer = format::trailer(self.head_check, self.kept.size, self.kept.checksum);
        self.data
            .write_all(&trailer)
            .and_then(|()| self.data.flush())
            .map_err(StoreError::io(place, "write"))?;
        Ok(self.paths.data.clone())
    }

    /// Removes the marks, once the data has become a finished snapshot.
    pub(super) fn remove_marks(&self) {
        // If this fails, the next open removes the file.
        let _ = fs::remove_file(&self.paths.marks);
    }

    /// Removes both files, because no later attempt will continue with them.
    pub(super) fn discard(self) {
        // If this fails, the next open removes the files.
        let _ = fs::remove_file(&self.paths.data);
        self.remove_marks();
    }

    pub(super) fn is_usable(&self) -> bool {
        !self.has_failed
    }

    /// Writes a mark. Fsyncs both files if at least `sync_every` bytes have arrived since the last
    /// fsync.
    fn mark(&mut self, sync_every: u64) -> io::Result<()> {
        self.data.flush()?;
        self.marks.write_all(&encode_mark(self.kept))?;
        self.marked = self.kept.size;
        if self.marked - self.synced >= sync_every {
            self.data.get_mut().sync_data()?;
            self.marks.sync_data()?;
            self.synced = self.marked;
        }
        Ok(())
    }
}

/// Keeps the newest partly received snapshot, unless a finished one is as new, and removes the
/// others.
pub(super) fn remove_all_but_newest(files: &Files) -> Result<(), StoreError> {
    let mut found = leftovers(files)?;
    found.sort_by_key(|id| (id.index, id.term));
    let newest = found.pop();
    for id in found {
        Paths::of(files, id).remove()?;
    }
    if let Some(id) = newest
        && files
            .newest_finished()?
            .is_some_and(|finished| finished.index >= id.index)
    {
        Paths::of(files, id).remove()?;
    }
    Ok(())
}

/// The partly received snapshots in the directory, by their names.
fn leftovers(files: &Files) -> Result<Vec<LogId>, StoreError> {
    let mut found = Vec::new();
    for name in files.names()? {
        let stem = name.strip_suffix(DATA).or(name.strip_suffix(MARKS));
        found.extend(stem.and_then(parse_stem));
    }
    found.sort();
    found.dedup();
    Ok(found)
}

impl Paths {
    fn of(files: &Files, id: LogId) -> Self {
        let named = |suffix| files.path.join(format!("{}{suffix}", stem(id)));
        Self {
            data: named(DATA),
            marks: named(MARKS),
        }
    }

    /// The data that agrees with its marks. `None` if a file is missing, or belongs to a different
    /// snapshot.
    fn found(&self, head: &[u8], marks_head: &[u8]) -> io::Result<Option<Found>> {
        let (Some(marks), Some(mut data)) = (existing(&self.marks)?, existing(&self.data)?) else {
            return Ok(None);
        };
        let mut marks = io::BufReader::new(marks);
        Found::read((&mut marks, marks_head), (&mut data, head))
    }

    /// Opens both files and truncates them after the verified data, to continue there.
    fn open_at(&self, head: &[u8], marks_head: &[u8], found: Found) -> io::Result<(File, File)> {
        let open = |path: &PathBuf, head: &[u8], rest: u64| {
            let mut options = File::options();
            let options = options.create(true).truncate(false).write(true);
            let mut file = options.open(path)?;
            if rest == 0 {
                file.set_len(0)?;
                file.write_all(head)?;
            } else {
                file.set_len(head.len() as u64 + rest)?;
                file.seek(SeekFrom::End(0))?;
            }
            Ok::<File, io::Error>(file)
        };
        let data = open(&self.data, head, found.kept.size)?;
        let marks = open(&self.marks, marks_head, found.marks * MARK_BYTES as u64)?;
        Ok((data, marks))
    }

    fn remove(&self) -> Result<(), StoreError> {
        for path in [&self.data, &self.marks] {
            if path.exists() {
                remove(path)?;
            }
        }
        Ok(())
    }
}

fn existing(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
