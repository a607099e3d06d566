//! A host's store beside a model of its contents.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;

use raft_conformance::{directory, sized};
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId, LogId};
use raft_core::membership::Membership;
use raft_core::snapshot::SnapshotHeader;
use raft_core::store::{HostStore, StableKey, StoreError, Stores};
use raft_core::time::ClusterTime;
use raft_core::units::ByteSize;
use raft_store_wal::{WalConfig, WalHostStore, open_host};
use tempfile::TempDir;

use crate::used::{segments, segments_of};

pub(super) struct Model {
    /// `None` while it is closed.
    store: Option<WalHostStore>,
    pub(super) directory: TempDir,
    pub(super) config: WalConfig,
    pub(super) groups: BTreeMap<u64, Contents>,
}

/// Everything that is stored for a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Contents {
    pub(super) record: Vec<u8>,
    pub(super) vote: Option<Vec<u8>>,
    pub(super) purged: ChainLink,
    pub(super) entries: Vec<Entry>,
    /// The newest first.
    pub(super) snapshots: Vec<(LogId, Vec<u8>)>,
}

/// The group that writes while the others are idle.
pub(super) const BUSY: u64 = 1_000_000;

impl Contents {
    pub(super) fn last(&self) -> ChainLink {
        self.entries.last().map_or(self.purged, Entry::link)
    }

    pub(super) fn of(stores: &Stores) -> Result<Self, StoreError> {
        let bounds = stores.log.bounds()?;
        let mut found = Self {
            vote: stores.stable.get(StableKey::HardState)?,
            purged: bounds.purged,
            ..Self::default()
        };
        if !bounds.is_empty() {
            found.entries = stores.log.reader()?.read(bounds.range(), usize::MAX)?;
        }
        for meta in stores.snapshots.list()? {
            let mut data = Vec::new();
            let read = stores.snapshots.open(meta.id())?.1.read_to_end(&mut data);
            read.map_err(StoreError::reading("a snapshot"))?;
            found.snapshots.push((meta.id(), data));
        }
        Ok(found)
    }
}

pub(super) fn contents(store: &mut WalHostStore) -> BTreeMap<u64, Contents> {
    let catalog = store.catalog().expect("the catalog").into_iter();
    let read = |(group, record): (GroupId, bytes::Bytes)| {
        let found = Contents::of(&store.open(group).expect("open")).expect("read");
        let record = record.to_vec();
        (group.get(), Contents { record, ..found })
    };
    catalog.map(read).collect()
}

pub(super) fn write_snapshot(
    stores: &Stores,
    last: ChainLink,
    data: &[u8],
) -> Result<(), StoreError> {
    let mut sink = stores.snapshots.create(&SnapshotHeader {
        command_version: 0,
        last,
        time: ClusterTime::ZERO,
        membership: Arc::new(Membership::of_voters([(1, "a:1")]).expect("a voter")),
        membership_at: LogId::default(),
    })?;
    sink.write_all(data)
        .map_err(StoreError::io("a snapshot", "write"))?;
    sink.finish().map(drop)
}

impl Model {
    pub(super) fn new(segment: u64) -> Self {
        let (directory, config) = (directory(), segments_of(ByteSize(segment)));
        Self {
            store: Some(open_host(directory.path(), &config).expect("open")),
            directory,
            config,
            groups: BTreeMap::new(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn store(&mut self) -> &mut WalHostStore {
        let open = || open_host(self.directory.path(), &self.config).expect("open");
        self.store.get_or_insert_with(open)
    }

    pub(super) fn close(&mut self) {
        self.store = None;
    }

    pub(super) fn commit(&mut self) {
        self.store().commit().expect("commit");
    }

    pub(super) fn put(&mut self, group: u64, record: &str) {
        self.store()
            .put(GroupId::new(group), record.as_bytes())
            .expect("put");
        self.groups.entry(group).or_default().record = record.into();
    }

    /// Changes a group and its model, and stages that. A new group gets a record first.
    pub(super) fn stage(&mut self, group: u64, change: impl FnOnce(&mut Stores, &mut Contents)) {
        if !self.groups.contains_key(&group) {
            self.put(group, &format!("group {group}"));
        }
        let mut stores = self.store().open(GroupId::new(group)).expect("open");
        change(&mut stores, self.groups.entry(group).or_default());
        stores.log.stage().expect("stage");
    }

    pub(super) fn vote(&mut self, group: u64, vote: &str) {
        self.stage(group, |stores, model| {
            stores
                .stable
                .set_with_log(StableKey::HardState, vote.as_bytes())
                .expect("set");
            model.vote = Some(vote.into());
        });
    }

    pub(super) fn append(&mut self, group: u64, term: u64, count: usize, bytes: usize) {
        self.stage(group, |stores, model| {
            for _ in 0..count {
                let entry = sized(model.last(), term, bytes);
                stores
                    .log
                    .append(std::slice::from_ref(&entry))
                    .expect("append");
                model.entries.push(entry);
            }
        });
    }

    /// Keeps the first `kept` entries.
    pub(super) fn truncate(&mut self, group: u64, kept: usize) {
        self.stage(group, |stores, model| {
            model.entries.truncate(kept);
            stores
                .log
                .truncate_suffix(model.last().id.index.next())
                .expect("truncate");
        });
    }

    /// Keeps the last `kept` entries.
    pub(super) fn purge(&mut self, group: u64, kept: usize) {
        self.stage(group, |stores, model| {
            let purged = model
                .entries
                .drain(..model.entries.len().saturating_sub(kept));
            model.purged = purged.last().map_or(model.purged, |it| it.link());
            stores.log.purge_prefix(model.purged).expect("purge");
        });
    }

    /// Takes a snapshot of the whole log, and keeps the newest two.
    pub(super) fn snapshot(&mut self, group: u64, bytes: usize) {
        self.stage(group, |stores, model| {
            let last = model.last();
            let data = vec![last.checksum.to_le_bytes()[0]; bytes];
            write_snapshot(stores, last, &data).expect("a snapshot");
            stores.snapshots.retain(2, last.id.index).expect("retain");
            model.snapshots.retain(|(id, _)| *id != last.id);
            model.snapshots.insert(0, (last.id, data));
            model.snapshots.truncate(2);
        });
    }

    pub(super) fn erase(&mut self, group: u64) {
        self.groups.remove(&group);
        self.put(group, "a tombstone");
        self.store().erase(GroupId::new(group)).expect("erase");
    }

    /// Makes commits of 8 KiB whose entries are purged at once.
    pub(super) fn churn(&mut self, commits: usize) {
        for _ in 0..commits {
            self.purge(BUSY, 0);
            self.append(BUSY, 1, 1, 6 << 10);
            self.commit();
        }
    }

    /// The numbers of the segments, the oldest first.
    pub(super) fn segments(&self) -> Vec<u64> {
        let number = |path: &Path| u64::from_str_radix(path.file_stem()?.to_str()?, 16).ok();
        let paths = segments(self.path());
        paths
            .iter()
            .map(|path| number(path).expect("a number"))
            .collect()
    }

    /// Compares the store with the model, before and after a restart.
    #[track_caller]
    pub(super) fn verify(&mut self) {
        self.commit();
        assert!(contents(self.store()) == self.groups, "before the restart");
        self.close();
        assert!(contents(self.store()) == self.groups, "after the restart");
    }
}
