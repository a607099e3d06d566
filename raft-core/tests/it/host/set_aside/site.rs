//! One host with a directory for its copies, whose stores a test can corrupt and interrupt.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::{fs, io};

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::host::{Host, HostLimits, StateMachines};
use raft_core::id::{GroupId, LogIndex};
use raft_core::memory::{MemoryHostStores, Network};
use raft_core::store::{HostStore, StoreError, Stores};
use raft_test_support::{count_down, on_log_read, succeeds, wait_for_threads};
use tempfile::TempDir;
use tokio::runtime::Handle;

#[derive(Clone)]
pub(super) struct Site {
    pub(super) config: Config,
    pub(super) limits: HostLimits,
    pub(super) stores: MemoryHostStores,
    /// The index of an entry that cannot be read, or 0.
    pub(super) corrupt: Arc<AtomicU64>,
    /// The power fails at this moment. There is one before each change of the catalog, and one
    /// after it.
    pub(super) moments_left: Arc<AtomicUsize>,
    directory: Arc<TempDir>,
}

struct Opened<S> {
    store: S,
    site: Site,
}

impl Site {
    pub(super) fn new() -> Self {
        wait_for_threads();
        let mut config = Config::default();
        config.disk_reserve = 0;
        Self {
            config,
            limits: HostLimits::default(),
            stores: MemoryHostStores::new(),
            corrupt: Arc::default(),
            moments_left: Arc::new(usize::MAX.into()),
            directory: Arc::new(TempDir::new().unwrap()),
        }
    }

    pub(super) async fn start(&self, id: u64, machines: impl StateMachines) -> Host {
        self.stores.crash();
        self.moments_left.store(usize::MAX, SeqCst);
        let store = Opened {
            store: self.stores.open(),
            site: self.clone(),
        };
        let builder = Host::builder(id, store, Network::new().transport(id), machines)
            .config(self.config.clone())
            .limits(self.limits.clone())
            .runtime(Handle::current());
        succeeds(builder.start()).await
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("set-aside").join(name)
    }

    /// The names in the folder of the copies, sorted.
    pub(super) fn names(&self) -> Vec<String> {
        let items = fs::read_dir(self.path("")).into_iter().flatten();
        let mut names =
            Vec::from_iter(items.map(|it| it.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    fn pass_moment(&self) -> Result<(), StoreError> {
        match count_down(&self.moments_left) {
            true => Ok(()),
            false => Err(StoreError::io("the disk", "write")(io::Error::other(
                "the power failed",
            ))),
        }
    }
}

impl<S: HostStore> HostStore for Opened<S> {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.store.catalog()
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.site.pass_moment()?;
        self.store.put(group, record)?;
        self.site.pass_moment()
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        let corrupt = LogIndex::new(self.site.corrupt.load(SeqCst));
        Ok(on_log_read(
            self.store.open(group)?,
            move |reader, range, bytes_max| match range.contains(&corrupt) {
                true => Err(StoreError::damaged(
                    "log",
                    format!("entry {corrupt}"),
                    &"a bit has flipped",
                )),
                false => reader.read(range, bytes_max),
            },
        ))
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.store.erase(group)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.store.commit()
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.site.directory.path().to_owned())
    }

    fn may_block(&self) -> bool {
        false
    }
}
