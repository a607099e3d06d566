//! Reads a host's corrupt database: finds the intact groups, and what is left of the others.
//!
//! The rebuild and the offline tools share this code, so the tools show exactly what a rebuild
//! would keep.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::{Salvage, unless_corrupt, with_salvage};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    DirectoryLock, LogBounds, LogReader, ReadOnlyHostStore, ReadOnlySnapshots, ReadOnlyStores,
    StoreError, WatermarkRecord,
};

use super::{catalog, shared, snapshots};
use crate::database::{Layout, Records};
use crate::directory::{Paths, exists};
use crate::engine::by_key;
use crate::loss::{Loss, affected_group};

/// The readable parts of a corrupt database.
#[non_exhaustive]
pub struct SalvagedDatabase {
    /// The records, of which some may be corrupt or outdated.
    pub records: Records,
    /// The names of the records that are known to have their value of the newest commit.
    pub current: BTreeSet<String>,
    /// Reads the intact entries of a key, in the order of their indexes.
    pub entries: ReadEntries,
}

type ReadEntries = Box<dyn Fn(GroupId) -> Result<Vec<FoundEntry>, StoreError> + Send + Sync>;

/// An intact entry in a corrupt database.
#[derive(Debug)]
#[non_exhaustive]
pub enum FoundEntry {
    /// The entry's key is verified too.
    Certain(Entry),
    /// The key may be corrupt, so the entry may be that of a different group.
    Doubtful(Entry),
}

/// The groups in a [`SalvagedDatabase`].
pub(crate) struct CorruptHost {
    place: String,
    snapshots: PathBuf,
    database: SalvagedDatabase,
    /// The group that has key 0. `None` if the catalog's head record is lost.
    first: Option<GroupId>,
    /// How many commits may be missing at the end.
    pub(super) lost_end: Loss,
    /// The worst loss anywhere in the store.
    pub(super) loss: Loss,
    /// Every group that has left a trace, with its newest intact record.
    pub(super) catalog: BTreeMap<GroupId, Bytes>,
    lock: Option<DirectoryLock>,
}

/// A group that has lost nothing.
pub(super) struct Intact {
    pub(super) bounds: LogBounds,
    pub(super) stable: StableRecords,
    pub(super) entries: Vec<Entry>,
}

impl SalvagedDatabase {
    /// A database of which only these records are left.
    pub fn new(records: Records) -> Self {
        Self {
            records,
            current: BTreeSet::new(),
            entries: Box::new(|_| Ok(Vec::new())),
        }
    }
}

impl CorruptHost {
    pub(crate) fn new(paths: &Paths, database: SalvagedDatabase) -> Result<Self, StoreError> {
        let head = catalog::salvage_head(&database.records);
        let found: BTreeMap<_, _> = catalog::salvage_entries(&database.records).collect();
        let lost_end = lost_end(paths, &database.records)?;
        let mut host = Self {
            place: paths.place(),
            snapshots: paths.snapshots.clone(),
            database,
            first: head.map(|(first, _)| first),
            lost_end,
            loss: lost_end,
            catalog: BTreeMap::new(),
            lock: None,
        };
        let mut groups = host.groups_with_data();
        groups.extend(found.keys());
        for group in groups {
            let loss = host.loss_of(&catalog::name_of(group));
            let record = found.get(&group).map(Bytes::as_ref);
            let record = loss.last_record(group, record, host.has_data(group));
            host.catalog.insert(group, record);
        }
        if head.is_none_or(|(_, count)| count > host.catalog.len() as u64) {
            host.loss = Loss::Extensive;
        }
        Ok(host)
    }

    /// The groups that the records of logs and of stable values name.
    fn groups_with_data(&self) -> BTreeSet<GroupId> {
        let group_of = |name: &String| {
            let (_, key) = name.split_once('/')?;
            // The mapping from groups to keys is its own inverse.
            self.key(GroupId::new(key.parse().ok()?)).ok()
        };
        let named = self.database.records.keys().filter_map(group_of);
        named.filter(|group| self.has_data(*group)).collect()
    }

    fn has_data(&self, group: GroupId) -> bool {
        self.stable(group).is_ok_and(|stable| !stable.is_empty())
            || self
                .bounds(group)
                .is_ok_and(|bounds| bounds != LogBounds::default())
    }

    fn loss_of(&self, record: &str) -> Loss {
        match self.database.current.contains(record) {
            true => self.lost_end,
            false => self.lost_end.max(Loss::Isolated),
        }
    }

    fn key(&self, group: GroupId) -> Result<GroupId, StoreError> {
        let first = records::present(&self.place, catalog::HEAD, self.first)?;
        Ok(shared::key(first, group))
    }

    fn sealed(&self, name: &str) -> Result<&Vec<u8>, StoreError> {
        records::present(&self.place, name, self.database.records.get(name))
    }

    fn bounds(&self, group: GroupId) -> Result<LogBounds, StoreError> {
        let key = self.key(group)?;
        records::decode_log(&self.place, key, self.sealed(&records::log_name(key))?)
    }

    /// The newest stable records of a group that are intact.
    pub(super) fn stable(&self, group: GroupId) -> Result<StableRecords, StoreError> {
        let key = self.key(group)?;
        records::decode_stable(&self.place, key, self.sealed(&records::stable_name(key))?)
    }

    /// Whether the group's three records are the last ones that were written.
    pub(super) fn is_current(&self, group: GroupId) -> bool {
        self.key(group).is_ok_and(|key| {
            let names = [
                catalog::name_of(group),
                records::log_name(key),
                records::stable_name(key),
            ];
            names.iter().all(|name| self.loss_of(name) == Loss::Nothing)
        })
    }

    /// The directory of a group's snapshots. If the catalog's head record is lost, the group's key
    /// is unknown, and this returns a path that does not exist.
    pub(super) fn snapshots_of(&self, group: GroupId) -> PathBuf {
        match self.key(group) {
            Ok(key) => snapshots::directory(&self.snapshots, key),
            Err(_) => self.snapshots.join("unknown"),
        }
    }

    /// Reads a whole group into memory. Reports corruption if it may have lost a vote or an entry.
    pub(super) fn intact(&self, group: GroupId) -> Result<Intact, StoreError> {
        if !self.is_current(group) {
            return Err(affected_group(&self.place, group));
        }
        let bounds = self.bounds(group)?;
        let mut entries = Vec::new();
        let mut last = bounds.purged;
        for found in (self.database.entries)(self.key(group)?)? {
            let (FoundEntry::Certain(entry) | FoundEntry::Doubtful(entry)) = found;
            if last != bounds.last && entry.follows(last) {
                last = entry.link();
                entries.push(entry);
            }
        }
        if last != bounds.last {
            return Err(affected_group(&self.place, group));
        }
        let stable = self.stable(group)?;
        Ok(Intact {
            bounds,
            stable,
            entries,
        })
    }

    fn salvage(&self, group: GroupId) -> Result<Salvage, StoreError> {
        let snapshots = ReadOnlySnapshots::open(self.snapshots_of(group))?;
        let mut left = Salvage::new(Arc::new(snapshots));
        let Ok(key) = self.key(group) else {
            return Ok(left);
        };
        left.bounds = unless_corrupt(self.bounds(group))?.unwrap_or_default();
        left.records = by_key(unless_corrupt(self.stable(group))?.unwrap_or_default());
        for found in (self.database.entries)(key)? {
            let last = left.entries.last().map_or(left.bounds.purged, Entry::link);
            match found {
                FoundEntry::Certain(entry) => left.entries.push(entry),
                // The key and the checksum chain agree.
                FoundEntry::Doubtful(entry) if entry.follows(last) => left.entries.push(entry),
                FoundEntry::Doubtful(_) => {}
            }
        }
        Ok(left)
    }

    /// The store for tools. `corruption` is the error of its opening.
    pub(crate) fn into_read_only(
        mut self,
        corruption: StoreError,
        lock: DirectoryLock,
    ) -> ReadOnlyHostStore {
        self.lock = Some(lock);
        let catalog = std::mem::take(&mut self.catalog);
        let host = Arc::new(self);
        let opening = Arc::clone(&host);
        let store = ReadOnlyHostStore::new(host.place.clone(), catalog, move |group| {
            let intact = opening.intact(group)?;
            let snapshots = Arc::new(ReadOnlySnapshots::open(opening.snapshots_of(group))?);
            let records = by_key(intact.stable.clone());
            let stores = ReadOnlyStores::new(intact.bounds, Box::new(intact), records, snapshots);
            Ok(stores.keeping(Arc::clone(&opening)))
        });
        with_salvage(store.with_damage(Some(corruption)), move |group| {
            host.salvage(group)
        })
    }
}

impl LogReader for Intact {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.bounds.check_not_purged(range.start)?;
        let first = self
            .entries
            .partition_point(|entry| entry.index() < range.start);
        let mut read = Vec::new();
        let mut bytes = 0;
        for entry in self.entries.iter().skip(first) {
            bytes += entry.record_bytes();
            if entry.index() >= range.end || (bytes > bytes_max && !read.is_empty()) {
                break;
            }
            read.push(entry.clone());
        }
        match read.is_empty() && !range.is_empty() {
            true => Err(self.bounds.missing(range.start, "the salvaged log")),
            false => Ok(read),
        }
    }
}

impl fmt::Debug for SalvagedDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SalvagedDatabase").finish_non_exhaustive()
    }
}

/// Estimates the loss at the end by comparing the number of commits with the watermark. If either
/// is unreadable, the last commits may be missing, but nothing suggests a larger loss.
fn lost_end(paths: &Paths, found: &Records) -> Result<Loss, StoreError> {
    let (Some(sealed), true) = (found.get(records::STORE), exists(&paths.watermark)?) else {
        return Ok(Loss::Isolated);
    };
    let store = unless_corrupt(Layout::Host.decode(&paths.place(), sealed))?;
    let mark = unless_corrupt(WatermarkRecord::read(&paths.watermark))?;
    Ok(match (store, mark) {
        (Some((_, commits)), Some(mark)) => Loss::of_commits(mark.commits.saturating_sub(commits)),
        (None, _) | (_, None) => Loss::Isolated,
    })
}
