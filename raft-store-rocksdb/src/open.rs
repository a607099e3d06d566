//! Opens a directory. Creates missing stores, and refuses damaged ones and those in use.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::internal::{WriteSize, record_format, with_reserve};
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, Rebuild, SnapshotStore, StoreError, Stores, Watermark,
    create_directory, publish,
};

use crate::config::RocksdbConfig;
use crate::database::{self, Database};
use crate::log::RocksdbLog;
use crate::rebuild;
use crate::stable::RocksdbStable;
use crate::verified::TORN;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Reads the write-ahead log, which takes about a second at its largest size of 128 MiB.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory, &RocksdbConfig::default())
}

/// As [`open`], with settings.
///
/// # Errors
/// As [`open`].
pub fn open_with(
    directory: impl AsRef<Path>,
    config: &RocksdbConfig,
) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    let open = || open_directory(directory, config);
    let (database, snapshots) = with_reserve(directory, WriteSize::Small, open)?;
    let database = Arc::new(database);
    Ok(Stores {
        log: Box::new(RocksdbLog::new(Arc::clone(&database))?),
        stable: Box::new(RocksdbStable::new(database)?),
        snapshots: Arc::new(snapshots),
    })
}

/// Shrinks the database in `directory`, which must not be open. Purged entries leave marks and parts of
/// files, which RocksDB removes only when there are enough of them. Returns whether the database became
/// smaller.
///
/// # Errors
/// As [`open`].
pub fn compact(directory: impl AsRef<Path>, config: &RocksdbConfig) -> Result<bool, StoreError> {
    let (mut database, _) = open_directory(directory.as_ref(), config)?;
    database.compact()
}

fn open_directory(
    directory: &Path,
    config: &RocksdbConfig,
) -> Result<(Database, FileSnapshotStore), StoreError> {
    create_directory(directory)?;
    let lock = DirectoryLock::acquire(directory)?;
    record_format(directory)?;
    let paths = Paths::new(directory);
    let beginning = Rebuild::new(directory, &lock, DATABASE, &[FLOOR, TORN]);
    rebuild::finish(&beginning, &paths, config)?;
    let snapshots = FileSnapshotStore::open(&paths.snapshots)?.within(directory);
    if !exists(&paths.database)? {
        refuse_if_used(&paths, &snapshots)?;
        create(&paths, config, &StableRecords::new())?;
    }
    let open_watermark =
        |commits, lock: &DirectoryLock| open_watermark(&paths.watermark, commits, lock);
    let database = Database::open(&paths.database, config, lock, open_watermark)?;
    Ok((database, snapshots))
}

/// The name of the database.
pub(crate) const DATABASE: &str = "raft.rocksdb";
/// The name of the watermark's file.
pub(crate) const FLOOR: &str = "floor";

/// The files of the store.
pub(crate) struct Paths {
    pub(crate) database: PathBuf,
    aside: PathBuf,
    pub(crate) watermark: PathBuf,
    pub(crate) snapshots: PathBuf,
}

impl Paths {
    pub(crate) fn new(directory: &Path) -> Self {
        Self {
            database: directory.join(DATABASE),
            aside: directory.join("raft.rocksdb.tmp"),
            watermark: directory.join(FLOOR),
            snapshots: directory.join("snapshots"),
        }
    }
}

/// Refuses to create a database where one was used before. An empty log would vote and acknowledge as if
/// the node had never promised anything.
fn refuse_if_used(paths: &Paths, snapshots: &FileSnapshotStore) -> Result<(), StoreError> {
    let trace = if exists(&paths.watermark)? {
        "its floor"
    } else if !snapshots.list()?.is_empty() {
        "a snapshot"
    } else {
        return Ok(());
    };
    let place = paths.database.display().to_string();
    let detail = format!("the directory is missing, but {trace} is there");
    Err(StoreError::damaged(place, "the whole database", &detail))
}

/// Removes a directory with everything in it, if it exists.
pub(crate) fn remove_directory(path: &Path) -> Result<(), StoreError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        done => done.map_err(StoreError::io(path.display().to_string(), "remove")),
    }
}

/// Creates the database under a temporary name, because a crash meanwhile could leave files that never
/// open.
pub(crate) fn create(
    paths: &Paths,
    config: &RocksdbConfig,
    stable: &StableRecords,
) -> Result<(), StoreError> {
    remove_directory(&paths.aside)?;
    database::create(&paths.aside, config, stable)?;
    publish(&paths.aside, &paths.database)
}

/// Opens the watermark. It is created right after the database, so only a database without commits may lack
/// it.
pub(crate) fn open_watermark(
    path: &Path,
    commits: u64,
    lock: &DirectoryLock,
) -> Result<Watermark, StoreError> {
    if exists(path)? {
        return Watermark::open(path);
    }
    if commits == 0 {
        return Watermark::create(path, lock);
    }
    let place = path.display().to_string();
    let detail = format!("the file is missing, but the database has {commits} commits");
    Err(StoreError::damaged(place, "the floor", &detail))
}

pub(crate) fn exists(path: &Path) -> Result<bool, StoreError> {
    let place = path.display().to_string();
    path.try_exists().map_err(StoreError::io(place, "look for"))
}
