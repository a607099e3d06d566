//! Reads what is still intact in one node's directory, whose store may be corrupt, as input for a
//! `JoinedLog`.
//!
//! A *rebuild* replaces a corrupt store with a new one, and *sets aside* the old files in a
//! subdirectory such as `damaged-1`. Those files may still hold intact entries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::chain::{Candidates, Chain};
use super::scan::{Records, list};
use super::snapshots::Snapshots;
use super::strays::{extend_end, fill_gaps};
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::id::{GroupId, LogIndex};
use crate::store::salvage::unless_corrupt;
use crate::store::support::paths::place;
use crate::store::walk::for_each_entry;
use crate::store::{
    DirectoryLock, ReadOnlyHostStore, ReadOnlyStores, StableRecord, StoreError, WatermarkRecord,
};

/// The intact entries and records of a stopped node's directory, or of a store that a rebuild has
/// set aside (`damaged-1`). All entries are held in memory. [`JoinedLog`](super::JoinedLog) joins
/// several of these.
#[derive(Debug)]
pub struct Remains {
    pub(super) directory: PathBuf,
    pub(super) records: Records,
    pub(super) is_corrupt: bool,
    pub(super) snapshots: Snapshots,
    /// The node's incarnations from before a rebuild. `None` unless the store was rebuilt, and has
    /// not got its data back yet.
    lost: Option<FormerIncarnations>,
}

/// The names of the directories that a rebuild sets aside begin with this.
const SET_ASIDE: &str = "damaged-";

impl Remains {
    /// Reads `directory`, and changes nothing. `stores` are its stores, or `None` if they are too
    /// corrupt to open.
    ///
    /// The files of corrupt stores are searched for records with valid checksums, around bad
    /// sectors too. In RocksDB this misses an entry that spans two blocks of its write-ahead log.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if a node runs there, [`StoreError::Misuse`] for a corrupt log that
    /// several groups share, [`StoreError::Io`].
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

    /// Reads one group in the `directory` of a stopped host, or in a store that the host has set
    /// aside. Changes nothing. `host` is the store in that directory, and may be corrupt. A group
    /// that it lacks counts as lost, and has no data.
    ///
    /// The value may keep the store open for reading: see
    /// [`JoinedLog::close_own_store`](super::JoinedLog::close_own_store).
    ///
    /// # Errors
    /// [`StoreError::Misuse`] if the group is corrupt in a store that cannot read a part of a
    /// group, [`StoreError::Format`], [`StoreError::Io`].
    pub fn read_group(
        directory: impl Into<PathBuf>,
        host: &ReadOnlyHostStore,
        group: GroupId,
    ) -> Result<Self, StoreError> {
        let directory = directory.into();
        let is_listed = host.catalog().contains_key(&group);
        if is_listed && let Some(stores) = unless_corrupt(host.open(group))? {
            let snapshots = Snapshots::of_host(directory.clone(), stores.snapshot_store());
            if let Some(intact) = unless_corrupt(Self::of_stores(&directory, stores))? {
                return Ok(Self {
                    snapshots,
                    ..intact
                });
            }
        }

        let left = host.salvage(group)?;
        let former = match is_listed {
            true => left.record::<FormerIncarnations>()?,
            false => Some(FormerIncarnations::new(None, None, "the group is missing")),
        };
        let owner = former.as_ref().and_then(|former| former.identity);
        let mut records = Records {
            bounds: left.bounds,
            identity: left.record()?.or(owner),
            hard_state: left.record()?,
            entries: left.entries,
        };
        extend_end(&mut records, &directory)?;

        Ok(Self {
            snapshots: Snapshots::of_host(directory.clone(), left.snapshots),
            directory,
            records,
            is_corrupt: is_listed || host.damage().is_some(),
            lost: former.filter(FormerIncarnations::is_rebuilding),
        })
    }

    /// Reads the [copy](crate::host::ReplicaCopy) that a host has kept of a deleted replica, and
    /// changes nothing. `stores` were opened from `directory`. Corrupt entries are left out.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] for a corrupt identity or vote, [`StoreError::Format`],
    /// [`StoreError::Io`].
    pub fn read_copy(
        directory: impl Into<PathBuf>,
        mut stores: ReadOnlyStores,
    ) -> Result<Self, StoreError> {
        let directory = directory.into();
        let mut records = Records {
            entries: Vec::new(),
            bounds: stores.bounds(),
            identity: stores.record()?,
            hard_state: stores.record()?,
        };
        let range = records.bounds.range();
        for index in (range.start.get()..range.end.get()).map(LogIndex::new) {
            let read = unless_corrupt(stores.read(index..index.next(), 1))?;
            records.entries.extend(read.unwrap_or_default());
        }
        Ok(Self {
            snapshots: Snapshots::of_host(directory.clone(), stores.snapshot_store()),
            directory,
            records,
            is_corrupt: false,
            lost: None,
        })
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
            snapshots: snapshots_in(directory),
            lost: former.filter(FormerIncarnations::is_rebuilding),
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
        // The watermark file records how far the log had been written. It may be lost too, which
        // does no harm: it only extends the list of missing entries.
        if let Ok(mark) = WatermarkRecord::read(&directory.join("floor"))
            && mark.last.id > records.bounds.last.id
        {
            records.bounds.last = mark.last;
        }
        Ok(Self {
            snapshots: snapshots_in(&directory),
            directory,
            records,
            is_corrupt: true,
            lost: None,
        })
    }

    /// Whether `directory` is a store that a rebuild has set aside, by its name.
    pub fn is_set_aside(directory: &Path) -> bool {
        let name = directory.file_name().unwrap_or_default();
        name.to_string_lossy().starts_with(SET_ASIDE)
    }

    /// Whether the store is corrupt, or was rebuilt and has not got its data back yet.
    pub fn has_lost_data(&self) -> bool {
        self.is_corrupt || self.lost.is_some()
    }

    /// The replica that has written the data. `None` if no record of it is intact.
    pub fn identity(&self) -> Option<Identity> {
        self.records.identity
    }

    /// Whether `earlier`, which was [set aside](Self::set_aside) here, may have the data that this
    /// replica has lost. A host also keeps the stores that much older rebuilds have set aside, and
    /// those may hold a destroyed group with the same ID.
    pub fn replaces(&self, earlier: &Self) -> bool {
        let (Some(own), Some(found)) = (self.identity(), earlier.identity()) else {
            return true;
        };
        let was_lost = |lost: &FormerIncarnations| {
            lost.identity
                .is_none_or(|lost| lost.incarnation == found.incarnation)
                || lost.earlier.contains(&found.incarnation)
        };
        own.incarnation == found.incarnation || self.lost.as_ref().is_some_and(was_lost)
    }

    /// The directory, if it holds a host's corrupt store. Its raw files may then have further
    /// entries of the group (see `strays`).
    pub(super) fn with_strays(&self) -> Option<PathBuf> {
        (self.is_corrupt && self.snapshots.is_of_host()).then(|| self.directory.clone())
    }

    /// The stores that rebuilds have set aside in this directory. None if the node has all its data
    /// again.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn set_aside(&self) -> Result<Vec<PathBuf>, StoreError> {
        list(&self.directory, |name| {
            self.has_lost_data() && name.starts_with(SET_ASIDE)
        })
    }

    /// The remains as stores. A read of a missing entry returns [`StoreError::Damaged`], which
    /// names the whole gap.
    ///
    /// # Errors
    /// [`StoreError`] if the snapshots cannot be opened.
    pub fn into_stores(self) -> Result<ReadOnlyStores, StoreError> {
        let with_strays = self.with_strays();
        let records = self.records;
        let mut candidates = Candidates::default();
        for entry in records.entries {
            // Of two entries that contradict each other, the first is shown.
            candidates.add(entry);
        }
        let bounds = records.bounds;
        let mut chain = candidates.chain(place(&self.directory), bounds.purged, [bounds.last]);
        fill_gaps(&mut chain, with_strays.as_slice())?;
        view(chain, records.identity, records.hard_state, &self.snapshots)
    }
}

/// The snapshots of a lone node. They are in `snapshots/`, except in a directory that a rebuild has
/// set aside, where they lie next to the database.
fn snapshots_in(directory: &Path) -> Snapshots {
    let usual = directory.join("snapshots");
    Snapshots::of_files(match usual.exists() {
        true => usual,
        false => directory.to_owned(),
    })
}

/// Presents a salvaged log, identity, hard state and snapshots as read-only stores.
pub(super) fn view(
    chain: Chain,
    identity: Option<Identity>,
    hard_state: Option<HardState>,
    snapshots: &Snapshots,
) -> Result<ReadOnlyStores, StoreError> {
    let mut records = BTreeMap::new();
    if let Some(identity) = identity {
        records.insert(Identity::KEY, identity.to_record()?);
    }
    if let Some(hard_state) = hard_state {
        records.insert(HardState::KEY, hard_state.to_record()?);
    }
    let snapshots = snapshots.open()?;
    let (bounds, log) = (chain.bounds, Box::new(chain));
    Ok(ReadOnlyStores::new(bounds, log, records, snapshots))
}
