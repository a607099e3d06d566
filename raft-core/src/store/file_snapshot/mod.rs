//! Snapshots as files, one each, in a directory of their own.
//!
//! ```text
//! snapshots/
//!   lock                                        held while the store is open
//!   00000000000000004711-00000000000000000003.snap     finished: entry 4711 of term 3
//!   00000000000000009000-00000000000000000004.0.tmp    being written
//!   00000000000000009000-00000000000000000004.part     being received, or the part that was
//!   00000000000000009000-00000000000000000004.marks    what that part must be, to be verified
//! ```
//!
//! A snapshot is written to a temporary file, which is synced and renamed; then the directory is
//! synced. So a crash leaves one of these states:
//!
//! | crash | files found | their fate |
//! |---|---|---|
//! | while writing, or before the rename | a `.tmp` file, of any length | removed at the next open |
//! | after the rename, before the directory's sync | either name, with whole content | absent, or finished, and then durable from the next open on |
//! | while receiving | a `.part` of any length and its `.marks` | verified and continued when the same snapshot is received again; removed when another one is received, or a newer one is finished (see `partial`) |
//! | during a removal | the file or no file | removed by the next removal, or gone already |
//!
//! Names come from the index and the term, never from another node. Each file has a description
//! with a checksum, and a checksum over the data (see `format`), so corruption is noticed. This
//! store cannot notice that a whole file was removed; the node does, because its log begins after a
//! snapshot that is missing.

mod directory;
mod files;
mod format;
pub(crate) mod marks;
mod partial;
mod read_only;
mod reader;
mod receive;
mod sink;

use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::Arc;

use self::directory::Directory;
use self::files::{FINISHED, Files, check_name, finished_name, remove};
use self::reader::FileReader;
use self::receive::ReceivingSink;
use self::sink::FileSink;
use super::support::directory::{create_directory, free_bytes, sync_directory};
use super::support::folders::space::room_in;
use super::support::folders::space::stored_bytes;
use super::support::lock::DirectoryLock;
use super::support::reserve::refill_and_measure;
use super::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};
use crate::id::{LogId, LogIndex};
use crate::snapshot::{SnapshotHeader, SnapshotMeta};

pub use self::read_only::ReadOnlySnapshots;

/// A [`SnapshotStore`] on files. One value owns the directory; it is locked against others.
#[derive(Debug)]
pub struct FileSnapshotStore {
    directory: Arc<Directory>,
    /// The directory with all data of the node.
    data: PathBuf,
}

impl FileSnapshotStore {
    /// Opens the store in `directory`, which is created if it is missing. Removes what unfinished
    /// snapshots have left behind.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if the directory is open elsewhere, or [`StoreError::Io`].
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, StoreError> {
        let path = directory.into();
        create_directory(&path)?;
        let lock = DirectoryLock::acquire(&path)?;
        Self::tidied(Files::new(path, lock))
    }

    /// Opens the store after removing what unfinished snapshots have left behind.
    fn tidied(files: Files) -> Result<Self, StoreError> {
        files.remove_unfinished()?;
        partial::remove_all_but_newest(&files)?;
        // A killed process may have left a directory entry that is not durable yet. From now on the
        // node relies on the file, and may purge the log that it replaces.
        sync_directory(&files.path)?;
        Ok(Self::of(files))
    }

    fn of(files: Files) -> Self {
        let data = files.path.clone();
        let directory = Arc::new(Directory::new(files));
        Self { directory, data }
    }

    /// Sets the node's data directory, which also has the log, so that
    /// [`SnapshotStore::stored_bytes`] counts all data of the node. [`SnapshotStore::free_bytes`]
    /// then keeps 20 MiB of disk space in its subdirectory `reserve`, for a full disk.
    #[must_use]
    pub fn within(mut self, data: impl Into<PathBuf>) -> Self {
        self.data = data.into();
        self
    }

    /// The file of a finished snapshot.
    pub(super) fn file_of(&self, meta: &SnapshotMeta) -> PathBuf {
        self.directory.files.finished_path(meta.id())
    }

    /// The files of finished snapshots whose descriptions are corrupt.
    pub(super) fn corrupt_files(&self) -> Result<Vec<PathBuf>, StoreError> {
        let mut damaged = Vec::new();
        for name in self.directory.files.names()? {
            if name.ends_with(FINISHED) {
                match self.directory.files.describe(&name) {
                    Err(error) if error.is_damage() => {
                        damaged.push(self.directory.files.path.join(name));
                    }
                    described => drop(described?),
                }
            }
        }
        Ok(damaged)
    }
}

/// As [`FileSnapshotStore::open`], for a directory within one that the caller has locked. Holds no
/// file descriptor.
///
/// # Errors
/// [`StoreError::Io`].
pub fn open_inner_snapshots(path: PathBuf) -> Result<FileSnapshotStore, StoreError> {
    create_directory(&path)?;
    FileSnapshotStore::tidied(Files::new(path, DirectoryLock::inherited()))
}

impl SnapshotStore for FileSnapshotStore {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        let mut found = Vec::new();
        for described in self.directory.files.describe_all()? {
            match described {
                Ok(meta) => found.push(meta),
                Err(error) if error.is_damage() => {
                    tracing::warn!(%error, "skipped an unreadable snapshot");
                }
                Err(error) => return Err(error),
            }
        }
        found.sort_by_key(|meta| Reverse((meta.id().index, meta.id().term)));
        Ok(found)
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        let described = self.directory.files.describe_all()?.into_iter();
        let errors = described.filter_map(Result::err);
        Ok(errors.filter(StoreError::is_damage).collect())
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let sink = FileSink::create(Arc::clone(&self.directory), header)?;
        Ok(Box::new(sink))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let sink = ReceivingSink::begin(Arc::clone(&self.directory), meta)?;
        Ok(Box::new(sink))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let path = self.directory.files.path.join(finished_name(last));
        if !path.exists() {
            let detail = format!("there is no snapshot {last}");
            return Err(StoreError::misuse(self.directory.files.place(), &detail));
        }
        let (meta, file) = format::open(&path)?;
        check_name(&path, last, &meta)?;
        let reader = FileReader::new(path.display().to_string(), file, &meta)?;
        Ok((meta, Box::new(reader)))
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        let snapshots = &self.directory.files.path;
        if self.data == *snapshots {
            return free_bytes(snapshots);
        }
        // Measure only the snapshots' disk, because the result decides whether a snapshot fits. The
        // node watches its other disks separately.
        room_in(snapshots, &self.data, refill_and_measure(&self.data)?)
    }

    fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        stored_bytes(&self.data).map(Some)
    }

    fn remove_snapshot(&self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        remove(&self.file_of(meta))?;
        sync_directory(&self.directory.files.path)
    }

    fn data_directory(&self) -> Option<PathBuf> {
        Some(self.data.clone())
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        let mut listed = self.list()?;
        listed.retain(|meta| meta.id().index <= through);
        let superfluous = listed.get(keep.max(1)..).unwrap_or_default();
        for meta in superfluous {
            remove(&self.file_of(meta))?;
        }
        if superfluous.is_empty() {
            return Ok(());
        }
        sync_directory(&self.directory.files.path)
    }
}

#[cfg(test)]
mod tests;
