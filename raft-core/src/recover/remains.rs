//! The intact parts of one directory, whose store may be corrupt.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::chain::{Candidates, Chain};
use super::scan::{Records, list, place};
use crate::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::store::walk::for_each_entry;
use crate::store::{
    DirectoryLock, ReadOnlySnapshots, ReadOnlyStores, StableRecord, StoreError, WatermarkRecord,
};

/// The intact entries and records of a stopped node's directory, or of a store that a rebuild has set aside
/// (`damaged-1`). All entries are held in memory. [`JoinedLog`](super::JoinedLog) joins several of these.
#[derive(Debug)]
pub struct Remains {
    pub(super) directory: PathBuf,
    pub(super) records: Records,
    pub(super) is_corrupt: bool,
    /// Whether the store replaces a corrupt one, and has not got its data back yet.
    is_rebuilding: bool,
}

/// The names of the directories that a rebuild sets aside begin with this.
const SET_ASIDE: &str = "damaged-";

impl Remains {
    /// Reads `directory`, and changes nothing. `stores` are its stores, or `None` if they are too corrupt to open.
    ///
    /// The files of corrupt stores are searched for records with valid checksums, around bad sectors too. In RocksDB this
    /// misses an entry that spans two blocks of its write-ahead log.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if a node runs there, [`StoreError::Misuse`] for a corrupt log that several groups share,
    /// [`StoreError::Io`].
    pub fn read(
        directory: impl Into<PathBuf>,
        stores: Option<ReadOnlyStores>,
    ) -> Result<Self, StoreError> {
        let directory = directory.into();
        match stores.map(|stores| Self::of_stores(&directory, stores)) {
            Some(Err(error)) if error.is_damage() => Self::of_files(directory),
            None => Self::of_files(directory),
            Some(read) => read,
        }
    }

    fn of_stores(directory: &Path, mut stores: ReadOnlyStores) -> Result<Self, StoreError> {
        let former = stores.record::<FormerIncarnations>()?;
        let owner = former.as_ref().and_then(|former| former.identity);
        let mut records = Records {
            entries: Vec::new(),
            bounds: stores.bounds(),
            identity: stores.record()?.or(owner),
            hard_state: stores.record()?,
        };
        for_each_entry(stores.parts().0, records.bounds.range(), |entry| {
            records.entries.push(entry);
            Ok::<(), StoreError>(())
        })?;
        Ok(Self {
            directory: directory.to_path_buf(),
            records,
            is_corrupt: false,
            is_rebuilding: former.is_some_and(|it| it.is_rebuilding()),
        })
    }

    fn of_files(directory: PathBuf) -> Result<Self, StoreError> {
        let _lock = DirectoryLock::share(&directory)?;
        if !list(&directory, |name| name.starts_with("snapshots-"))?.is_empty() {
            let detail = "the log is corrupt, and several groups share it, so a scan cannot tell their entries apart. \
                          Keep the directory, and use a different node's";
            return Err(StoreError::misuse(place(&directory), detail));
        }
        let mut records = Records::scan(&directory)?;
        // The watermark may be lost, too. It only adds to the list of missing entries.
        if let Ok(mark) = WatermarkRecord::read(&directory.join("floor"))
            && mark.last.id > records.bounds.last.id
        {
            records.bounds.last = mark.last;
        }
        Ok(Self {
            directory,
            records,
            is_corrupt: true,
            is_rebuilding: false,
        })
    }

    /// Whether `directory` is a store that a rebuild has set aside, by its name.
    pub fn is_set_aside(directory: &Path) -> bool {
        let name = directory.file_name().unwrap_or_default();
        name.to_string_lossy().starts_with(SET_ASIDE)
    }

    /// Whether the store is corrupt, or was rebuilt and has not got its data back yet.
    pub fn has_lost_data(&self) -> bool {
        self.is_corrupt || self.is_rebuilding
    }

    /// The stores that rebuilds have set aside in this directory. None if the node has all its data again.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn set_aside(&self) -> Result<Vec<PathBuf>, StoreError> {
        list(&self.directory, |name| {
            self.has_lost_data() && name.starts_with(SET_ASIDE)
        })
    }

    /// The remains as stores. A read of a missing entry returns [`StoreError::Damaged`], which names the whole gap.
    ///
    /// # Errors
    /// [`StoreError`] if the snapshots cannot be opened.
    pub fn into_stores(self) -> Result<ReadOnlyStores, StoreError> {
        let snapshots = self.snapshots();
        let records = self.records;
        let mut candidates = Candidates::default();
        for entry in records.entries {
            // Of two entries that contradict each other, the first is shown.
            candidates.add(entry);
        }
        let bounds = records.bounds;
        let chain = candidates.chain(place(&self.directory), bounds.purged, [bounds.last]);
        view(chain, records.identity, records.hard_state, &snapshots)
    }

    /// The directory of the snapshots. A rebuild moves those that it does not keep right beside the database.
    pub(super) fn snapshots(&self) -> PathBuf {
        let usual = self.directory.join("snapshots");
        match usual.exists() {
            true => usual,
            false => self.directory.clone(),
        }
    }
}

/// Stores that consist of these parts.
pub(super) fn view(
    chain: Chain,
    identity: Option<Identity>,
    hard_state: Option<HardState>,
    snapshots: &Path,
) -> Result<ReadOnlyStores, StoreError> {
    let mut records = BTreeMap::new();
    if let Some(identity) = identity {
        records.insert(Identity::KEY, identity.to_record()?);
    }
    if let Some(hard_state) = hard_state {
        records.insert(HardState::KEY, hard_state.to_record()?);
    }
    let snapshots = Arc::new(ReadOnlySnapshots::open(snapshots)?);
    let (bounds, log) = (chain.bounds, Box::new(chain));
    Ok(ReadOnlyStores::new(bounds, log, records, snapshots))
}
