//! The catalog: the database records that list a host's groups.
//!
//! Each group has one record. A head record counts them, so that a lost record is detected. Numbers
//! are little-endian.

use std::path::Path;

use bytes::Bytes;
use raft_core::id::GroupId;
use raft_core::internal::stores::{seal_record, unseal_record};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    LogBounds, MigrationMarker, ReadOnlySnapshots, SnapshotStore, StableRecord, StoreError,
};
use raft_core::{FormerIncarnations, Identity};

use crate::database::{KeyedDatabase, LONE_KEY, Layout, Records, load};

pub(super) const HEAD: &str = "host";
const PREFIX: &str = "group/";
/// The first name after those with the prefix.
const END: &str = "group0";

/// Encodes the head record: the group that has [`LONE_KEY`], and the number of groups.
pub(super) fn head(first: GroupId, count: usize) -> (String, Vec<u8>) {
    let value = [first.get(), count as u64].map(u64::to_le_bytes).concat();
    (HEAD.to_owned(), seal_record(HEAD, value))
}

pub(super) fn name_of(group: GroupId) -> String {
    format!("{PREFIX}{:020}", group.get())
}

/// The record of a group.
pub(super) fn entry(group: GroupId, record: &[u8]) -> (String, Vec<u8>) {
    let name = name_of(group);
    let sealed = seal_record(&name, record.to_vec());
    (name, sealed)
}

/// The group that has [`LONE_KEY`], and all groups with their records.
type Listed = (GroupId, Vec<(GroupId, Bytes)>);

/// Reads the layout of a database and its groups. A lone node's database has no catalog, and is
/// listed as one group. `snapshots` is that node's snapshot directory.
pub(super) fn find(
    database: &impl KeyedDatabase,
    snapshots: &Path,
) -> Result<(Layout, Listed), StoreError> {
    let (layout, _) = Layout::Host.decode(database.name(), &database.record(records::STORE)?)?;
    if layout == Layout::Host {
        return Ok((layout, read(database)?));
    }
    let owner = lone_group(database, snapshots)?;
    let groups = owner.map(|group| (group, Bytes::new())).into_iter();
    Ok((layout, (owner.unwrap_or(LONE_KEY), groups.collect())))
}

/// The groups in the database of a host.
pub(super) fn read(database: &impl KeyedDatabase) -> Result<Listed, StoreError> {
    let place = database.name();
    let (first, count) = decode_head(place, &database.record(HEAD)?)?;
    let mut groups = Vec::new();
    for (name, sealed) in database.records(PREFIX..END)? {
        groups.push(decode_entry(place, &name, &sealed)?);
    }
    if groups.len() as u64 != count {
        let detail = format!("it has {} groups, expected {count}", groups.len());
        return Err(StoreError::damaged(place, "the catalog", &detail));
    }
    Ok((first, groups))
}

/// The values of [`head`], if that record is intact.
pub(super) fn salvage_head(records: &Records) -> Option<(GroupId, u64)> {
    decode_head("", records.get(HEAD)?).ok()
}

/// The intact records of groups.
pub(super) fn salvage_entries(records: &Records) -> impl Iterator<Item = (GroupId, Bytes)> {
    let entries = records.iter().filter(|(name, _)| name.starts_with(PREFIX));
    entries.filter_map(|(name, sealed)| decode_entry("", name, sealed).ok())
}

fn decode_head(place: &str, sealed: &[u8]) -> Result<(GroupId, u64), StoreError> {
    let (&[first, count], []) = unseal_record(place, HEAD, sealed)?.as_chunks() else {
        let detail = "the record has the wrong size";
        return Err(StoreError::damaged(place, HEAD, &detail));
    };
    let [first, count] = [first, count].map(u64::from_le_bytes);
    Ok((GroupId::new(first), count))
}

fn decode_entry(place: &str, name: &str, sealed: &[u8]) -> Result<(GroupId, Bytes), StoreError> {
    let record = Bytes::copy_from_slice(unseal_record(place, name, sealed)?);
    let id = name.strip_prefix(PREFIX).and_then(|id| id.parse().ok());
    let id = id.ok_or_else(|| StoreError::damaged(place, name, &"the name has no group id"))?;
    Ok((GroupId::new(id), record))
}

/// The group of the lone node that wrote this database. `None` if the database has no data, and
/// group 0 if the data names no group.
///
/// # Errors
/// Also fails for data that no node may start on, because it was migrated away or is an unfinished
/// copy.
fn lone_group(
    database: &impl KeyedDatabase,
    snapshots: &Path,
) -> Result<Option<GroupId>, StoreError> {
    let (bounds, stable) = load(database, LONE_KEY)?;
    decode(&stable)?.map_or(Ok(()), MigrationMarker::permit)?;
    let snapshots = ReadOnlySnapshots::open(snapshots)?;
    let has_snapshots = !snapshots.list()?.is_empty() || !snapshots.damaged()?.is_empty();
    if bounds == LogBounds::default() && stable.is_empty() && !has_snapshots {
        return Ok(None);
    }
    // Rebuilt stores have only the former identity until their node starts.
    let former = decode::<FormerIncarnations>(&stable)?.and_then(|former| former.identity);
    let identity = decode::<Identity>(&stable)?.or(former);
    Ok(Some(identity.map_or(LONE_KEY, |identity| identity.group)))
}

fn decode<R: StableRecord>(stable: &StableRecords) -> Result<Option<R>, StoreError> {
    let record = stable.get(R::KEY.name());
    record.map(|bytes| R::from_record(bytes)).transpose()
}
