//! One replica's data in a neutral form, which can be read from a simulated disk or from a real
//! store. Comparing two of them checks the WAL, and their difference gives the calls that bring the
//! WAL up to date.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{Read, Write};

use bytes::Bytes;
use raft_core::HardState;
use raft_core::entry::Entry;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{StableKey, StableRecord, StoreError, Stores};

use crate::node::disk::Image;

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// Its record in the catalog of a host. Empty if there is none.
    pub(super) record: Bytes,
    pub(super) stable: BTreeMap<StableKey, Vec<u8>>,
    pub(super) purged: ChainLink,
    entries: Vec<Entry>,
    /// The newest snapshot. A host's WAL stores small snapshots inline, between the entries.
    snapshot: Option<(SnapshotMeta, Bytes)>,
}

const KEYS: [StableKey; 3] = [
    StableKey::Identity,
    StableKey::HardState,
    StableKey::FormerIncarnations,
];
const PLACE: &str = "a snapshot in the WAL";

impl Contents {
    pub(super) fn of(image: &Image) -> Result<Self, StoreError> {
        let record = image.owner_records.record.clone().unwrap_or_default();
        let Some(identity) = image.owner_records.identity else {
            return Ok(Self {
                record,
                ..Self::default()
            });
        };
        let mut stable = BTreeMap::from([
            (StableKey::Identity, identity.to_record()?),
            (StableKey::HardState, image.hard_state.to_record()?),
        ]);
        if let Some(former) = &image.former {
            stable.insert(StableKey::FormerIncarnations, former.to_record()?);
        }
        let newest = image.snapshots().last();
        Ok(Self {
            record,
            stable,
            purged: image.purged(),
            entries: image.entries.clone(),
            snapshot: newest.and_then(|(_, machine)| machine.meta().zip(machine.saved.clone())),
        })
    }

    pub(super) fn read(record: Bytes, stores: &Stores) -> Result<Self, StoreError> {
        let bounds = stores.log.bounds()?;
        let mut found = Self {
            record,
            purged: bounds.purged,
            ..Self::default()
        };
        for key in KEYS {
            found
                .stable
                .extend(stores.stable.get(key)?.map(|value| (key, value)));
        }
        let mut reader = stores.log.reader()?;
        let mut unread = bounds.range();
        while !unread.is_empty() {
            let entries = reader.read(unread.clone(), usize::MAX)?;
            unread.start = entries
                .last()
                .map_or(unread.end, |entry| entry.index().next());
            found.entries.extend(entries);
        }
        if let Some(newest) = stores.snapshots.list()?.first() {
            let (meta, mut data) = stores.snapshots.open(newest.id())?;
            let mut bytes = Vec::new();
            data.read_to_end(&mut bytes)
                .map_err(StoreError::io(PLACE, "read"))?;
            found.snapshot = Some((meta, bytes.into()));
        }
        Ok(found)
    }

    pub(super) fn has_replica(&self) -> bool {
        self.stable.contains_key(&StableKey::Identity)
    }

    /// Whether it is a replica as its creation leaves it: without a vote, and with at most the initial membership.
    pub(super) fn is_unused(&self) -> bool {
        let hard_state = self.stable.get(&StableKey::HardState);
        let has_no_vote = |record: &Vec<u8>| {
            HardState::from_record(record).is_ok_and(|state| state.vote.is_none())
        };
        hard_state.is_none_or(has_no_vote)
            && self.snapshot.is_none()
            && self.purged == ChainLink::default()
            && self
                .entries
                .iter()
                .all(|entry| entry.index() == LogIndex::FIRST)
    }

    pub(super) fn is_tombstone(&self, group: GroupId) -> bool {
        let stored = StoredGroup::decode(group, &self.record);
        !self.has_replica() && stored.is_ok_and(|stored| stored.state != StoredState::Replica)
    }

    /// Whether only the record of an unfinished deletion is left. The host's next start finishes that.
    pub(super) fn is_being_deleted(&self, group: GroupId) -> bool {
        let stored = StoredGroup::decode(group, &self.record);
        !self.has_replica() && stored.is_ok_and(|stored| stored.state == StoredState::Deleting)
    }

    /// Whether a rebuild has emptied the replica, and has recorded that.
    pub(super) fn is_rebuilt(&self) -> bool {
        self.stable.keys().eq([&StableKey::FormerIncarnations]) && self.entries.is_empty()
    }

    /// Whether ordinary store calls can turn `former` into these contents. If not, a fault has
    /// replaced the disk.
    pub(super) fn can_follow(&self, former: &Self) -> bool {
        if self.record.is_empty() && !former.record.is_empty() {
            return false;
        }
        if !self.has_replica() {
            return !former.has_replica() || !self.record.is_empty();
        }
        let snapshot_end =
            |contents: &Self| contents.snapshot.as_ref().map(|(meta, _)| meta.id().index);
        former
            .stable
            .keys()
            .all(|key| self.stable.contains_key(key))
            && (self.purged == former.purged || self.purged.id.index > former.purged.id.index)
            && (self.snapshot == former.snapshot || snapshot_end(self) > snapshot_end(former))
    }

    /// Makes the calls that change `stores` from `former` to these contents, and stages them.
    pub(super) fn stage(&self, former: &Self, stores: &mut Stores) -> Result<(), StoreError> {
        if let Some((meta, bytes)) = self
            .snapshot
            .as_ref()
            .filter(|_| self.snapshot != former.snapshot)
        {
            let mut sink = stores.snapshots.create(&meta.header)?;
            sink.write_all(bytes)
                .map_err(StoreError::io(PLACE, "write"))?;
            sink.finish()?;
            stores.snapshots.retain(1, meta.id().index)?;
        }

        for (key, value) in &self.stable {
            if former.stable.get(key) != Some(value) {
                stores.stable.set_with_log(*key, value)?;
            }
        }

        let purged = former
            .entries
            .partition_point(|entry| entry.index() <= self.purged.id.index);
        let (_, kept) = former.entries.split_at(purged);
        let pairs = kept.iter().zip(&self.entries);
        let common = pairs
            .take_while(|(old, new)| old.link() == new.link())
            .count();
        if let Some(replaced) = kept.get(common) {
            stores.log.truncate_suffix(replaced.index())?;
        }
        if self.purged != former.purged {
            stores.log.purge_prefix(self.purged)?;
        }

        let (_, appended) = self.entries.split_at(common);
        if !appended.is_empty() {
            stores.log.append(appended)?;
        }
        stores.log.stage()
    }
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Contents")
            .field("record", &self.record)
            .field("stable", &self.stable)
            .field("purged", &self.purged)
            .field("last", &self.entries.last().map(Entry::link))
            .field(
                "snapshot",
                &self.snapshot.as_ref().map(|(meta, _)| meta.id()),
            )
            .finish()
    }
}
