//! The disk of a lone node or a host, which a test can watch, block and break.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use raft_core::id::GroupId;
use raft_core::memory::MemoryHostStores;
use raft_core::store::{HostStore, SnapshotStore, SpaceMeter, SpaceUse, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_redb::RedbConfig;
use raft_store_wal::WalConfig;

use crate::hooks::{Gate, before_log_write, with_free_bytes};
use crate::variant::{Backend, Variant};

/// The group of a [`Cluster`](crate::Cluster). The stores of a lone node hold this one.
pub const GROUP: GroupId = GroupId::new(0);

/// An empty disk with the store of the current variant. Clones share their state.
#[derive(Clone, Default)]
pub struct Disk {
    /// The data, if the variant keeps them in memory.
    pub stores: MemoryHostStores,
    /// A host's commits pass it. Close it only if the disk may block.
    pub gate: Gate,
    directory: Arc<OnceLock<PathBuf>>,
    state: Arc<Mutex<DiskState>>,
}

#[derive(Default)]
pub struct DiskState {
    /// Whether a host gives the disk a thread even if it is in memory.
    pub may_block: bool,
    /// Whether a host may delete a corrupt replica, so that its leader creates it again.
    pub may_repair: bool,
    /// The number of calls of `put` and `erase` that succeed before all of them fail.
    pub changes_left: Option<usize>,
    /// Groups for the next answer of `oldest_groups`.
    pub oldest: Vec<GroupId>,
    free_bytes: Option<Arc<AtomicU64>>,
    /// Set once a host has opened the disk.
    host_store: Option<Weak<Mutex<dyn HostStore>>>,
    snapshots: Option<Weak<dyn SnapshotStore>>,
    /// Whether the log writes of the real stores that are open now fail.
    is_broken: Arc<AtomicBool>,
}

/// Changes the stores of a replica whenever they are opened.
pub(crate) type StoresHook = Arc<dyn Fn(Stores) -> Stores + Send + Sync>;

struct Opened {
    store: Arc<Mutex<dyn HostStore>>,
    disk: Disk,
    hook: StoresHook,
}

impl Disk {
    pub fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock()
    }

    /// Opens the disk for a host.
    pub fn open(&self) -> impl HostStore + use<> {
        self.open_with(Arc::new(|stores| stores))
    }

    pub(crate) fn open_with(&self, hook: StoresHook) -> impl HostStore + use<> {
        let store: Arc<Mutex<dyn HostStore>> = match Variant::current().backend {
            Backend::Memory => Arc::new(Mutex::new(self.stores.open())),
            Backend::Wal => {
                let store = raft_store_wal::open_host(self.directory(), &small_segments());
                Arc::new(Mutex::new(store.unwrap()))
            }
            Backend::Redb => {
                let store = raft_store_redb::open_host(self.directory(), &RedbConfig::default());
                Arc::new(Mutex::new(store.unwrap()))
            }
        };
        self.state().host_store = Some(Arc::downgrade(&store));
        let disk = self.clone();
        Opened { store, disk, hook }
    }

    /// Opens the stores of [`GROUP`], whose replica must not run. Until a host has opened the disk, they are those of a lone
    /// node, which a host then adopts.
    pub fn open_replica(&self) -> Stores {
        let host_store = self.state().host_store.as_ref().map(Weak::upgrade);
        let opened = match (Variant::current().backend, host_store) {
            (Backend::Memory, _) => Ok(self.stores.group(GROUP).open()),
            (Backend::Wal, None) => raft_store_wal::open_with(self.directory(), &small_segments()),
            (Backend::Redb, None) => raft_store_redb::open(self.directory()),
            (_, Some(Some(of_running_host))) => of_running_host.lock().open(GROUP),
            (_, Some(None)) => self.open().open(GROUP),
        };
        self.watch(opened.unwrap())
    }

    /// The snapshots of [`GROUP`], whose replica may run.
    pub fn snapshots(&self) -> Arc<dyn SnapshotStore> {
        let open = self.state().snapshots.as_ref().and_then(Weak::upgrade);
        open.unwrap_or_else(|| self.open_replica().snapshots)
    }

    /// The contents of the files in a folder of a real store's directory.
    pub fn files_in(&self, folder: &str) -> Vec<Vec<u8>> {
        let files = std::fs::read_dir(self.directory().join(folder));
        let paths = files.into_iter().flatten().map(|file| file.unwrap().path());
        paths.map(|path| std::fs::read(path).unwrap()).collect()
    }

    /// Puts a file in the place of the folder for copies, so that its node is not healed.
    pub fn block_copies(&self) {
        std::fs::write(self.directory().join("replaced"), "").unwrap();
    }

    pub fn allow_copies(&self) {
        std::fs::remove_file(self.directory().join("replaced")).unwrap();
    }

    /// Makes the disk report this free space. The first call must precede the start of its node.
    pub fn set_free_bytes(&self, bytes: u64) {
        self.state()
            .free_bytes
            .get_or_insert_default()
            .store(bytes, Ordering::SeqCst);
    }

    /// Makes the log writes of [`GROUP`] fail until the next crash.
    pub fn fail_writes(&self) {
        self.stores.group(GROUP).fail_writes();
        self.state().is_broken.store(true, Ordering::SeqCst);
    }

    /// The logs that are open now accept no more writes. In memory, the writes since the last sync are lost too.
    pub fn crash(&self) {
        self.stores.crash();
        let is_broken = std::mem::take(&mut self.state().is_broken);
        is_broken.store(true, Ordering::SeqCst);
    }

    /// The directory of a real store. A node may outlive this value, so the runner of the test deletes it.
    pub fn directory(&self) -> &Path {
        self.directory
            .get_or_init(|| tempfile::tempdir().unwrap().keep())
    }

    /// Subjects stores to the free space and the failures of this disk.
    pub fn watch(&self, mut stores: Stores) -> Stores {
        if let Some(free) = &self.state().free_bytes {
            stores = with_free_bytes(stores, free);
        }
        self.state().snapshots = Some(Arc::downgrade(&stores.snapshots));
        if Variant::current().backend == Backend::Memory {
            return stores;
        }
        let is_broken = Arc::clone(&self.state().is_broken);
        before_log_write(stores, move |_| match is_broken.load(Ordering::SeqCst) {
            true => Err(failure("append")),
            false => Ok(()),
        })
    }

    fn change(&self) -> Result<(), StoreError> {
        if let Some(left) = &mut self.state().changes_left {
            *left = left.checked_sub(1).ok_or_else(|| failure("write"))?;
        }
        Ok(())
    }
}

fn failure(operation: &'static str) -> StoreError {
    StoreError::io("the store", operation)(io::Error::other("told to fail"))
}

/// The WAL fills each segment before it uses it.
fn small_segments() -> WalConfig {
    WalConfig {
        segment: ByteSize(64 << 10),
        ..WalConfig::default()
    }
}

impl Opened {
    fn store(&self) -> MutexGuard<'_, dyn HostStore> {
        self.store.lock()
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default would hide the real store's method"
)]
impl HostStore for Opened {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.store().catalog()
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.disk.change()?;
        self.store().put(group, record)
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        let stores = self.store().open(group)?;
        Ok((self.hook)(self.disk.watch(stores)))
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.disk.change()?;
        self.store().erase(group)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.disk.gate.pass();
        self.store().commit()
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        let mut oldest = self.store().oldest_groups(log_bytes_max);
        oldest.append(&mut self.disk.state().oldest);
        oldest
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<bool, StoreError> {
        self.store().reclaim(space)
    }

    fn may_repair(&self) -> bool {
        self.store().may_repair() || self.disk.state().may_repair
    }

    fn directory(&self) -> Option<PathBuf> {
        self.store().directory()
    }

    fn space_meter(&self) -> Option<SpaceMeter> {
        let free = self.disk.state().free_bytes.clone()?;
        Some(Box::new(move || Ok(free.load(Ordering::SeqCst))))
    }

    fn may_block(&self) -> bool {
        self.store().may_block() || self.disk.state().may_block
    }
}
