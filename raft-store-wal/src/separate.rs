//! Splits a log that several lone nodes have shared, if no single host can adopt it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::migrate::{MigrateError, MigrationPaths, MigrationReport, migrate};
use raft_core::store::{
    LogBounds, LogReader, LogStore, ReadOnlySnapshots, ReadOnlyStores, StableKey, StableStore,
    StoreError, Stores,
};
use raft_storage_common::{Paths, by_key};

use crate::directory::{Segments, snapshots_of};
use crate::host::adopt::keys_by_group;
use crate::open::open;
use crate::read_only::open_group_read_only;
use crate::state::replay::replay;

/// Copies the stores with the number `key` from the shared log in `directory` to `to`, where a lone
/// node can start on them.
///
/// Use this for a log that [`open_host`](crate::open_host) rejects, because its stores belong to
/// different nodes or clusters, or two belong to the same group. On return the copy is durable and
/// verified, and `directory` is unchanged. Copy each key only once: two copies would let a node
/// vote twice in a term. After a crash, repeat the call.
///
/// # Errors
/// [`MigrateError`]. It contains [`StoreError::Misuse`] if a host can open the log, because the
/// node could then run twice.
pub fn separate(
    directory: impl AsRef<Path>,
    key: GroupId,
    to: impl AsRef<Path>,
) -> Result<MigrationReport, MigrateError> {
    let (directory, to) = (directory.as_ref(), to.as_ref());
    let log = open_group_read_only(directory, key)?;

    let paths = Paths::new::<Segments>(directory);
    let place = paths.place();
    let state = replay(&paths.main)?.state;
    if keys_by_group(&place, &state).is_ok() {
        let detail = "a host can run all its stores: open it with `open_host`".to_owned();
        return Err(StoreError::Misuse { place, detail }.into());
    }

    let mut from = Stores {
        log: Box::new(Source(Arc::new(Mutex::new(log)))),
        stable: Box::new(Records(by_key(state.of(key, |group| group.stable.clone())))),
        snapshots: Arc::new(ReadOnlySnapshots::open(snapshots_of(directory, key))?),
    };
    let places = MigrationPaths {
        from: &place,
        to: &to.display().to_string(),
    };
    migrate(&mut from, &mut open(to)?, places, &mut |_| {})
}

/// The log of a migration's source, which is only read.
#[derive(Clone)]
struct Source(Arc<Mutex<ReadOnlyStores>>);

impl LogStore for Source {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.0.lock().bounds())
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(self.clone()))
    }

    fn append(&mut self, _: &[Entry]) -> Result<(), StoreError> {
        Err(read_only())
    }

    fn truncate_suffix(&mut self, _: LogIndex) -> Result<(), StoreError> {
        Err(read_only())
    }

    fn purge_prefix(&mut self, _: ChainLink) -> Result<(), StoreError> {
        Err(read_only())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Err(read_only())
    }
}

impl LogReader for Source {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.0.lock().read(range, bytes_max)
    }
}

fn read_only() -> StoreError {
    StoreError::Misuse {
        place: "a shared log".to_owned(),
        detail: "it is open for reading only".to_owned(),
    }
}

/// The source's stable records, in memory. A migration writes a marker that retires its source.
/// That marker need not be durable here, because no node can start on this log.
struct Records(BTreeMap<StableKey, Vec<u8>>);

impl StableStore for Records {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.get(&key).cloned())
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.0.insert(key, value.to_vec());
        Ok(())
    }
}
