//! Stores in which a test intercepts some calls. All other calls go to the stores that were given.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Condvar, Mutex};
use raft_core::entry::{Entries, Entry, LogOutline};
use raft_core::id::{ChainLink, LogId, LogIndex};
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    FileSnapshotStore, LogBounds, LogReader, LogStore, SnapshotRead, SnapshotSink, SnapshotStore,
    SpaceUse, StableKey, StableStore, StoreError, Stores,
};

/// Blocks threads while it is closed.
#[derive(Clone, Default)]
pub struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    pub fn close(&self) {
        *self.0.0.lock() = true;
    }

    pub fn open(&self) {
        *self.0.0.lock() = false;
        self.0.1.notify_all();
    }

    pub fn pass(&self) {
        let (is_closed, opened) = &*self.0;
        opened.wait_while(&mut is_closed.lock(), |is_closed| *is_closed);
    }
}

/// A call that changes a log.
#[derive(Clone, Copy)]
pub enum LogWrite<'a> {
    Append(&'a [Entry]),
    Truncate,
    Purge,
    /// Also the call that hands the writes to a host's commit.
    Sync,
}

/// Calls `hook` before each write to the log, which fails if the hook does. The hook may block, so a node gives
/// this log a thread.
pub fn before_log_write(
    stores: Stores,
    hook: impl Fn(LogWrite<'_>) -> Result<(), StoreError> + Send + 'static,
) -> Stores {
    let log = Box::new(Log {
        log: stores.log,
        write: Some(Box::new(hook)),
        read: None,
    });
    Stores { log, ..stores }
}

/// Lets `hook` answer each read of the log, with the help of the real reader.
pub fn on_log_read(
    stores: Stores,
    hook: impl Fn(&mut dyn LogReader, Range<LogIndex>, usize) -> ReadResult + Send + Sync + 'static,
) -> Stores {
    let log = Box::new(Log {
        log: stores.log,
        write: None,
        read: Some(Arc::new(hook)),
    });
    Stores { log, ..stores }
}

/// Lets `hook` begin each snapshot, with the help of the real store.
pub fn on_snapshot_create(
    stores: Stores,
    hook: impl Fn(&dyn SnapshotStore, &SnapshotHeader) -> CreateResult + Send + Sync + 'static,
) -> Stores {
    with_snapshots(stores, |snapshots| snapshots.create = Box::new(hook))
}

/// Lets `hook` open each snapshot, with the help of the real store.
pub fn on_snapshot_open(
    stores: Stores,
    hook: impl Fn(&dyn SnapshotStore, LogId) -> OpenResult + Send + Sync + 'static,
) -> Stores {
    with_snapshots(stores, |snapshots| snapshots.open = Box::new(hook))
}

/// A hook that keeps the snapshots as files in `directory`, where a test can corrupt them.
pub fn snapshots_in(directory: &Path) -> impl Fn(Stores) -> Stores + use<> {
    let directory = directory.to_owned();
    move |stores| Stores {
        snapshots: Arc::new(FileSnapshotStore::open(&directory).unwrap()),
        ..stores
    }
}

/// Puts the snapshots on a disk with this many free bytes.
pub fn with_free_bytes(stores: Stores, free: &Arc<AtomicU64>) -> Stores {
    with_snapshots(stores, |snapshots| snapshots.free = Some(Arc::clone(free)))
}

/// Stores that fail after this many writes to any of them.
pub fn failing_after(mut stores: Stores, writes: &Arc<AtomicUsize>) -> Stores {
    let (of_log, of_snapshots) = (Arc::clone(writes), Arc::clone(writes));
    stores.stable = Box::new(FailingStable(stores.stable, Arc::clone(writes)));
    let stores = before_log_write(stores, move |_| spend(&of_log));
    on_snapshot_create(stores, move |snapshots, header| {
        spend(&of_snapshots)?;
        snapshots.create(header)
    })
}

/// Subtracts one, unless the number is zero. Returns whether it has.
pub fn count_down(left: &AtomicUsize) -> bool {
    let one_less = |left: usize| left.checked_sub(1);
    left.fetch_update(Ordering::SeqCst, Ordering::SeqCst, one_less)
        .is_ok()
}

fn spend(writes: &AtomicUsize) -> Result<(), StoreError> {
    let failure = || StoreError::io("a disk", "write")(io::Error::other("power failed"));
    count_down(writes).then_some(()).ok_or_else(failure)
}

type ReadResult = Result<Vec<Entry>, StoreError>;
type CreateResult = Result<Box<dyn SnapshotSink>, StoreError>;
type OpenResult = Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError>;
type WriteHook = dyn Fn(LogWrite<'_>) -> Result<(), StoreError> + Send;
type ReadHook = dyn Fn(&mut dyn LogReader, Range<LogIndex>, usize) -> ReadResult + Send + Sync;
type CreateHook = dyn Fn(&dyn SnapshotStore, &SnapshotHeader) -> CreateResult + Send + Sync;
type OpenHook = dyn Fn(&dyn SnapshotStore, LogId) -> OpenResult + Send + Sync;

struct Log {
    log: Box<dyn LogStore>,
    write: Option<Box<WriteHook>>,
    read: Option<Arc<ReadHook>>,
}

impl Log {
    fn before(&self, write: LogWrite<'_>) -> Result<(), StoreError> {
        self.write.as_ref().map_or(Ok(()), |hook| hook(write))
    }
}

impl LogStore for Log {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        self.log.bounds()
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.before(LogWrite::Append(entries))?;
        self.log.append(entries)
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.before(LogWrite::Append(entries))?;
        self.log.append_shared(entries)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.before(LogWrite::Truncate)?;
        self.log.truncate_suffix(from)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.before(LogWrite::Purge)?;
        self.log.purge_prefix(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.before(LogWrite::Sync)?;
        self.log.sync()
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        self.before(LogWrite::Sync)?;
        self.log.stage()
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<(), StoreError> {
        self.log.reclaim(space)
    }

    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        self.log.outline()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        let reader = self.log.reader()?;
        Ok(match &self.read {
            Some(hook) => Box::new(Reader(reader, Arc::clone(hook))),
            None => reader,
        })
    }

    fn may_block(&self) -> bool {
        self.write.is_some() || self.log.may_block()
    }
}

struct Reader(Box<dyn LogReader>, Arc<ReadHook>);

impl LogReader for Reader {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> ReadResult {
        (self.1)(&mut *self.0, range, bytes_max)
    }
}

struct FailingStable(Box<dyn StableStore>, Arc<AtomicUsize>);

impl StableStore for FailingStable {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key)
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        spend(&self.1)?;
        self.0.set(key, value)
    }
}

struct Snapshots {
    snapshots: Arc<dyn SnapshotStore>,
    create: Box<CreateHook>,
    open: Box<OpenHook>,
    free: Option<Arc<AtomicU64>>,
}

fn with_snapshots(stores: Stores, change: impl FnOnce(&mut Snapshots)) -> Stores {
    let mut snapshots = Snapshots {
        snapshots: stores.snapshots,
        create: Box::new(SnapshotStore::create),
        open: Box::new(SnapshotStore::open),
        free: None,
    };
    change(&mut snapshots);
    Stores {
        snapshots: Arc::new(snapshots),
        ..stores
    }
}

impl SnapshotStore for Snapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.snapshots.list()
    }

    fn create(&self, header: &SnapshotHeader) -> CreateResult {
        (self.create)(&*self.snapshots, header)
    }

    fn open(&self, last: LogId) -> OpenResult {
        (self.open)(&*self.snapshots, last)
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        match &self.free {
            Some(free) => Ok(Some(free.load(Ordering::SeqCst))),
            None => self.snapshots.free_bytes(),
        }
    }

    fn data_directory(&self) -> Option<PathBuf> {
        self.snapshots.data_directory()
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.snapshots.retain(keep, through)
    }
}
