//! The crate's public functions, which open, rebuild and compact a data directory.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use raft_core::internal::stores::{content_of, remove_directory};
use raft_core::store::records::StableRecords;
use raft_core::store::{
    DirectoryLock, HostStore, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores, StoreError,
    Stores,
};
use raft_storage_common::{
    DatabaseFormat, Format, Layout, Paths, SalvagedDatabase, WATERMARK, exists, read_only_host,
    share_with_readers, stores,
};
use tempfile::TempDir;

use crate::config::RocksdbConfig;
use crate::database::{self, Database};
use crate::salvage::CorruptCopy;
use crate::transaction::stable_records;
use crate::verified::TORN;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Reads the write-ahead log, which takes about a second at its largest size of 128 MiB.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a
/// file in it has changed or is missing, [`StoreError::Io`].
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
    Rocksdb(config).open_stores(directory.as_ref())
}

/// Opens the store of a [`Host`](raft_core::host::Host) in `directory`; creates it if it is new.
/// All groups share one database, and a commit is one transaction with one fsync. See [Many
/// groups](crate#many-groups).
///
/// Adopts the directory of a lone node. From the host's first commit on, [`open`] rejects it.
///
/// ```no_run
/// let store = raft_store_rocksdb::open_host("data/node-1", &Default::default())?;
/// # drop(store);
/// # Ok::<(), raft_core::store::StoreError>(())
/// ```
///
/// # Errors
/// As [`open`]. [`StoreError::Moved`] or [`StoreError::Unfinished`] for a lone node's stores whose
/// data was moved away, or did not arrive completely.
pub fn open_host(
    directory: impl AsRef<Path>,
    config: &RocksdbConfig,
) -> Result<impl HostStore + 'static, StoreError> {
    Rocksdb(config).open_host(directory.as_ref())
}

/// As [`open_host`], and rebuilds a corrupt database instead of failing.
///
/// The database and all snapshots move to `damaged-N` in the directory. **Every** group gets an
/// empty log and a new incarnation, and is repaired from its other members; without them it stays
/// unavailable. RocksDB does not tell which groups a corrupt commit has changed. After a crash, the
/// next opening completes the rebuild.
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
    config: &RocksdbConfig,
) -> Result<impl HostStore + 'static, StoreError> {
    Rocksdb(config).open_host_or_rebuild(directory.as_ref())
}

/// Opens the stores in `directory` for reading. The node must be stopped, and cannot start until
/// the value is dropped. Several readers may open the stores at once.
///
/// RocksDB writes to a database whenever it opens one, and after a crash the torn end has to be cut
/// off first. So this function copies the database into a temporary directory and opens the copy,
/// which shows what a start would find. Table files never change, so they are linked instead of
/// copied if the file system can do that.
///
/// # Errors
/// [`StoreError::InUse`] if a node has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`], also if there is no database or no room for the
/// copy.
pub fn open_read_only(
    directory: impl AsRef<Path>,
    config: &RocksdbConfig,
) -> Result<ReadOnlyStores, StoreError> {
    let directory = directory.as_ref();
    Rocksdb::reject_other_store(directory)?;
    let lock = DirectoryLock::share(directory)?;
    let original = Paths::new::<Rocksdb<'_>>(directory);
    let (aside, copied) = copy(&original)?;
    let opened = Rocksdb(config).open(&copied, lock, Layout::Lone);
    let database = opened.map_err(|error| named(error, aside.path(), directory))?;
    let snapshots = ReadOnlySnapshots::open(&original.snapshots)?;
    Ok(ReadOnlyStores::of(stores(Arc::new(database), Arc::new(snapshots))?)?.keeping(aside))
}

/// As [`open_read_only`], for the directory of a stopped [`Host`](raft_core::host::Host).
///
/// # Errors
/// As [`open_read_only`], and [`StoreError::Misuse`] for the directory of a lone node.
pub fn open_host_read_only(
    directory: impl AsRef<Path>,
    config: &RocksdbConfig,
) -> Result<ReadOnlyHostStore, StoreError> {
    let directory = directory.as_ref();
    Rocksdb::reject_other_store(directory)?;
    let lock = share_with_readers(directory)?;
    let original = Paths::new::<Rocksdb<'_>>(directory);
    let (aside, copied) = copy(&original)?;
    let copy = aside.path().to_owned();
    let opened = Rocksdb(config).open(&copied, lock, Layout::Host);
    let host = opened.and_then(|database| read_only_host(database, &original.snapshots, aside));
    host.map_err(|error| named(error, &copy, directory))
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
    config: &RocksdbConfig,
) -> Result<ReadOnlyHostStore, StoreError> {
    let directory = directory.as_ref();
    open_host_read_only(directory, config)
        .or_else(|error| Rocksdb(config).salvage_host(directory, error))
}

raft_storage_common::rebuild_functions!(RocksdbConfig, Rocksdb);

/// Shrinks the database of a lone node or a host in `directory`, which must not be open. Purged
/// entries leave tombstones and parts of files, which RocksDB removes only when there are enough of
/// them. Returns whether the database became smaller.
///
/// # Errors
/// As [`open`].
pub fn compact(directory: impl AsRef<Path>, config: &RocksdbConfig) -> Result<bool, StoreError> {
    let directory = directory.as_ref();
    let main = Paths::new::<Rocksdb<'_>>(directory).main;
    // Measured while the database is closed, because RocksDB begins to merge and delete files when
    // it opens. The opening reports a directory that cannot be read, or creates one that is
    // missing.
    let before = stored_bytes(&main).unwrap_or(0);
    Rocksdb(config).open_database(directory)?.compact()?;
    let after = stored_bytes(&main).map_err(StoreError::io(main.to_string_lossy(), "measure"))?;
    Ok(after < before)
}

/// The size of all files of a database.
fn stored_bytes(main: &Path) -> io::Result<u64> {
    let sizes = fs::read_dir(main)?.map(|item| Ok(item?.metadata()?.len()));
    sizes.sum()
}

struct Rocksdb<'a>(&'a RocksdbConfig);

impl DatabaseFormat for Rocksdb<'_> {
    type Database = Database;

    fn open(
        &self,
        paths: &Paths,
        lock: DirectoryLock,
        layout: Layout,
    ) -> Result<Database, StoreError> {
        let watermark = |commits, lock: &DirectoryLock| paths.open_watermark(commits, lock);
        Database::open(&paths.main, self.0, layout, lock, watermark)
    }

    fn salvage_database(&self, paths: &Paths) -> Result<SalvagedDatabase, StoreError> {
        let (directory, copied) = copy(paths)?;
        CorruptCopy::open(directory, &copied.main, self.0)?.salvage()
    }
}

impl Format for Rocksdb<'_> {
    const NAME: &'static str = "raft.rocksdb";
    const NOUN: &'static str = "database";
    const COMPANIONS: &'static [&'static str] = &[WATERMARK, TORN];

    fn create(&self, path: &Path, stable: &StableRecords) -> Result<(), StoreError> {
        remove_directory(path)?;
        database::create(path, self.0, stable)
    }

    fn salvage(&self, paths: &Paths) -> Result<StableRecords, StoreError> {
        let (directory, copied) = copy(paths)?;
        CorruptCopy::open(directory, &copied.main, self.0)?.read(stable_records)
    }
}

/// Copies the files that an opening needs to a temporary directory, which no other user can read.
fn copy(from: &Paths) -> Result<(TempDir, Paths), StoreError> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("raft-looking-");
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    let aside = builder.tempdir();
    let aside = aside.map_err(StoreError::io("the temporary directory", "create"))?;
    let to = Paths::new::<Rocksdb<'_>>(aside.path());
    let place = from.place();
    let failed = || StoreError::io(&place, "copy");
    fs::create_dir(&to.main).map_err(failed())?;
    // A missing database is an error, and not an empty one.
    fs::read_dir(&from.main).map_err(failed())?;
    for name in content_of(&from.main)? {
        let path = from.main.join(&name);
        let target = to.main.join(name);
        let is_table = path.extension().is_some_and(|kind| kind == "sst");
        if !is_table || fs::hard_link(&path, &target).is_err() {
            fs::copy(&path, target).map_err(failed())?;
        }
    }
    if exists(&from.watermark)? {
        let place = from.watermark.display().to_string();
        fs::copy(&from.watermark, &to.watermark).map_err(StoreError::io(place, "copy"))?;
    }
    Ok((aside, to))
}

/// Makes an error about the copy name the original.
fn named(error: StoreError, copy: &Path, original: &Path) -> StoreError {
    let (copy, original) = (copy.display().to_string(), original.display().to_string());
    match error {
        StoreError::Damaged {
            place,
            what,
            detail,
        } => StoreError::Damaged {
            place: place.replace(&copy, &original),
            what,
            detail: detail.replace(&copy, &original),
        },
        other => other,
    }
}
