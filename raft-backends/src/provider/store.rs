//! [`StoreProvider`], the trait by which a program adds its own store. Two methods are required.
//! The others have defaults that are built on those two.

use std::path::Path;
use std::sync::Arc;

use raft_core::store::{
    DirectoryPerGroup, HostStore, ReadOnlyHostStore, ReadOnlyStores, StoreError, Stores,
    create_directory,
};

use super::files::{CATALOG, StoreFiles};
use super::{read_only, rebuild};

/// Opens one kind of store. [Register](crate::register_store) it, and `store = "NAME"` selects it.
/// The value holds the store's own settings, which are read from the section of that name. Its type
/// must be [`Clone`].
///
/// [`open`](Self::open) and [`owns`](Self::owns) are enough for lone nodes and hosts, with
/// self-repair, `inspect`, `recover` and `migrate`. Implement the other methods only to do better
/// than their defaults.
///
/// A store must keep all its data in the directory that it is given, and a copy of its files must
/// open elsewhere. Every call may block. Programs call these methods through a
/// [`StoreConfig`](crate::StoreConfig), which first checks that the directory does not belong to a
/// different store.
///
/// | task | default | to do better, implement |
/// |---|---|---|
/// | self-repair of a node | Moves the files that the store owns to `damaged-N`, and starts on an empty store that records the loss. | [`rebuild`](Self::rebuild) |
/// | self-repair of a host | Keeps the intact groups. If a database for all groups does not open, all are repaired from their other members. | [`open_or_rebuild_host`](Self::open_or_rebuild_host) |
/// | `inspect`, and the plan of `recover` | Opens a copy of the store's files, so the original never changes. | [`open_read_only`](Self::open_read_only), [`open_host_read_only`](Self::open_host_read_only) |
/// | `recover` of a store that does not open | Scans the files of a node or a group for entries that are stored uncompressed and in one piece. A database for all groups is not scanned. | |
/// | `migrate` | Copies and compares through the store's traits. | |
///
/// `raftctl` knows only the built-in stores, so `Service::run` gives your program those commands
/// too. If you have your own command line, add `raft_admin::Raftctl` to it as a subcommand, or
/// build a second program that registers the store and calls `raft_admin::Raftctl::main`.
pub trait StoreProvider: CloneProvider + Send + Sync + 'static {
    /// Opens the stores of a lone node, and creates them and the directory if there are none.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] for corrupt data, which starts a repair. Any other error stops the
    /// node.
    fn open(&self, directory: &Path) -> Result<Stores, StoreError>;

    /// Whether a file or folder at the top of a data directory belongs to the store. Include its
    /// temporary files. The names `lock`, `floor`, `snapshots` and `reserve` always belong to the
    /// store.
    ///
    /// A repair sets these files aside, and a migration leaves them behind. All others are the
    /// application's.
    fn owns(&self, file_name: &str) -> bool;

    /// Whether a node finds its data again after a restart. The default is `true`.
    fn is_durable(&self) -> bool {
        true
    }

    /// Opens or creates the store of a host. The default is a [`DirectoryPerGroup`], at one fsync
    /// for each group that writes.
    ///
    /// # Errors
    /// As [`Self::open`].
    fn open_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        let provider = self.clone_provider();
        // Without a catalog, `DirectoryPerGroup` would take the application's files for those of a
        // lone node.
        if !StoreFiles::of(&provider, directory).has_own_file()? {
            create_directory(&directory.join(CATALOG))?;
        }

        let store = DirectoryPerGroup::new(directory, move |group| provider.open(group))?;
        Ok(Box::new(store))
    }

    /// Moves the corrupt stores of a lone node to `damaged-N`, and opens empty ones that record the
    /// loss, with its `reason`. The default is safe against a crash at any point.
    ///
    /// # Errors
    /// As [`Self::open`], and [`StoreError::KeepsFailing`] after three rebuilds.
    fn rebuild(&self, directory: &Path, reason: &str) -> Result<Stores, StoreError> {
        let files = StoreFiles::of(&self.clone_provider(), directory);
        rebuild::lone_node(&files, reason, &|directory| self.open(directory))?;
        self.open(directory)
    }

    /// As [`Self::open_host`], but first rebuilds a corrupt store. The default keeps the groups
    /// that are intact, if the catalog can still be read.
    ///
    /// # Errors
    /// As [`Self::rebuild`].
    fn open_or_rebuild_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        let files = StoreFiles::of(&self.clone_provider(), directory);
        rebuild::host_if_corrupt(&files, &|directory| self.open_host(directory))?;
        self.open_host(directory)
    }

    /// Opens the stores of a stopped node without changing a byte. The default opens a copy of the
    /// store's files in the system's [temporary directory](std::env::temp_dir), which needs room
    /// for them.
    ///
    /// # Errors
    /// As [`Self::open`], and [`StoreError::InUse`] if the node is running.
    fn open_read_only(&self, directory: &Path) -> Result<ReadOnlyStores, StoreError> {
        let files = StoreFiles::of(&self.clone_provider(), directory);
        read_only::lone_node(&files, &|directory| self.open(directory))
    }

    /// As [`Self::open_read_only`], for a host. The default reports corruption by
    /// [`ReadOnlyHostStore::damage`].
    ///
    /// # Errors
    /// As [`Self::open_read_only`].
    fn open_host_read_only(&self, directory: &Path) -> Result<ReadOnlyHostStore, StoreError> {
        let files = StoreFiles::of(&self.clone_provider(), directory);
        read_only::host(&files, &|directory| self.open_host(directory))
    }

    /// As [`Self::open_host_read_only`], which is the default, but reads as much of a corrupt store
    /// as it can.
    ///
    /// # Errors
    /// As [`Self::open_read_only`].
    fn salvage_host(&self, directory: &Path) -> Result<ReadOnlyHostStore, StoreError> {
        self.open_host_read_only(directory)
    }
}

/// Lets the default methods keep the provider. With `Clone` as its supertrait, [`StoreProvider`]
/// could not be a trait object.
pub trait CloneProvider {
    /// A shared copy.
    fn clone_provider(&self) -> Arc<dyn StoreProvider>;
}

impl<P: StoreProvider + Clone> CloneProvider for P {
    fn clone_provider(&self) -> Arc<dyn StoreProvider> {
        Arc::new(self.clone())
    }
}

impl StoreFiles {
    pub(crate) fn of(provider: &Arc<dyn StoreProvider>, directory: &Path) -> Self {
        let provider = Arc::clone(provider);
        Self::new(directory, Arc::new(move |name| provider.owns(name)))
    }
}
