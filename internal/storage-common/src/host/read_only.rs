//! Opens the database of a stopped host for offline tools. Each group can be read or salvaged by
//! itself, so one corrupt group does not hide the others.

use std::any::Any;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::{Salvage, unless_corrupt, with_salvage};
use raft_core::store::records;
use raft_core::store::{
    LogReader, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores, StoreError,
};

use super::{catalog, shared, snapshots};
use crate::database::{KeyedDatabase, load};
use crate::engine::by_key;

struct Opened<D> {
    database: D,
    /// Dropped after the database.
    _kept: Box<dyn Any + Send + Sync>,
}

struct Reader<D>(Arc<Opened<D>>, GroupId);

/// Builds a read-only store on `database`. `root` is the snapshot directory. `kept`, such as a
/// lock, is dropped after the database is closed.
///
/// # Errors
/// [`StoreError::Damaged`] if the catalog is corrupt, [`StoreError::Io`].
pub fn read_only_host<D: KeyedDatabase>(
    database: D,
    root: &Path,
    kept: impl Any + Send + Sync,
) -> Result<ReadOnlyHostStore, StoreError> {
    let opened = Arc::new(Opened {
        database,
        _kept: Box::new(kept),
    });
    let (_, (first, groups)) = catalog::find(&opened.database, root)?;
    let place = opened.database.name().to_owned();
    let root = root.to_owned();
    let salvage_group = {
        let opened = Arc::clone(&opened);
        let root = root.clone();
        move |group| salvage(&opened.database, &root, shared::key(first, group))
    };
    let store = ReadOnlyHostStore::new(place, groups, move |group| {
        let key = shared::key(first, group);
        let (bounds, stable) = load(&opened.database, key)?;
        opened.database.check_log(key, bounds)?;
        let snapshots = Arc::new(ReadOnlySnapshots::open(snapshots::directory(&root, key))?);
        let log = Box::new(Reader(Arc::clone(&opened), key));
        Ok(ReadOnlyStores::new(bounds, log, by_key(stable), snapshots))
    });
    Ok(with_salvage(store, salvage_group))
}

/// Reads what is left of a corrupt group in a database that opens.
fn salvage(
    database: &impl KeyedDatabase,
    root: &Path,
    key: GroupId,
) -> Result<Salvage, StoreError> {
    let snapshots = ReadOnlySnapshots::open(snapshots::directory(root, key))?;
    let mut left = Salvage::new(Arc::new(snapshots));
    let stable = database.record(&records::stable_name(key));
    let stable = stable.and_then(|sealed| records::decode_stable(database.name(), key, &sealed));
    left.records = by_key(unless_corrupt(stable)?.unwrap_or_default());
    let bounds = database.record(&records::log_name(key));
    let bounds = bounds.and_then(|sealed| records::decode_log(database.name(), key, &sealed));
    left.bounds = unless_corrupt(bounds)?.unwrap_or_default();
    let range = left.bounds.range();
    for index in (range.start.get()..range.end.get()).map(LogIndex::new) {
        let read = unless_corrupt(database.read_log(key, index..index.next(), 1))?;
        left.entries.extend(read.unwrap_or_default());
    }
    Ok(left)
}

impl<D: KeyedDatabase> LogReader for Reader<D> {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.0.database.read_log(self.1, range, bytes_max)
    }
}
