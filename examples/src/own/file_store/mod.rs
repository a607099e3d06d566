//! A log store and a stable store on one write-ahead log (WAL) file.
//!
//! No byte is ever changed in place. Every commit appends a frame, and obsolete data stays in the file
//! until the file is compacted.
//!
//! ```text
//! directory/
//!   lock         held by the process that has the directory open
//!   log          header, then one frame for each commit
//!   floor        the watermark: the number of commits, see raft_core::store::Watermark
//!   snapshots/   see raft_core::store::FileSnapshotStore
//! ```
//!
//! | crash | files found | what the next opening does |
//! |---|---|---|
//! | while the file is created or compacted | `log.tmp` | overwrites it when it is needed again |
//! | during a commit | a torn last frame | cuts it off: it was never acknowledged |
//! | between a commit and its watermark | one commit more than the watermark counts | keeps it |
//!
//! **Corruption.** Frames and records have CRCs, which opening verifies. A frame that is not intact is a torn
//! write only if no later frame follows and the watermark does not count it; otherwise it is corrupt. One gap
//! remains: after a power loss the watermark may be older than the log, and corruption of the very last frames is
//! then taken for a torn write.
//!
//! **Memory.** The file is read only when it is opened, and every entry stays in memory until a snapshot purges it.
//! For a log that is larger than memory, use `raft-store-wal`.

mod format;
mod log_file;

use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogIndex};
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, LogBounds, LogReader, LogStore, SnapshotStore as _,
    StableKey, StableStore, StoreError, Stores, WriteBuffer, create_directory, reject_other_store,
};
use raft_core::units::ByteSize;
use raft_service::backends::StoreProvider;
use serde::Deserialize;

use self::format::Commit;
use self::log_file::{Contents, LogFile};

/// The store `file`, with the settings of its section `[raft.file]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FileStore {
    /// A file up to this size is never compacted.
    compact_above: ByteSize,
}

impl Default for FileStore {
    fn default() -> Self {
        Self {
            compact_above: ByteSize(1 << 20),
        }
    }
}

impl StoreProvider for FileStore {
    fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        open_with(directory, self)
    }

    fn owns(&self, file_name: &str) -> bool {
        ["log", "log.tmp"].contains(&file_name)
    }
}

/// Opens the stores in `directory` with the default settings; creates them if it is new.
///
/// # Errors
/// [`StoreError::InUse`] if another process has it open, [`StoreError::Damaged`] if a file is corrupt or
/// missing, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory.as_ref(), &FileStore::default())
}

fn open_with(directory: &Path, settings: &FileStore) -> Result<Stores, StoreError> {
    reject_other_store(directory, "log")?;
    create_directory(directory)?;
    let lock = DirectoryLock::acquire(directory)?;
    let snapshots = FileSnapshotStore::open(directory.join("snapshots"))?.within(directory);
    let (file, contents) = LogFile::open(directory, lock, || Ok(!snapshots.list()?.is_empty()))?;

    let unsynced = WriteBuffer::new(contents.bounds);
    let shared = Arc::new(Shared {
        place: file.place.clone(),
        compact_above: settings.compact_above,
        file: Mutex::new(file),
        contents: Mutex::new(contents),
    });
    Ok(Stores {
        stable: Box::new(FileStable(Arc::clone(&shared))),
        log: Box::new(FileLog { shared, unsynced }),
        snapshots: Arc::new(snapshots),
    })
}

/// The state of both stores and all readers.
struct Shared {
    place: String,
    compact_above: ByteSize,
    file: Mutex<LogFile>,
    /// Has a lock of its own, so that no reader waits for an fsync. Locked after `file`.
    contents: Mutex<Contents>,
}

impl Shared {
    /// Makes a commit durable, and only then visible.
    fn commit(&self, commit: Commit) -> Result<(), StoreError> {
        let mut file = self.file.lock();
        let before = self.contents.lock().bounds;
        let after = match &commit {
            Commit::Log(bounds, _) => *bounds,
            Commit::Stable(_) => before,
        };
        file.append(&commit, after.last)?;
        self.contents.lock().apply(commit);
        if after.purged != before.purged {
            let live = self.contents.lock().clone();
            file.compact(live, self.compact_above.0)?;
        }
        Ok(())
    }

    fn link(&self, index: LogIndex) -> Result<ChainLink, StoreError> {
        Ok(self.contents.lock().entry(index, &self.place)?.link())
    }
}

/// Buffers calls until `sync`, which writes them as one frame.
struct FileLog {
    shared: Arc<Shared>,
    unsynced: WriteBuffer,
}

impl LogStore for FileLog {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.unsynced.bounds())
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.unsynced.append(entries, &self.shared.place)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.unsynced.truncate(from, |at| self.shared.link(at))
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.unsynced.purge(through, |at| self.shared.link(at))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if !self.unsynced.is_empty() {
            let entries = self.unsynced.entries().cloned().collect();
            let commit = Commit::Log(self.unsynced.bounds(), entries);
            self.shared.commit(commit)?;
            self.unsynced.committed();
        }
        Ok(())
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(FileReader(Arc::downgrade(&self.shared))))
    }
}

/// Does not keep the file open, so a forgotten reader blocks nothing.
struct FileReader(Weak<Shared>);

impl LogReader for FileReader {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let shared = self.0.upgrade().ok_or_else(|| StoreError::Misuse {
            place: "log reader".to_owned(),
            detail: "the store was closed".to_owned(),
        })?;
        let contents = shared.contents.lock();
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for index in range.start.get()..range.end.get() {
            let entry = contents.entry(LogIndex::new(index), &shared.place)?;
            bytes += entry.record_bytes();
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }
}

/// Each change writes a frame with all records.
struct FileStable(Arc<Shared>);

impl StableStore for FileStable {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.contents.lock().stable.get(key.name()).cloned())
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        let mut records = self.0.contents.lock().stable.clone();
        records.insert(key.name().to_owned(), value.to_vec());
        self.0.commit(Commit::Stable(records))
    }
}
