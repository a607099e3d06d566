//! Opens, rebuilds and compacts a data directory.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::LogIndex;
use raft_core::internal::{WriteSize, with_reserve};
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, LogReader, ReadOnlySnapshots, ReadOnlyStores, StoreError,
    Stores, WatermarkRecord,
};
use raft_storage_common::{Format, Paths, by_key, stores};
use redb::ReadableDatabase;
use redb::backends::FileBackend;

use crate::config::RedbConfig;
use crate::database::{self, Database};
use crate::error::{Failure, guarded};
use crate::overlay::Overlay;
use crate::tables;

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
    stores(Arc::new(database), Arc::new(snapshots))
}

/// Opens the stores in `directory` for reading. No node may have them open, or can open them before the
/// value is dropped. Several readers may open them at once.
///
/// Verifies the whole database, like every opening, and shows what a start would find.
///
/// # Errors
/// [`StoreError::InUse`] if a node has the directory open, [`StoreError::Damaged`] if a file in it has
/// changed or is missing, [`StoreError::Io`], also if there is no database.
pub fn open_read_only(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<ReadOnlyStores, StoreError> {
    let lock = DirectoryLock::share(directory.as_ref())?;
    let paths = Paths::new::<Redb<'_>>(directory.as_ref());
    let place = paths.place();
    let (redb, commits, bounds) = database::open_checked(&place, overlay(&paths)?, config)?;
    let last = bounds.last;
    paths.check_watermark(WatermarkRecord { commits, last })?;
    let records = guarded(&place, "read the stable records", || {
        tables::stable_records(&redb.begin_read()?, &place)
    })?;
    let snapshots = Arc::new(ReadOnlySnapshots::open(&paths.snapshots)?);
    let reader = Box::new(ReadOnlyLog {
        place,
        redb,
        _lock: lock,
    });
    Ok(ReadOnlyStores::new(
        bounds,
        reader,
        by_key(records),
        snapshots,
    ))
}

/// As [`open_with`], but rebuilds the stores if they are corrupt: see [`rebuild`].
///
/// # Errors
/// As [`rebuild`], and [`StoreError::InUse`].
pub fn open_or_rebuild(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    match open_with(directory, config) {
        Err(error) if error.is_damage() => rebuild(directory, config, &error.to_string()),
        opened => opened,
    }
}

/// Replaces the stores in `directory` by new ones, for `reason`, and opens them. Use this if the stores
/// were found corrupt, here or by their node, or if their disk was lost.
///
/// The old files are moved into `damaged-1` (then `-2`, `-3`), and none is deleted. The new stores are
/// empty, apart from intact snapshots, and record that every former incarnation of the node is over. A node
/// that is started on them abstains from elections, gets the lost data from the leader, and becomes a voter
/// again without an operator, provided that the others form a quorum without it. It never bootstraps a group:
/// an initial membership is ignored. So do not call this if no other node has the data.
///
/// Stop the node and drop every handle to it first, because a handle keeps the snapshots open.
///
/// After a crash at any moment the next opening completes the rebuild, whichever function it calls.
///
/// # Errors
/// [`StoreError::Moved`] or [`StoreError::Unfinished`] for stores whose data was moved away, or did not
/// arrive completely; [`StoreError::KeepsFailing`] for a directory that was rebuilt three times already;
/// [`StoreError::InUse`], [`StoreError::Io`].
#[doc(alias = "repair")]
pub fn rebuild(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
    reason: &str,
) -> Result<Stores, StoreError> {
    Redb(config).rebuild(directory.as_ref(), reason)?;
    open_with(directory, config)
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
    let (paths, lock) = Redb(config).prepare(directory)?;
    let snapshots = FileSnapshotStore::open(&paths.snapshots)?.within(directory);
    let backend = file_backend(&paths.main, File::options().read(true).write(true))?;
    let open_watermark = |commits, lock: &DirectoryLock| paths.open_watermark(commits, lock);
    let database = Database::open(paths.place(), backend, config, lock, open_watermark)?;
    database.watch(&paths.main)?;
    Ok((database, snapshots))
}

struct Redb<'a>(&'a RedbConfig);

impl Format for Redb<'_> {
    const NAME: &'static str = "raft.redb";
    const NOUN: &'static str = "database";

    fn create(&self, path: &Path, stable: &StableRecords) -> Result<(), StoreError> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(true);
        let backend = file_backend(path, &options)?;
        database::create(&path.display().to_string(), backend, self.0, stable)
    }

    /// Reads only the pages on the path to the stable records.
    fn salvage(&self, paths: &Paths) -> Result<StableRecords, StoreError> {
        let (place, overlay) = (paths.place(), overlay(paths)?);
        guarded(&place, "read", || {
            let database = database::builder(self.0).create_with_backend(overlay)?;
            tables::stable_records(&database.begin_read()?, &place)
        })
    }
}

fn overlay(paths: &Paths) -> Result<Overlay, StoreError> {
    let overlay = File::open(&paths.main).and_then(Overlay::new);
    overlay.map_err(StoreError::io(paths.place(), "open"))
}

fn file_backend(path: &Path, options: &fs::OpenOptions) -> Result<FileBackend, StoreError> {
    let place = path.display().to_string();
    let file = options.open(path).map_err(StoreError::io(&place, "open"))?;
    FileBackend::new(file).map_err(|error| Failure::from(error).into_store_error(&place, "open"))
}

/// The database as it was found. It is never written.
struct ReadOnlyLog {
    place: String,
    redb: redb::Database,
    _lock: DirectoryLock,
}

impl LogReader for ReadOnlyLog {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        guarded(&self.place, "read entries", || {
            tables::read_range(&self.redb.begin_read()?, &self.place, range, bytes_max)
        })
    }
}
