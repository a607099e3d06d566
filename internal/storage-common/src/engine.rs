//! Builds a group's log store and stable store on a storage [`Engine`].
//!
//! Every store must buffer writes, keep them in order, and make the log and the vote durable with
//! one fsync. That logic is here. An engine only commits atomically, and reads.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_core::entry::{Entries, Entry, LogOutline};
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::internal::stores::{is_reserve_in_use, names_in, store_of};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    LogBounds, LogReader, LogStore, SnapshotStore, SpaceUse, StableKey, StableStore, StoreError,
    Stores, WriteBuffer, free_bytes,
};

/// The free space assumed while the disk reserve is in use. A quota may not show in the measured
/// free space, and then only the released part of the reserve is available.
const RELEASED_BYTES: u64 = 16 << 20;

/// All stable records of a group, and their encoded form. They are stored as one value, so that no
/// single record can get lost: a missing record was never set.
pub type StableUpdate = (StableRecords, Vec<u8>);

/// The durable log and stable records of one group.
#[expect(
    clippy::missing_errors_doc,
    reason = "the errors are those of `LogStore`"
)]
pub trait Engine: fmt::Debug + Send + Sync + Sized + 'static {
    /// The store's name in errors.
    fn place(&self) -> &str;

    /// The group whose data these are.
    fn group(&self) -> GroupId;

    /// The bounds of the log and the stable records.
    fn load(&self) -> Result<(LogBounds, StableRecords), StoreError>;

    /// Makes the changes of the log and of the stable records durable, atomically and with one
    /// fsync. At least one of them is given. `operation` names the commit in errors. After an
    /// error, every later commit fails.
    fn commit(
        &self,
        operation: &'static str,
        log: Option<&WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError>;

    /// As [`Self::commit`], but the changes need not be durable before the host's next commit.
    fn stage(
        &self,
        log: Option<WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError> {
        self.commit("fsync the log", log.as_ref(), stable)
    }

    /// Commits the changes that this group has staged, if there are any.
    fn settle(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// As [`LogReader::read`], from the latest commit.
    fn read(&self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError>;

    /// As [`LogStore::outline`].
    fn outline(&self) -> Result<LogOutline, StoreError> {
        Ok(LogOutline::default())
    }

    /// Returns the space of purged entries to the file system, because the disk is full.
    /// `free_bytes` is the space left on the disk, and the log has at most `entry_bytes`. Returns
    /// false if the disk has no room for that work. The default does nothing.
    fn reclaim(&self, _entry_bytes: u64, _free_bytes: u64) -> Result<bool, StoreError> {
        Ok(true)
    }

    /// As [`LogStore::reader`]. The default calls [`Self::read`], and holds nothing between two
    /// reads.
    fn reader(self: &Arc<Self>) -> Box<dyn LogReader> {
        Box::new(Reader(Arc::downgrade(self)))
    }
}

/// Builds a group's stores on `engine`.
///
/// # Errors
/// Those of [`Engine::load`].
pub fn stores<E: Engine>(
    engine: Arc<E>,
    snapshots: Arc<dyn SnapshotStore>,
) -> Result<Stores, StoreError> {
    stores_in(None, engine, snapshots)
}

/// As [`stores`], for an engine that needs room in `directory` to reclaim space.
pub(crate) fn stores_in<E: Engine>(
    directory: Option<&Path>,
    engine: Arc<E>,
    snapshots: Arc<dyn SnapshotStore>,
) -> Result<Stores, StoreError> {
    let (bounds, records) = engine.load()?;
    let pending = Mutex::default();
    let shared = Arc::new(SharedEngine { engine, pending });
    let log = EngineLog {
        shared: Arc::clone(&shared),
        unsynced: WriteBuffer::new(bounds),
        directory: directory.map(Path::to_owned),
        reclaimed_through: None,
    };
    Ok(Stores {
        log: Box::new(log),
        stable: Box::new(EngineStable { shared, records }),
        snapshots,
    })
}

/// The space that a compaction may use. It is only advice, so a failure to measure it stops
/// nothing.
pub(crate) fn usable_bytes(directory: &Path) -> u64 {
    // The database may be on a disk of its own.
    let names = names_in(directory).unwrap_or_default();
    let databases = names.iter().filter(|name| store_of(name).is_some());
    let measured = databases.filter_map(|name| free_bytes(&directory.join(name)).ok()?);
    let free = measured.min().unwrap_or(u64::MAX);

    match is_reserve_in_use(directory) {
        true => free.min(RELEASED_BYTES),
        false => free,
    }
}

/// Indexes the stable records by [`StableKey`], for [`raft_core::store::ReadOnlyStores`]. Drops
/// records that this build does not know.
pub fn by_key(mut records: StableRecords) -> BTreeMap<StableKey, Vec<u8>> {
    let keys = StableKey::ALL.into_iter();
    keys.filter_map(|key| Some((key, records.remove(key.name())?)))
        .collect()
}

/// Upgrades a log reader's reference to its store. The reference is weak, so that an idle reader
/// does not keep the store open.
///
/// # Errors
/// [`StoreError::Misuse`] if the store was closed.
pub fn upgrade<T>(store: &Weak<T>) -> Result<Arc<T>, StoreError> {
    store.upgrade().ok_or_else(|| StoreError::Misuse {
        place: "log reader".to_owned(),
        detail: "the store was closed".to_owned(),
    })
}

#[derive(Debug)]
struct SharedEngine<E> {
    engine: Arc<E>,
    /// New stable records, which the next commit makes durable.
    pending: Mutex<Option<StableUpdate>>,
}

impl<E: Engine> SharedEngine<E> {
    /// Commits the changes of the log and the pending stable records, if there are any.
    fn commit(&self, operation: &'static str, log: Option<&WriteBuffer>) -> Result<(), StoreError> {
        // Locked during the commit, so that older records never overtake newer ones.
        let mut pending = self.pending.lock();
        match (log, pending.take()) {
            (None, None) => self.engine.settle(),
            (log, stable) => self.engine.commit(operation, log, stable),
        }
    }

    /// As [`Self::commit`], for [`Engine::stage`].
    fn stage(&self, log: Option<WriteBuffer>) -> Result<(), StoreError> {
        let mut pending = self.pending.lock();
        match (log, pending.take()) {
            (None, None) => Ok(()),
            (log, stable) => self.engine.stage(log, stable),
        }
    }

    /// The link of an entry that is durable or staged.
    fn link(&self, index: LogIndex) -> Result<ChainLink, StoreError> {
        self.engine.settle()?;
        match self.engine.read(index..index.next(), 1)?.first() {
            Some(entry) => Ok(entry.link()),
            None => Err(self.engine.load()?.0.missing(index, self.engine.place())),
        }
    }
}

/// The [`LogStore`]. Buffers writes in memory until `sync`, which is one commit.
#[derive(Debug)]
struct EngineLog<E> {
    shared: Arc<SharedEngine<E>>,
    unsynced: WriteBuffer,
    directory: Option<PathBuf>,
    /// The last purged entry when space was last reclaimed.
    reclaimed_through: Option<LogIndex>,
}

impl<E: Engine> LogStore for EngineLog<E> {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.unsynced.bounds())
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.unsynced.append(entries, self.shared.engine.place())
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.unsynced
            .append_shared(entries, self.shared.engine.place())
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.unsynced
            .truncate(from, |index| self.shared.link(index))
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.unsynced
            .purge(through, |index| self.shared.link(index))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let changes = Some(&self.unsynced).filter(|changes| !changes.is_empty());
        self.shared.commit("fsync the log", changes)?;
        self.unsynced.committed();
        Ok(())
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        let empty = WriteBuffer::new(self.unsynced.bounds());
        let changes = Some(std::mem::replace(&mut self.unsynced, empty));
        self.shared
            .stage(changes.filter(|buffer| !buffer.is_empty()))
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<(), StoreError> {
        let purged = Some(self.unsynced.bounds().purged.id.index);
        if !space.is_disk_full || self.reclaimed_through == purged {
            return Ok(());
        }

        let free = self.directory.as_deref().map_or(u64::MAX, usable_bytes);
        if self.shared.engine.reclaim(space.entry_bytes, free)? {
            self.reclaimed_through = purged;
        }
        Ok(())
    }

    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        self.shared.engine.outline()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(self.shared.engine.reader())
    }
}

#[derive(Debug)]
struct EngineStable<E> {
    shared: Arc<SharedEngine<E>>,
    records: StableRecords,
}

impl<E: Engine> StableStore for EngineStable<E> {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.records.get(key.name()).cloned())
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.set_with_log(key, value)?;
        self.shared.commit("write a stable record", None)
    }

    fn set_with_log(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.records.insert(key.name().to_owned(), value.to_vec());
        let engine = &self.shared.engine;
        let encoded = records::encode_stable(engine.place(), engine.group(), &self.records)?;
        *self.shared.pending.lock() = Some((self.records.clone(), encoded));
        Ok(())
    }
}

struct Reader<E>(Weak<E>);

impl<E: Engine> LogReader for Reader<E> {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        upgrade(&self.0)?.read(range, bytes_max)
    }
}
