//! The directory's state machine, and the shared copies through which the rest of the host reads
//! it.
//!
//! Look-ups take a read lock on a copy, so they never pass through the event loop.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::id::GroupId;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    CommandVersions, Committed, SnapshotView, StateMachine, StateMachineError,
};
use tokio::sync::Notify;

use super::command::Command;
use super::format::command_versions;
use super::records::{DirectoryData, Phase};
use super::restores::RestoreChange;
use crate::api::directory::HostState;
use crate::api::restore::Subject;

/// This host's copies of the directory, and of former ones. A clone is a handle to the same copies.
#[derive(Clone, Default)]
pub(crate) struct Copies {
    /// A copy outlasts its replica, because it may be all that is left of a directory.
    by_id: Arc<Mutex<BTreeMap<GroupId, Arc<LocalCopy>>>>,
    /// Notified when any copy has changed.
    pub(crate) changed: Arc<Notify>,
}

/// The state of one replica of a directory.
#[derive(Default)]
pub(crate) struct LocalCopy {
    state: RwLock<DirectoryData>,
    /// Incremented with each change.
    revision: AtomicU64,
    /// The groups whose records have changed since the `watch` task last emptied this backlog.
    pub(crate) news: Mutex<Backlog>,
}

/// The groups that a task has yet to examine. With `has_all`, it must examine every group.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) groups: BTreeSet<u64>,
    pub(crate) has_all: bool,
}

struct Machine {
    copy: Arc<LocalCopy>,
    changed: Arc<Notify>,
}

impl Copies {
    pub(crate) fn get(&self, id: GroupId) -> Option<Arc<LocalCopy>> {
        self.by_id.lock().get(&id).cloned()
    }

    /// The newest directory comes first.
    pub(crate) fn all(&self) -> Vec<(GroupId, Arc<LocalCopy>)> {
        self.by_id.lock().clone().into_iter().rev().collect()
    }

    pub(crate) fn drop_before(&self, id: GroupId) {
        self.by_id.lock().retain(|other, _| *other >= id);
    }
}

impl StateMachines for Copies {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let copy = Arc::new(LocalCopy::default());
        copy.news.lock().has_all = true;
        self.by_id.lock().insert(group.id, Arc::clone(&copy));
        let changed = Arc::clone(&self.changed);
        Ok(Box::new(Machine { copy, changed }))
    }
}

impl LocalCopy {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, DirectoryData> {
        self.state.read()
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn write(&self) -> RwLockWriteGuard<'_, DirectoryData> {
        let state = self.state.write();
        self.revision.fetch_add(1, Ordering::Release);
        state
    }
}

impl StateMachine for Machine {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut state = self.copy.write();
        let mut responses = Vec::with_capacity(batch.len());
        for committed in batch {
            let command = Command::decode(&committed.command)?;
            let rejection = state.apply(&command).err();
            responses.push(rejection.map(Bytes::from).unwrap_or_default());
            let mut news = self.copy.news.lock();
            match command {
                Command::Group(id, _) => drop(news.groups.insert(id)),
                Command::BeginCensus { .. } | Command::EndCensus => news.has_all = true,
                Command::Host(..) | Command::Hosts(_) | Command::Upgrade | Command::Restore(_) => {}
            }
        }
        self.changed.notify_one();
        Ok(responses)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.copy.read().encode()?))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let state = DirectoryData::decode(from)?;
        *self.copy.write() = state;
        self.copy.news.lock().has_all = true;
        self.changed.notify_one();
        Ok(())
    }

    fn command_versions(&self) -> CommandVersions {
        command_versions()
    }

    fn backup_kind(&self) -> String {
        "cluster directory".to_owned()
    }
}

impl DirectoryData {
    /// Applies one command. The error is a human-readable reason for rejecting it.
    pub(super) fn apply(&mut self, command: &Command) -> Result<(), String> {
        match command {
            Command::BeginCensus { epoch } => self.begin_census(*epoch),
            Command::EndCensus => self.end_census(),
            Command::Host(id, change) => {
                let host = self.revised_host(*id, change)?;
                if host.state == HostState::Retired {
                    // A retired host can no longer clear its own notes in the group records.
                    for group in self.groups.values_mut() {
                        group.notes.remove(id);
                    }
                }
                self.hosts.insert(*id, host);
            }
            Command::Group(id, change) => {
                let group = self.revised_group(*id, change)?;
                let before = self.groups.insert(*id, group);
                self.recall_members(*id);
                if before.is_some_and(|it| it.phase == Phase::Forgotten) {
                    self.keep_if_returned(*id);
                }
            }
            Command::Hosts(changes) => self.hosts = self.revised_hosts(changes)?,
            Command::Upgrade => self.is_upgraded = true,
            Command::Restore(change) => self.change_restores(change)?,
        }
        Ok(())
    }

    /// Handles a forgotten group that becomes live again while a restore has reserved its name or
    /// id. The group has data, so this marks it as the reservation's former group, which cancelling
    /// the restore does not destroy.
    fn keep_if_returned(&mut self, id: u64) {
        let Some(entry) = self.groups.get(&id) else {
            return;
        };

        let subject = Subject::of(id, &entry.label);
        if let Some(holder) = self.holder(&subject)
            && holder.is_live
            && holder.lineage.id == id
        {
            self.restores.set_former(&subject, holder.lineage);
        }
    }

    fn change_restores(&mut self, change: &RestoreChange) -> Result<(), String> {
        let is_for_census = matches!(change, RestoreChange::Inherit { .. });
        if is_for_census == self.is_complete {
            return Err("the cluster directory was rebuilt meanwhile: try again".into());
        }

        if let RestoreChange::Restored(group, _) = change
            && let Some(entry) = self.groups.get(&group.id)
        {
            self.restores
                .drop_released(&Subject::of(group.id, &entry.label));
        }

        let holder = match change {
            RestoreChange::Group { subject, .. } => self.holder(subject),
            _ => None,
        };
        self.restores.apply(change, holder)
    }

    /// Whether a command would change anything, and so is worth proposing.
    pub(crate) fn is_changed_by(&self, command: &Command) -> bool {
        match command {
            Command::BeginCensus { epoch } => self.census_epoch != Some(*epoch),
            Command::EndCensus => !self.is_complete && self.awaited().is_empty(),
            Command::Host(id, change) => self
                .revised_host(*id, change)
                .is_ok_and(|it| Some(&it) != self.hosts.get(id)),
            Command::Group(id, change) => self
                .revised_group(*id, change)
                .is_ok_and(|it| Some(&it) != self.groups.get(id)),
            Command::Hosts(changes) => self.revised_hosts(changes).is_ok_and(|it| it != self.hosts),
            Command::Upgrade => !self.is_upgraded,
            Command::Restore(_) => true,
        }
    }
}
