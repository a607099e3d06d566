//! Opens a data directory that holds one database, for a lone node or a host. These are the entry
//! points that the redb, RocksDB and key-value stores export.

use std::path::Path;
use std::sync::Arc;

use raft_core::internal::stores::{
    WriteSize, holds_data, lock_host_directory, record_format, unless_corrupt, with_reserve,
};
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, ReadOnlyHostStore, StoreError, Stores, create_directory,
};

use crate::database::{KeyedDatabase, Layout, Records};
use crate::directory::{
    Format, Paths, is_of_host, prepare_locked, reject_directory_per_group, share_with_readers,
};
use crate::engine::stores_in;
use crate::host::salvage::{CorruptHost, SalvagedDatabase};
use crate::host::{HostDatabase, rebuild};

/// A [`Format`] whose directory holds one [`KeyedDatabase`]. A store implements `open`, and either
/// `salvage_records` or `salvage_database`.
pub trait DatabaseFormat: Format {
    /// The open database.
    type Database: KeyedDatabase;

    /// Opens and verifies the files of a database that exists.
    ///
    /// # Errors
    /// [`StoreError::Damaged`], [`StoreError::Format`], [`StoreError::Io`].
    fn open(
        &self,
        paths: &Paths,
        lock: DirectoryLock,
        layout: Layout,
    ) -> Result<Self::Database, StoreError>;

    /// Reads the records that are still readable in a corrupt database, without changing it. By
    /// default there are none.
    ///
    /// # Errors
    /// [`StoreError`] if they are unreadable.
    fn salvage_records(&self, _paths: &Paths) -> Result<Records, StoreError> {
        Ok(Records::new())
    }

    /// As [`Self::salvage_records`], for a database that can also read its entries.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if nothing is readable, [`StoreError::Io`].
    fn salvage_database(&self, paths: &Paths) -> Result<SalvagedDatabase, StoreError> {
        self.salvage_records(paths).map(SalvagedDatabase::new)
    }

    /// Opens a host's corrupt directory for reading, after a normal open has failed with `error`.
    ///
    /// # Errors
    /// `error`, unless it is corruption; [`StoreError::InUse`], [`StoreError::Io`].
    fn salvage_host(
        &self,
        directory: &Path,
        error: StoreError,
    ) -> Result<ReadOnlyHostStore, StoreError> {
        if !error.is_damage() {
            return Err(error);
        }
        let lock = share_with_readers(directory)?;
        Ok(read_corrupt(self, directory)?.into_read_only(error, lock))
    }

    /// Opens the stores of a lone node, and creates them if the directory is new. On a full disk it
    /// uses the directory's reserved space.
    ///
    /// # Errors
    /// Those of [`Format::prepare`] and [`Self::open`].
    fn open_stores(&self, directory: &Path) -> Result<Stores, StoreError> {
        let open = || open_lone(self, directory);
        let (database, snapshots) = with_reserve(directory, WriteSize::Small, open)?;
        stores_in(Some(directory), Arc::new(database), Arc::new(snapshots))
    }

    /// Opens the database of a lone node or of a host, for work that does not change its data.
    ///
    /// # Errors
    /// As [`Self::open_stores`].
    fn open_database(&self, directory: &Path) -> Result<Self::Database, StoreError> {
        match is_of_host(directory)? {
            true => Ok(open_shared(self, directory)?.0),
            false => Ok(open_lone(self, directory)?.0),
        }
    }

    /// As [`Self::open_stores`], for a host.
    ///
    /// # Errors
    /// As [`Self::open_stores`], and those of a lone node's
    /// [`MigrationMarker`](raft_core::store::MigrationMarker).
    fn open_host(&self, directory: &Path) -> Result<HostDatabase<Self::Database>, StoreError> {
        with_reserve(directory, WriteSize::Small, || {
            let (database, paths) = open_shared(self, directory)?;
            create_directory(&paths.snapshots)?;
            HostDatabase::open(database, directory, paths.snapshots)
        })
    }

    /// As [`Self::open_host`], but rebuilds the directory of a host if it is corrupt.
    ///
    /// # Errors
    /// As [`Self::open_host`], and [`StoreError::KeepsFailing`].
    fn open_host_or_rebuild(
        &self,
        directory: &Path,
    ) -> Result<HostDatabase<Self::Database>, StoreError> {
        let open = || {
            let mut store = self.open_host(directory)?;
            store.may_repair = true;
            Ok::<_, StoreError>(store)
        };
        let reason = match open() {
            Err(error) if error.is_damage() && is_of_host(directory)? => error.to_string(),
            opened => return opened,
        };
        let lock = lock_host_directory(directory)?;
        let create = |new: &Path| self.open_host(new);
        rebuild::begin::<Self, _>(directory, &read_corrupt(self, directory)?, &reason, create)?;
        drop(lock);
        open()
    }
}

fn read_corrupt<F: DatabaseFormat>(
    format: &F,
    directory: &Path,
) -> Result<CorruptHost, StoreError> {
    let paths = Paths::new::<F>(directory);
    let salvaged = match holds_data(&paths.main)? {
        true => unless_corrupt(format.salvage_database(&paths))?,
        false => None,
    };
    let nothing = || SalvagedDatabase::new(Records::new());
    CorruptHost::new(&paths, salvaged.unwrap_or_else(nothing))
}

fn open_lone<F: DatabaseFormat>(
    format: &F,
    directory: &Path,
) -> Result<(F::Database, FileSnapshotStore), StoreError> {
    let (paths, lock) = format.prepare(directory)?;
    let snapshots = FileSnapshotStore::open(&paths.snapshots)?.within(directory);
    Ok((format.open(&paths, lock, Layout::Lone)?, snapshots))
}

fn open_shared<F: DatabaseFormat>(
    format: &F,
    directory: &Path,
) -> Result<(F::Database, Paths), StoreError> {
    reject_directory_per_group::<F>(directory)?;
    F::reject_other_store(directory)?;
    create_directory(directory)?;
    let lock = lock_host_directory(directory)?;
    if !is_of_host(directory)? {
        record_format(directory)?;
    }
    rebuild::finish::<F>(directory)?;
    let paths = prepare_locked(format, directory, &lock)?;
    Ok((format.open(&paths, lock, Layout::Host)?, paths))
}
