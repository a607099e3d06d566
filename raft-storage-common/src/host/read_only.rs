//! Reads the groups in the database of a stopped host.

use std::any::Any;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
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

/// The groups in `database`, which is never written. `root` is the directory of the snapshots, and `kept` lasts until the
/// database is closed.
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
    let (place, root) = (opened.database.name().to_owned(), root.to_owned());
    Ok(ReadOnlyHostStore::new(place, groups, move |group| {
        let key = shared::key(first, group);
        let (bounds, stable) = load(&opened.database, key)?;
        opened.database.check_log(key, bounds)?;
        let snapshots = Arc::new(ReadOnlySnapshots::open(snapshots::directory(&root, key))?);
        let log = Box::new(Reader(Arc::clone(&opened), key));
        Ok(ReadOnlyStores::new(bounds, log, by_key(stable), snapshots))
    }))
}

impl<D: KeyedDatabase> LogReader for Reader<D> {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.0.database.read_log(self.1, range, bytes_max)
    }
}
