//! The store of a host. A commit takes time, and a crash keeps a prefix of each group's calls since the last one.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId, Incarnation, LogId, LogIndex};
use raft_core::internal::LOST_RECORD;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    HostStore, LogBounds, LogReader, LogStore, SnapshotRead, SnapshotSink, SnapshotStore,
    StableKey, StableRecord, StableStore, StoreError, Stores,
};
use raft_core::{FormerIncarnations, HardState, Identity};

use crate::node::disk::Image;
use crate::node::stores::LentDisk;
use crate::rng::Chance;

/// A handle to the disk of one host.
#[derive(Clone, Default)]
pub(super) struct Store(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    groups: BTreeMap<GroupId, Stored>,
    /// The logs that were erased or wiped. A leader may still count their acknowledgements.
    former: Vec<(GroupId, Incarnation, LentDisk)>,
    fails_commit: bool,
}

/// The durable data of one group, and the calls that are not durable.
#[derive(Default)]
struct Stored {
    record: Option<Bytes>,
    stable: BTreeMap<&'static str, Vec<u8>>,
    disk: LentDisk,
    calls: Vec<Call>,
    /// Whether the data cannot be opened until they are erased.
    is_corrupt: bool,
}

enum Call {
    Put(Bytes),
    Erase,
    Set(StableKey, Vec<u8>),
    Append(Entry),
    Truncate(LogIndex),
    Purge(ChainLink),
}

/// The log store and the stable store of one group.
#[derive(Clone)]
struct OfGroup(Store, GroupId);

/// Receives a snapshot as it writes one.
struct Snapshots(LentDisk);

/// The error of a group whose data are corrupt.
pub(super) fn corruption() -> StoreError {
    StoreError::damaged("the simulated disk", "a replica", &"a simulated fault")
}

impl Store {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn call(&self, group: GroupId, call: Call) -> Result<(), StoreError> {
        let mut contents = self.contents();
        contents.groups.entry(group).or_default().calls.push(call);
        Ok(())
    }

    /// Ends a commit. [`HostStore::commit`] only begins it, and the simulator holds back its reports until now.
    pub(super) fn end_commit(&self) {
        self.keep(|count| count);
    }

    pub(super) fn fail_next_commit(&self) {
        self.contents().fails_commit = true;
    }

    /// The power fails.
    pub(super) fn crash(&self, chance: &mut Chance) {
        self.contents().fails_commit = false;
        self.keep(|count| usize::try_from(chance.below(count as u64 + 1)).unwrap_or(0));
    }

    /// Makes so many of each group's calls durable, and drops the others.
    fn keep(&self, mut count: impl FnMut(usize) -> usize) {
        let Contents { groups, former, .. } = &mut *self.contents();
        for (group, stored) in groups.iter_mut().filter(|(_, it)| !it.calls.is_empty()) {
            stored.calls.truncate(count(stored.calls.len()));
            stored.sync(*group, former);
        }
    }

    /// Replaces the disk by an empty one.
    pub(super) fn wipe(&self) {
        let groups: Vec<GroupId> = self.contents().groups.keys().copied().collect();
        for group in groups {
            self.forget(group);
        }
    }

    /// Does what the rebuild of a corrupt store does to a group that has lost data. It keeps the group's record, and
    /// perhaps its snapshots and the knowledge of its last incarnation.
    pub(super) fn rebuild(&self, group: GroupId, chance: &mut Chance) {
        let (identity, before) = {
            let own = OfGroup(self.clone(), group);
            let before = FormerIncarnations::load(&own).expect("it is in memory");
            (Identity::load(&own).expect("it is in memory"), before)
        };
        let Some(identity) = identity else { return };
        let mut former = match chance.below(4) {
            0 => FormerIncarnations::new(None, None, "simulated"),
            _ => FormerIncarnations::new(Some(identity), before, "simulated"),
        };
        former.unknown |= chance.coin();
        let keeps_snapshots = former.identity.is_some() && chance.coin();
        let lost = self.lose(group);
        let disk = LentDisk::default();
        *disk.disk() = lost
            .disk
            .disk()
            .durable()
            .rebuilt(former.clone(), keeps_snapshots);
        let rebuilt = Stored {
            record: lost.record,
            disk,
            ..Stored::default()
        };
        self.contents().groups.insert(group, rebuilt);
        let incarnation = Incarnation::new(chance.number().max(1));
        let identity = Identity {
            incarnation,
            ..identity
        };
        self.claim(identity, &former);
    }

    /// Removes everything of one group, also its record, and returns it.
    fn lose(&self, group: GroupId) -> Stored {
        let Contents { groups, former, .. } = &mut *self.contents();
        let lost = groups.remove(&group).unwrap_or_default();
        former.extend(lost.incarnation().map(|it| (group, it, lost.disk.clone())));
        lost
    }

    /// Corruption has taken every trace of a group, so the rebuilt store lacks the group.
    pub(super) fn forget(&self, group: GroupId) {
        self.lose(group);
    }

    /// Corruption has taken the record of a group, and the rebuilt store still lists the group.
    pub(super) fn lose_record(&self, group: GroupId) {
        self.contents().groups.entry(group).or_default().record = Some(LOST_RECORD.into());
    }

    pub(super) fn has_lost_record(&self, group: GroupId) -> bool {
        (self.contents().groups.get(&group))
            .is_some_and(|it| it.record.as_deref() == Some(LOST_RECORD))
    }

    pub(super) fn corrupt(&self, group: GroupId) {
        self.contents().groups.entry(group).or_default().is_corrupt = true;
    }

    pub(super) fn is_corrupt(&self, group: GroupId) -> bool {
        (self.contents().groups.get(&group)).is_some_and(|it| it.is_corrupt)
    }

    /// Gives stores their owner. The start of a replica would do that, with an incarnation that no seed determines.
    pub(super) fn claim(&self, identity: Identity, former: &FormerIncarnations) {
        let mut own = OfGroup(self.clone(), identity.group);
        let saved = former.save(&mut own).and_then(|()| identity.save(&mut own));
        saved.expect("it is in memory");
    }

    /// The incarnation of the group's durable data, if it has any.
    pub(super) fn incarnation(&self, group: GroupId) -> Option<Incarnation> {
        self.contents().groups.get(&group)?.incarnation()
    }

    /// Calls `with` with the durable log of a group.
    pub(super) fn with_image<T>(&self, group: GroupId, with: impl FnOnce(&Image) -> T) -> T {
        let mut contents = self.contents();
        let disk = contents.groups.entry(group).or_default().disk.disk();
        with(disk.durable())
    }

    /// Whether this incarnation has the entry, or had it at its end.
    pub(super) fn has_held(&self, group: GroupId, of: Incarnation, link: ChainLink) -> bool {
        let holds = |disk: &LentDisk| disk.disk().durable().holds(link);
        let contents = self.contents();
        let stored = contents.groups.get(&group);
        stored.is_some_and(|it| it.incarnation() == Some(of) && holds(&it.disk))
            || (contents.former.iter()).any(|it| (it.0, it.1) == (group, of) && holds(&it.2))
    }
}

impl Stored {
    fn incarnation(&self) -> Option<Incarnation> {
        let record = self.stable.get(StableKey::Identity.name())?;
        Some(Identity::from_record(record).ok()?.incarnation)
    }

    fn sync(&mut self, group: GroupId, former: &mut Vec<(GroupId, Incarnation, LentDisk)>) {
        for call in std::mem::take(&mut self.calls) {
            match call {
                Call::Put(record) => self.record = Some(record),
                Call::Erase => {
                    let disk = std::mem::take(&mut self.disk);
                    former.extend(self.incarnation().map(|it| (group, it, disk)));
                    self.stable.clear();
                    self.is_corrupt = false;
                }
                Call::Set(key, value) => {
                    if key == StableKey::HardState {
                        let state = HardState::from_record(&value).expect("it was just encoded");
                        self.disk.disk().durable_mut().hard_state = state;
                    }
                    self.stable.insert(key.name(), value);
                }
                Call::Append(entry) => self.disk.disk().durable_mut().append(&[entry]),
                Call::Truncate(from) => self.disk.disk().durable_mut().truncate(from),
                Call::Purge(through) => self.disk.disk().durable_mut().purge(through),
            }
        }
    }
}

impl HostStore for Store {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let contents = self.contents();
        let groups = contents.groups.iter();
        // The data of a lone node have no record.
        let record = |it: &Stored| (it.record.clone()).or(it.incarnation().map(|_| Bytes::new()));
        let records = groups.filter_map(|(group, it)| Some((*group, record(it)?)));
        Ok(records.collect())
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.call(group, Call::Put(Bytes::copy_from_slice(record)))
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        if self.is_corrupt(group) {
            return Err(corruption());
        }
        let own = OfGroup(self.clone(), group);
        Ok(Stores {
            snapshots: Arc::new(Snapshots(own.disk())),
            log: Box::new(own.clone()),
            stable: Box::new(own),
        })
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.call(group, Call::Erase)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        match std::mem::take(&mut self.contents().fails_commit) {
            true => Err(StoreError::io("the simulated disk", "commit")(
                io::Error::other("a simulated failure"),
            )),
            false => Ok(()),
        }
    }

    fn may_repair(&self) -> bool {
        true
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        let contents = self.contents();
        let sizes = contents.groups.iter().map(|(group, stored)| {
            let disk = stored.disk.disk();
            let entries = disk.durable().entries.iter();
            (*group, entries.map(Entry::record_bytes).sum::<usize>())
        });
        let sizes: Vec<_> = sizes.filter(|(_, bytes)| *bytes > 0).collect();
        let is_crowded = sizes.iter().map(|(_, bytes)| *bytes as u64).sum::<u64>() > log_bytes_max;
        let named = sizes.iter().filter(|_| is_crowded);
        named.map(|(group, _)| *group).collect()
    }
}

impl OfGroup {
    fn disk(&self) -> LentDisk {
        let mut contents = self.0.contents();
        contents.groups.entry(self.1).or_default().disk.clone()
    }
}

impl LogStore for OfGroup {
    /// Only a start asks, and nothing of its log is staged then.
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        self.disk().bounds()
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        (entries.iter()).try_for_each(|entry| self.0.call(self.1, Call::Append(entry.clone())))
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.0.call(self.1, Call::Truncate(from))
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.0.call(self.1, Call::Purge(through))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let Contents { groups, former, .. } = &mut *self.0.contents();
        groups.entry(self.1).or_default().sync(self.1, former);
        Ok(())
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(self.disk()))
    }
}

impl StableStore for OfGroup {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        let mut contents = self.0.contents();
        let stored = contents.groups.entry(self.1).or_default();
        let staged = stored.calls.iter().rev().find_map(|call| match call {
            Call::Set(set, value) if *set == key => Some(value),
            _ => None,
        });
        Ok(staged.or(stored.stable.get(key.name())).cloned())
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.set_with_log(key, value)?;
        self.sync()
    }

    fn set_with_log(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.0.call(self.1, Call::Set(key, value.to_vec()))
    }
}

impl SnapshotStore for Snapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.0.list()
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.0.create(header)
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        self.0.open(last)
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.0.retain(keep, through)
    }
}
