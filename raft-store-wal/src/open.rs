//! Opens a directory. Creates missing stores, and refuses damaged ones and those in use.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::path::{Path, PathBuf};

use raft_core::internal::record_format;
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, Rebuild, SnapshotStore, StoreError, Stores, Watermark,
    create_directory, publish,
};

use crate::config::WalConfig;
use crate::groups::open_groups;
use crate::rebuild;
use crate::replay::replay;
use crate::segment;
use crate::state::FIRST_GROUP;
use crate::synced_file::sync_and_evict;
use crate::wal::Wal;
use crate::writer;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Reads and verifies the whole log.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory, &WalConfig::default())
}

/// As [`open`], with settings.
///
/// # Errors
/// As [`open`].
pub fn open_with(directory: impl AsRef<Path>, config: &WalConfig) -> Result<Stores, StoreError> {
    open_groups(directory, config)?.open(FIRST_GROUP)
}

/// Opens the log in `directory`, and creates it if the directory is new.
pub(crate) fn open_log(directory: &Path, config: &WalConfig) -> Result<Wal, StoreError> {
    create_directory(directory)?;
    let lock = DirectoryLock::acquire(directory)?;
    record_format(directory)?;
    let paths = Paths::new(directory);
    rebuild::finish(&Rebuild::new(directory, &lock, LOG, &[FLOOR]), &paths)?;
    if !exists(&paths.log)? {
        refuse_if_used(&paths)?;
        create(&paths, &StableRecords::new())?;
    }
    settle_newest_segment(&paths.log)?;
    let found = replay(&paths.log)?;
    let watermark = open_watermark(&paths.watermark, found.commits, &lock)?;
    Wal::open(paths.log, found, config, watermark, lock)
}

/// Makes sure that the replay reads only durable commits.
///
/// The last commit may be only in the system's cache, because its process was killed before the sync, or the sync has
/// failed. It cannot be written again to be sure: it may as well be acknowledged, and a torn write would destroy it.
fn settle_newest_segment(log: &Path) -> Result<(), StoreError> {
    let Some(newest) = segment::list(log)?.pop() else {
        return Ok(()); // The replay reports it.
    };
    let path = segment::path_of(log, newest);
    sync_and_evict(&path).map_err(StoreError::io(path.display().to_string(), "sync"))
}

/// The node's directory, which contains the directory `log`.
pub(crate) fn data_directory(log: &Path) -> &Path {
    log.parent().unwrap_or(log)
}

/// The name of the log's directory.
pub(crate) const LOG: &str = "raft.wal";
/// The name of the watermark's file.
pub(crate) const FLOOR: &str = "floor";

/// The files of the store.
pub(crate) struct Paths {
    pub(crate) log: PathBuf,
    aside: PathBuf,
    pub(crate) watermark: PathBuf,
    pub(crate) snapshots: PathBuf,
}

impl Paths {
    pub(crate) fn new(directory: &Path) -> Self {
        Self {
            log: directory.join(LOG),
            aside: directory.join("raft.wal.tmp"),
            watermark: directory.join(FLOOR),
            snapshots: directory.join("snapshots"),
        }
    }
}

/// Refuses to create a log where one was used before. An empty log would vote and acknowledge as if the
/// node had never promised anything.
fn refuse_if_used(paths: &Paths) -> Result<(), StoreError> {
    let trace = if exists(&paths.watermark)? {
        "its floor"
    } else if !FileSnapshotStore::open(&paths.snapshots)?
        .list()?
        .is_empty()
    {
        "a snapshot"
    } else if paths.have_other_groups()? {
        "another group"
    } else {
        return Ok(());
    };
    let place = paths.log.display().to_string();
    let detail = format!("the directory is missing, but {trace} is there");
    Err(StoreError::damaged(place, "the whole log", &detail))
}

/// Creates the log under a temporary name, so that a crash meanwhile leaves nothing that looks like a log.
pub(crate) fn create(paths: &Paths, stable: &StableRecords) -> Result<(), StoreError> {
    let place = paths.aside.display().to_string();
    let store = RandomState::new().hash_one(&place);
    writer::create(&paths.aside, store, stable)?;
    publish(&paths.aside, &paths.log)
}

/// Opens the watermark. It is created right after the log, so only a log without commits may lack it.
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
    let detail = format!("the file is missing, but the log has {commits} commits");
    StoreError::damaged(place, "the floor", &detail)
}

pub(crate) fn exists(path: &Path) -> Result<bool, StoreError> {
    let place = path.display().to_string();
    path.try_exists().map_err(StoreError::io(place, "look for"))
}
