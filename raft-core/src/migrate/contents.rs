//! Lists what the source of a migration holds, and checks that the target is empty.

use crate::hard_state::Identity;
use crate::id::ChainLink;
use crate::snapshot::SnapshotMeta;
use crate::store::{LogBounds, StableKey, StableRecord, StoreError, Stores};

use super::error::MigrateError;

/// The contents of the source.
pub(super) struct SourceContents {
    pub(super) identity: Identity,
    pub(super) bounds: LogBounds,
    /// The snapshots, the newest first.
    pub(super) snapshots: Vec<SnapshotMeta>,
    /// Every stable record, except the migration marker, and the identity, which is copied last.
    pub(super) records: Vec<(StableKey, Vec<u8>)>,
}

impl SourceContents {
    /// Reads everything except entries and the bytes of snapshots.
    pub(super) fn of(stores: &Stores) -> Result<Self, MigrateError> {
        let Some(identity) = Identity::load(stores.stable.as_ref())? else {
            return Err(MigrateError::NoNode);
        };
        if let Some(corruption) = stores.snapshots.damaged()?.into_iter().next() {
            return Err(corruption.into());
        }
        Ok(Self {
            identity,
            bounds: stores.log.bounds()?,
            snapshots: stores.snapshots.list()?,
            records: records(stores)?,
        })
    }

    /// The size of all snapshots, in bytes.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.snapshots.iter().map(|meta| meta.size).sum()
    }

    /// The number of entries.
    pub(super) fn entries(&self) -> u64 {
        let (last, purged) = (self.bounds.last.id.index, self.bounds.purged.id.index);
        last.distance_from(purged)
    }
}

/// The stable records that are copied unchanged: all but the identity and the migration marker.
pub(super) fn records(stores: &Stores) -> Result<Vec<(StableKey, Vec<u8>)>, StoreError> {
    let own = [StableKey::Identity, StableKey::MigrationMarker];
    let mut records = Vec::new();
    for key in StableKey::ALL.into_iter().filter(|key| !own.contains(key)) {
        if let Some(value) = stores.stable.get(key)? {
            records.push((key, value));
        }
    }
    Ok(records)
}

/// Describes the data in stores that should be empty; `None` if they are.
pub(super) fn occupied_by(stores: &Stores) -> Result<Option<String>, StoreError> {
    if let Some(identity) = Identity::load(stores.stable.as_ref())? {
        return Ok(Some(format!("the data of {identity}")));
    }
    let bounds = stores.log.bounds()?;
    if bounds.last != ChainLink::ORIGIN {
        return Ok(Some(format!("a log through entry {}", bounds.last.id)));
    }
    if let Some(snapshot) = stores.snapshots.list()?.first() {
        return Ok(Some(snapshot.to_string()));
    }
    if let Some(corruption) = stores.snapshots.damaged()?.first() {
        return Ok(Some(corruption.to_string()));
    }
    let record = records(stores)?.into_iter().next();
    Ok(record.map(|(key, _)| format!("the record {}", key.name())))
}
