//! Opens a directory. Creates missing stores, and refuses damaged ones and those in use.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::internal::{WriteSize, record_format, with_reserve};
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, Rebuild, SnapshotStore, StoreError, Stores, Watermark,
    create_directory, publish,
};
use redb::backends::FileBackend;

use crate::config::RedbConfig;
use crate::database::{self, Database};
use crate::error::Failure;
use crate::log::RedbLog;
use crate::rebuild;
use crate::stable::RedbStable;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Verifies the whole database, which takes about a second per GiB.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory, &RedbConfig::default())
}

/// As [`open`], with settings.
///
/// # Errors
/// As [`open`].
pub fn open_with(directory: impl AsRef<Path>, config: &RedbConfig) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    let open = || open_directory(directory, config);
    let (database, snapshots) = with_reserve(directory, WriteSize::Small, open)?;
    let database = Arc::new(database);
    Ok(Stores {
        log: Box::new(RedbLog::new(Arc::clone(&database))?),
        stable: Box::new(RedbStable::new(database)?),
        snapshots: Arc::new(snapshots),
    })
}

/// Shrinks the database in `directory`, which must not be open. redb uses the space of purged entries
/// again, but does not give it back by itself. Returns whether the file became smaller.
///
/// # Errors
/// As [`open`].
pub fn compact(directory: impl AsRef<Path>, config: &RedbConfig) -> Result<bool, StoreError> {
    let (mut database, _) = open_directory(directory.as_ref(), config)?;
    database.compact()
}

fn open_directory(
    directory: &Path,
    config: &RedbConfig,
) -> Result<(Database, FileSnapshotStore), StoreError> {
    create_directory(directory)?;
    let lock = DirectoryLock::acquire(directory)?;
    record_format(directory)?;
    let paths = Paths::new(directory);
    let beginning = Rebuild::new(directory, &lock, DATABASE, &[FLOOR]);
    rebuild::finish(&beginning, &paths, config)?;
    let snapshots = FileSnapshotStore::open(&paths.snapshots)?.within(directory);
    if !exists(&paths.database)? {
        refuse_if_used(&paths, &snapshots)?;
        create(&paths, config, &StableRecords::new())?;
    }
    let place = paths.database.display().to_string();
    let backend = file_backend(&paths.database, File::options().read(true).write(true))?;
    let open_watermark =
        |commits, lock: &DirectoryLock| open_watermark(&paths.watermark, commits, lock);
    let database = Database::open(place, backend, config, lock, open_watermark)?;
    database.watch(&paths.database)?;
    Ok((database, snapshots))
}

/// The name of the database.
pub(crate) const DATABASE: &str = "raft.redb";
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
            aside: directory.join("raft.redb.tmp"),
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
    let detail = format!("the file is missing, but {trace} is there");
    Err(StoreError::damaged(place, "the whole database", &detail))
}

/// Creates the database under a temporary name, because a crash meanwhile could leave a file that never
/// opens.
pub(crate) fn create(
    paths: &Paths,
    config: &RedbConfig,
    stable: &StableRecords,
) -> Result<(), StoreError> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(true);
    let backend = file_backend(&paths.aside, &options)?;
    let place = paths.aside.display().to_string();
    database::create(&place, backend, config, stable)?;
    publish(&paths.aside, &paths.database)
}

/// Opens the watermark. It is created right after the database, so only a database without commits may lack
/// it.
fn open_watermark(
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
    Err(missing_watermark(path, commits))
}

pub(crate) fn missing_watermark(path: &Path, commits: u64) -> StoreError {
    let place = path.display().to_string();
    let detail = format!("the file is missing, but the database has {commits} commits");
    StoreError::damaged(place, "the floor", &detail)
}

fn file_backend(path: &Path, options: &fs::OpenOptions) -> Result<FileBackend, StoreError> {
    let place = path.display().to_string();
    let file = options.open(path).map_err(StoreError::io(&place, "open"))?;
    FileBackend::new(file).map_err(|error| Failure::from(error).into_store_error(&place, "open"))
}

pub(crate) fn exists(path: &Path) -> Result<bool, StoreError> {
    let place = path.display().to_string();
    path.try_exists().map_err(StoreError::io(place, "look for"))
}
