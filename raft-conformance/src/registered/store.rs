//! [`RegisteredStore`], which implements the suites' backend traits for a store that is registered
//! with `raft-backends`.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use raft_backends::{StoreName, StoreProvider};
use raft_core::store::{HostStore, StoreError, Stores};
use tempfile::TempDir;

use super::compiled;
use crate::cluster::Parts;
use crate::contract::{engine, opening};
use crate::store::host_store::{HostStoreBackend, among_others};
use crate::store::{Backend, DEFAULT_LOG_BYTES, DEFAULT_LOG_ENTRIES, directory};

/// The store that [`full_store_conformance!`](crate::full_store_conformance) tests, and how large
/// the tests are.
#[derive(Clone)]
#[must_use]
pub struct RegisteredStore {
    pub(super) name: StoreName,
    pub(super) provider: Arc<dyn StoreProvider>,
    open_lone: Option<Open<Stores>>,
    open_host: Option<Open<Box<dyn HostStore>>>,
    runs: usize,
    long_log_entries: usize,
    long_log_bytes: usize,
    survives_torn_sectors: bool,
}

type Open<S> = fn(&Path) -> Result<S, StoreError>;

impl RegisteredStore {
    /// The store of this name, with the settings that it was registered with.
    ///
    /// # Panics
    /// If this build lacks the store, or if the store is not durable.
    pub fn new(name: impl Into<StoreName>) -> Self {
        let name = name.into();
        let provider = compiled(name.provider());
        assert!(
            provider.is_durable(),
            "the store {name} is not durable, so the suites cannot open it again: implement `Backend` for it, and call \
             log_conformance!, stable_conformance! and snapshot_conformance!"
        );
        Self {
            name,
            provider,
            open_lone: None,
            open_host: None,
            runs: 40,
            long_log_entries: DEFAULT_LOG_ENTRIES,
            long_log_bytes: DEFAULT_LOG_BYTES,
            survives_torn_sectors: false,
        }
    }

    /// Opens the stores of a lone node with `lone`, and a host's store with `host`, instead of with
    /// the registered settings. Use it to choose small files and buffers, so that the tests fill
    /// and replace them.
    pub fn opened_by(mut self, lone: Open<Stores>, host: Open<Box<dyn HostStore>>) -> Self {
        self.open_lone = Some(lone);
        self.open_host = Some(host);
        self
    }

    /// Sets how many system calls fail, or how many power failures or kills occur, in each test.
    /// The default is 40, and the minimum is 16. `usize::MAX` tries every system call. There are at
    /// most 200 kills.
    pub fn runs(mut self, runs: usize) -> Self {
        self.runs = runs.max(16);
        self
    }

    /// Sets the number of entries in the test of a long log. The default is 110,000, which a node
    /// with default settings reaches. The minimum is ten. The test of an engine's large commit uses
    /// the same number, clamped to between 2,500 and 65,536.
    pub fn long_log_entries(mut self, entries: usize) -> Self {
        self.long_log_entries = entries.max(10);
        self
    }

    /// Sets the total size, in bytes, of the large entries in the test of a long log. The default
    /// is 320 MiB, which a node with default settings reaches.
    pub fn long_log_bytes(mut self, bytes: usize) -> Self {
        self.long_log_bytes = bytes;
        self
    }

    /// Enables the test of torn sectors. Call it if the store never writes to a 4 KiB sector that
    /// holds acknowledged data.
    pub fn survives_torn_sectors(mut self) -> Self {
        self.survives_torn_sectors = true;
        self
    }
}

/// Methods that only the macros call.
#[doc(hidden)]
impl RegisteredStore {
    /// If the property on this thread fails, its explanation first checks that this store can be opened again after a drop.
    pub fn under_test(self) -> Self {
        let store = self.clone();
        opening::set_probe(Box::new(move || {
            let (lone, host) = (directory(), directory());
            for _ in 0..2 {
                drop(store.open(lone.path())?);
                drop(store.open_host(host.path())?);
            }
            Ok(())
        }));
        self
    }

    pub fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        let opened = match self.open_lone {
            Some(open) => open(directory),
            None => self.provider.open(directory),
        };
        engine::look_in(directory);
        opened
    }

    pub fn open_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        let opened = match self.open_host {
            Some(open) => open(directory),
            None => self.provider.open_host(directory),
        };
        engine::look_in(directory);
        opened
    }

    pub fn open_among_others(&self, directory: &Path) -> Result<Stores, StoreError> {
        among_others(self.open_host(directory)?)
    }

    pub fn backend(self) -> impl Backend {
        InDirectory {
            store: self,
            directory: directory(),
        }
    }

    pub fn host_backend(self) -> impl HostStoreBackend {
        InDirectory {
            store: self,
            directory: directory(),
        }
    }

    pub fn parts(&self) -> Parts {
        Parts::in_memory()
            .stores(|| self.clone().backend())
            .host_stores(|| self.clone().host_backend())
    }

    pub fn run_count(&self) -> usize {
        self.runs
    }

    /// A node with default settings commits up to 65,536 entries at once.
    pub fn commit_entries(&self) -> usize {
        self.long_log_entries.clamp(2_500, 65_536)
    }

    pub fn kill_count(&self) -> u64 {
        self.runs.min(200) as u64
    }

    /// `module` is the path of the module with the calling test.
    #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
    pub fn tear_sectors(
        &self,
        module: &str,
        open: fn(&Self, &Path) -> Result<Stores, StoreError>,
    ) -> crate::transport::Verdict {
        use crate::contract::explained;
        use crate::store::disk::a_torn_sector_of_4_kib_leaves_what_was_acknowledged as property;
        use crate::transport::Verdict;

        if !self.survives_torn_sectors {
            return Verdict::Skipped(
                "call of `survives_torn_sectors`: the store needs a disk that writes sectors atomically",
            );
        }

        let name = "a_torn_sector_of_4_kib_leaves_what_was_acknowledged";
        let test = format!("{module}::{name}");
        explained(name, &mut || {
            property(&test, directory, &|path| open(self, path), self.runs);
        });
        Verdict::Held
    }
}

impl fmt::Debug for RegisteredStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegisteredStore")
            .field("name", &self.name)
            .field("runs", &self.runs)
            .field("survives_torn_sectors", &self.survives_torn_sectors)
            .finish_non_exhaustive()
    }
}

struct InDirectory {
    store: RegisteredStore,
    directory: TempDir,
}

impl Backend for InDirectory {
    fn open(&mut self) -> Stores {
        opening::expect(self.store.open(self.directory.path()))
    }

    fn long_log_entries(&self) -> usize {
        self.store.long_log_entries
    }

    fn long_log_bytes(&self) -> usize {
        self.store.long_log_bytes
    }
}

impl HostStoreBackend for InDirectory {
    fn open(&mut self) -> Box<dyn HostStore> {
        opening::expect(self.store.open_host(self.directory.path()))
    }

    fn long_log_entries(&self) -> usize {
        self.store.long_log_entries
    }

    fn long_log_bytes(&self) -> usize {
        self.store.long_log_bytes
    }
}
