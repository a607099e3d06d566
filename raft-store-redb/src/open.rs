//! The crate's public functions, which open, rebuild and compact a data directory.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::LogIndex;
use raft_core::internal::stores::{reject_any_other_store, unless_corrupt};
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, HostStore, LogReader, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores,
    StoreError, Stores, WatermarkRecord,
};
use raft_storage_common::{
    DatabaseFormat, Format, LONE_KEY, Layout, Paths, SalvagedDatabase, by_key, read_only_host,
    share_with_readers,
};
use redb::ReadableDatabase;
use redb::backends::FileBackend;

use crate::config::RedbConfig;
use crate::database::{self, Database};
use crate::error::{AccessError, guarded};
use crate::overlay::Overlay;
use crate::pages::Pages;
use crate::salvage::{salvage, salvage_stable};
use crate::tables;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Verifies the whole database, which takes about a second per GiB.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a
/// file in it has changed or is missing, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory, &RedbConfig::default())
}

/// As [`open`], with settings.
///
/// # Errors
/// As [`open`].
pub fn open_with(directory: impl AsRef<Path>, config: &RedbConfig) -> Result<Stores, StoreError> {
    Redb(config).open_stores(directory.as_ref())
}

/// Opens the store of a [`Host`](raft_core::host::Host) in `directory`; creates it if it is new.
/// All groups share one database, and a commit is one transaction with one fsync. See [Many
/// groups](crate#many-groups).
///
/// Adopts the directory of a lone node. From the host's first commit on, [`open`] rejects it.
///
/// ```no_run
/// let store = raft_store_redb::open_host("data/node-1", &Default::default())?;
/// # drop(store);
/// # Ok::<(), raft_core::store::StoreError>(())
/// ```
///
/// # Errors
/// As [`open`]. [`StoreError::Moved`] or [`StoreError::Unfinished`] for a lone node's stores whose
/// data was moved away, or did not arrive completely.
pub fn open_host(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<impl HostStore + 'static, StoreError> {
    Redb(config).open_host(directory.as_ref())
}

/// As [`open_host`], and rebuilds a corrupt database instead of failing.
///
/// Intact groups keep all their data. Each group that may have lost a vote or an entry gets an
/// empty log and a new incarnation, and is repaired from its other members; without them it stays
/// unavailable. The corrupt files move to `damaged-N` in the directory. The rebuild needs disk
/// space for a copy of the intact logs, and memory for the largest of them. After a crash, the next
/// opening completes it.
///
/// Corruption that a replica finds later, such as in its snapshot, affects only that replica: the
/// host [replaces](HostStore::may_repair) it.
///
/// # Errors
/// As [`open_host`], and [`StoreError::KeepsFailing`] if the directory was rebuilt three times. The
/// corrupt directory of a lone node is not adopted, and stays [`StoreError::Damaged`].
#[doc(alias = "repair")]
pub fn open_host_or_rebuild(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<impl HostStore + 'static, StoreError> {
    Redb(config).open_host_or_rebuild(directory.as_ref())
}

/// Opens the stores in `directory` for reading. The node must be stopped, and cannot start until
/// the value is dropped. Several readers may open the stores at once.
///
/// Verifies the whole database, and shows what the node would find when it starts.
///
/// # Errors
/// [`StoreError::InUse`] if a node has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`], also if there is no database.
pub fn open_read_only(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<ReadOnlyStores, StoreError> {
    Redb::reject_other_store(directory.as_ref())?;
    let lock = DirectoryLock::share(directory.as_ref())?;
    let paths = Paths::new::<Redb<'_>>(directory.as_ref());
    let place = paths.place();
    let (redb, commits, bounds) =
        database::open_checked(&place, overlay(&paths)?, config, Layout::Lone)?;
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

/// As [`open_read_only`], for the directory of a stopped [`Host`](raft_core::host::Host).
///
/// # Errors
/// As [`open_read_only`], and [`StoreError::Misuse`] for the directory of a lone node.
pub fn open_host_read_only(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<ReadOnlyHostStore, StoreError> {
    Redb::reject_other_store(directory.as_ref())?;
    let lock = share_with_readers(directory.as_ref())?;
    let paths = Paths::new::<Redb<'_>>(directory.as_ref());
    let database = Database::open_host_read_only(&paths, overlay(&paths)?, config, lock)?;
    read_only_host(database, &paths.snapshots, ())
}

/// As [`open_host_read_only`], but a corrupt database is not an error:
/// [`ReadOnlyHostStore::damage`] reports it. The groups that [`open_host_or_rebuild`] would keep
/// can be opened, and [`Remains::read_group`](raft_core::recover::Remains::read_group) reads what
/// is left of the others.
///
/// # Errors
/// As [`open_host_read_only`], except [`StoreError::Damaged`].
#[doc(hidden)]
pub fn salvage_host(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<ReadOnlyHostStore, StoreError> {
    let directory = directory.as_ref();
    open_host_read_only(directory, config)
        .or_else(|error| Redb(config).salvage_host(directory, error))
}

raft_storage_common::rebuild_functions!(RedbConfig, Redb);

/// Shrinks the database of a lone node or a host in `directory`, which must not be open. redb uses
/// the space of purged entries again, but does not give it back by itself. Returns whether the file
/// became smaller.
///
/// # Errors
/// As [`open`].
pub fn compact(directory: impl AsRef<Path>, config: &RedbConfig) -> Result<bool, StoreError> {
    Redb(config).open_database(directory.as_ref())?.compact()
}

struct Redb<'a>(&'a RedbConfig);

impl DatabaseFormat for Redb<'_> {
    type Database = Database;

    fn open(
        &self,
        paths: &Paths,
        lock: DirectoryLock,
        layout: Layout,
    ) -> Result<Database, StoreError> {
        if layout == Layout::Host && !Pages::open(&paths.main)?.was_closed() {
            // Verify without writing first. redb would mistake a corrupt last commit for a torn one
            // and overwrite it, and then every group would need a repair.
            let (_, commits, bounds) =
                database::open_checked(&paths.place(), overlay(paths)?, self.0, layout)?;
            let last = bounds.last;
            paths.check_watermark(WatermarkRecord { commits, last })?;
        }
        let backend = file_backend(&paths.main, File::options().read(true).write(true))?;
        let watermark = |commits, lock: &DirectoryLock| paths.open_watermark(commits, lock);
        let database = Database::open(paths.place(), backend, self.0, layout, lock, watermark)?;
        database.watch(&paths.main)?;
        Ok(database)
    }

    fn salvage_database(&self, paths: &Paths) -> Result<SalvagedDatabase, StoreError> {
        salvage(&paths.main)
    }
}

impl Format for Redb<'_> {
    const NAME: &'static str = "raft.redb";
    const NOUN: &'static str = "database";

    fn reject_other_store(directory: &Path) -> Result<(), StoreError> {
        reject_any_other_store(directory, Self::NAME)?;

        let main = directory.join(Self::NAME);
        if !main.is_dir() {
            return Ok(());
        }
        Err(StoreError::Misuse {
            place: main.display().to_string(),
            detail: "it is a folder, and redb keeps its log in a file: remove it. To give the log a disk of its own, put the data \
                     directory there, and link its other folders elsewhere"
                .to_owned(),
        })
    }

    fn create(&self, path: &Path, stable: &StableRecords) -> Result<(), StoreError> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(true);
        // Others may be able to enter a data directory that existed before.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let backend = file_backend(path, &options)?;
        database::create(&path.display().to_string(), backend, self.0, stable)
    }

    /// redb may panic on a page that it has not verified, so it reads only a file that is intact as
    /// a whole.
    fn salvage(&self, paths: &Paths) -> Result<StableRecords, StoreError> {
        let place = paths.place();
        let overlay = overlay(paths)?;
        let read = guarded(&place, "read", || {
            let database = database::open_verified(&place, overlay, self.0)?;
            tables::stable_records(&database.begin_read()?, &place)
        });
        unless_corrupt(read)?.map_or_else(|| salvage_stable(&paths.main), Ok)
    }
}

fn overlay(paths: &Paths) -> Result<Overlay, StoreError> {
    let overlay = File::open(&paths.main).and_then(Overlay::new);
    overlay.map_err(StoreError::io(paths.place(), "open"))
}

fn file_backend(path: &Path, options: &fs::OpenOptions) -> Result<FileBackend, StoreError> {
    let place = path.display().to_string();
    let file = options.open(path).map_err(StoreError::io(&place, "open"))?;
    FileBackend::new(file)
        .map_err(|error| AccessError::from(error).into_store_error(&place, "open"))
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
            tables::read_range(
                &self.redb.begin_read()?,
                &self.place,
                LONE_KEY,
                range,
                bytes_max,
            )
        })
    }
}
