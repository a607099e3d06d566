//! Manages the copies that a host keeps of deleted replicas: lists them, brings one back as a
//! replica, and drops them when they expire, unless their group may still need them.
//!
//! ```text
//! bring back   delete what the host has of the group -> fill the stores -> store the record -> remove the copy -> start
//! ```
//!
//! While a copy is being brought back, the host's catalog shows an unfinished deletion, until the
//! replica's catalog record is stored. So after a crash the host erases the half-filled stores, and
//! keeps the tombstone (the record of the deletion) and the copy.

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::host::catalog::{Entry, LOST_RECORD};
use crate::host::error::GroupError;
use crate::host::groups::copy_index::{DropReply, Return, copy_failed};
use crate::host::groups::deletion::Disposal;
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::Hosted;
use crate::host::groups::state::Groups;
use crate::host::health::{CopySums, Finding};
use crate::host::machines::GroupInfo;
use crate::host::set_aside::job::{CopyDone, CopyJob, CopyOutcome, Fill, Step};
use crate::host::set_aside::listing::{ReplicaCopy, StoredCopies};
use crate::host::set_aside::storage::Name;
use crate::host::status::HostEvent;
use crate::host::work::{LifecycleJob, LifecycleStep, LogJob};
use crate::id::GroupId;
use crate::replica::requests::request::ReplicaKey;
use crate::store::{StoreError, Stores};

const PAGE_MAX: usize = 1_000;
/// The largest number of groups in `CopySums::groups`.
const NAMED_GROUPS_MAX: usize = 10;
/// The time until an expired copy that is still needed, or whose removal has failed, is looked at
/// again.
const DROP_PAUSE: Duration = Duration::from_secs(60);

impl<D: Driver> Groups<D> {
    /// Takes over the stored copies, before any replica is deleted. Without this call, copies are
    /// kept in memory.
    pub(in crate::host) fn open_copies(&mut self, mut stored: StoredCopies) {
        self.copies.storage = Arc::new(stored.storage);
        let limits = &self.settings.limits;
        stored.copies.sort_by_key(|(copy, _)| Reverse(copy.number));
        let mut bytes = 0;
        for (copy, age) in stored.copies {
            bytes += copy.bytes;
            // If the size limit was lowered, the oldest copies expire at once.
            let left = match bytes <= limits.set_aside_bytes_max {
                true => limits.set_aside_age_max.saturating_sub(age),
                false => Duration::ZERO,
            };
            let name = copy.name();
            self.copies.insert(copy, self.now + left);
            self.copies.end_use(name);
        }
    }

    /// A page of the copies whose number is greater than `after`.
    pub fn list_copies(&self, after: u64) -> Vec<ReplicaCopy> {
        let later = self
            .copies
            .held
            .range((Bound::Excluded(after), Bound::Unbounded));
        let page = later.take(PAGE_MAX).map(|(_, held)| ReplicaCopy {
            expires_in: Some(match held.is_overdue {
                true => Duration::ZERO,
                false => held.expires_at.since(self.now),
            }),
            ..held.copy.clone()
        });
        page.collect()
    }

    /// Begins to make a copy the host's replica.
    ///
    /// # Errors
    /// If there is no such copy, or the host has a replica that may have data, or no room.
    pub fn bring_back(&mut self, group: GroupId, number: u64) -> Result<(), GroupError> {
        let name = Name { number, group };
        let copy = self.copies.begin_use(name)?.copy.clone();
        if let Err(error) = self.make_way(&copy) {
            self.copies.end_use(name);
            return Err(error);
        }
        self.copies.returns.insert(
            group,
            Return {
                name,
                origin: Bytes::new(),
                deletion: None,
            },
        );
        Ok(())
    }

    /// Begins a deletion that empties the group's stores and its machine, so that `copy` can be
    /// written to them.
    fn make_way(&mut self, copy: &ReplicaCopy) -> Result<(), GroupError> {
        if let Some(problem) = copy.problem.as_ref().filter(|_| copy.cause.is_empty()) {
            return Err(copy_failed(copy.name(), problem));
        }
        let key = match self.slots.key_of(copy.group) {
            Some(key) if self.runs_empty(key) => key,
            Some(_) => {
                let reason = "this host has a replica of the group, which may have data. If the leader has repaired it, \
                              the copy is not needed: use `raftctl drop-copy`. Otherwise discard it first";
                return Err(copy_failed(copy.name(), reason));
            }
            None => {
                self.check_room()?;
                self.slots
                    .insert(GroupInfo::new(copy.group, &copy.label), Bytes::new())
                    .key
            }
        };
        match self.tombstones.remove(&copy.group) {
            Some(tombstone) => self.delete(key, tombstone, Disposal::SetAside),
            None => self.discard(copy.group)?,
        }
        Ok(())
    }

    fn runs_empty(&self, key: ReplicaKey) -> bool {
        let slot = self.slots.get(key).filter(|slot| slot.tombstone.is_none());
        let hosted = slot.and_then(|slot| slot.hosted());
        hosted.is_some_and(Hosted::has_no_data)
    }

    /// Handles the opened stores of a replica that does not run. If they are not erased yet, they
    /// are saved to a copy. Otherwise they are filled from the copy that is being brought back.
    pub(in crate::host::groups) fn on_stores_lent(
        &mut self,
        key: ReplicaKey,
        stores: Result<Stores, StoreError>,
    ) {
        let Some(group) = self.slots.get(key).map(|slot| slot.info.id) else {
            return;
        };
        if !self.copies.erasure(group).is_irreversible {
            return self.save(key, stores);
        }
        let returning = self.copies.returns.get(&group);
        if let Some(held) =
            returning.and_then(|returning| self.copies.held.get(&returning.name.number))
        {
            let fill = Fill {
                stores,
                owner: self.settings.identity,
                bytes: held.copy.bytes,
            };
            self.work_on_copy(key, held.copy.name(), Step::Fill(fill));
        }
    }

    pub(super) fn work_on_copy(&mut self, key: ReplicaKey, name: Name, step: Step) {
        let storage = Arc::clone(&self.copies.storage);
        let kind = LifecycleStep::Copy(Box::new(CopyJob {
            storage,
            name,
            step,
        }));
        self.driver.run(LifecycleJob { key, kind });
    }

    pub(in crate::host::groups) fn on_copy_done(&mut self, key: ReplicaKey, done: CopyDone) {
        let CopyDone { name, outcome } = done;
        match outcome {
            _ if self.stop.is_some() => {}
            CopyOutcome::Saved(saved) => self.on_saved(key, saved),
            CopyOutcome::Kept(kept) => self.on_kept(key, name, kept),
            CopyOutcome::Filled(filled) => self.on_filled(key, name, filled),
            CopyOutcome::Retired(retired) => self.on_retired(key, name, retired),
            CopyOutcome::Dropped(dropped) => self.on_dropped(name, dropped),
        }
    }

    fn on_filled(&mut self, key: ReplicaKey, name: Name, filled: Result<Bytes, String>) {
        match (filled, self.copies.returns.get_mut(&name.group)) {
            (Ok(origin), Some(returning)) => {
                returning.origin = origin.clone();
                let group = name.group;
                let record = match origin.is_empty() {
                    true => Bytes::from_static(LOST_RECORD),
                    false => Entry::Replica(origin).encode(group, self.settings.identity),
                };
                self.log_awaited(LogJob::Record {
                    key,
                    group,
                    record,
                    erases: false,
                });
            }
            (Err(reason), Some(_)) => {
                self.copies.returns.remove(&name.group);
                let erasure = self.copies.erasure(name.group);
                erasure.pending = Some(name);
                erasure.failed_return = Some(copy_failed(name, reason));
                self.begin_erasure(key);
            }
            (_, None) => {} // Only a return fills stores.
        }
    }

    /// Removes the copy of a replica that was brought back, now that its catalog record is durable.
    pub(super) fn on_returned(&mut self, key: ReplicaKey, group: GroupId) {
        if let Some(returning) = self.copies.returns.get(&group) {
            self.work_on_copy(key, returning.name, Step::Retire);
        }
    }

    fn on_retired(&mut self, key: ReplicaKey, name: Name, retired: Result<(), String>) {
        let Name { group, number } = name;
        let returning = self.copies.returns.remove(&group);
        let Some((returning, held)) = returning.zip(self.copies.held.get(&number)) else {
            return;
        };

        tracing::info!(%group, copy = number, "brought back a replica");
        let info = GroupInfo::new(group, &held.copy.label);
        if let Err(error) = retired {
            tracing::warn!(%group, error, "the files of a copy stay until the host restarts");
        }

        // Keep an incomplete copy, because it may have data that the replica lacks.
        match held.copy.problem {
            Some(_) => self.copies.end_use(name),
            None => self.copies.remove(name),
        }
        self.copies.erasures.remove(&group);
        self.slots.remove(key);

        if returning.origin.is_empty() {
            self.await_label(group);
            self.driver.publish(HostEvent::Failed {
                group,
                error: GroupError::LabelLost(group),
            });
        } else {
            let slot = self.slots.insert(info, returning.origin);
            slot.is_stored = true;
            let key = slot.key;
            self.start(key);
        }

        if let Some((key, tombstone)) = self.slots.key_of(group).zip(returning.deletion) {
            // The deletion was decided without knowing the data that has come back, so keep a copy.
            self.delete(key, tombstone, Disposal::SetAside);
        }
    }

    /// Begins to erase a copy.
    pub(in crate::host) fn drop_copy(&mut self, group: GroupId, number: u64, caller: DropReply) {
        let name = Name { number, group };
        match self.copies.begin_use(name) {
            Ok(held) => {
                held.caller = Some(caller);
                self.begin_drop(name);
            }
            // Fails if the caller has gone.
            Err(error) => drop(caller.send(Err(error))),
        }
    }

    fn begin_drop(&mut self, name: Name) {
        // The job concerns no replica, so its key is not used.
        self.work_on_copy(ReplicaKey::first_at(0), name, Step::Drop);
    }

    fn on_dropped(&mut self, name: Name, dropped: Result<(), String>) {
        let Name { group, number } = name;
        let Some(held) = self.copies.held.get_mut(&number) else {
            return;
        };
        let caller = held.caller.take();
        if let Err(error) = &dropped {
            tracing::error!(%group, copy = number, error, "failed to erase the copy of a replica");
            held.expires_at = held.expires_at.max(self.now + DROP_PAUSE);
            self.copies.end_use(name);
        } else {
            tracing::info!(%group, copy = number, "erased the copy of a replica");
            self.copies.remove(name);
        }
        if let Some(caller) = caller {
            // Fails if the caller has gone.
            let _ = caller.send(dropped.map_err(|reason| copy_failed(name, reason)));
        }
    }

    /// Whether the copy may have the last data of its group, because this host knows neither that
    /// the group works, nor that it was destroyed.
    fn may_be_needed(&self, copy: &ReplicaCopy) -> bool {
        if self.slots.key_of(copy.group).is_none() {
            return copy.cause != "destroyed" && self.destruction(copy.group).is_none();
        }

        !self.slots.running(copy.group).is_some_and(|hosted| {
            let counted = &hosted.counted;
            // A group that was bootstrapped anew, or recovered from a lost quorum, may lack entries
            // that the copy has.
            let has_come_as_far = hosted.replica.applied() >= copy.last.index;
            has_come_as_far
                && counted.leader.is_some()
                && counted.judged.has_the_log
                && !counted.judged.has(Finding::Electing)
        })
    }

    pub(in crate::host::groups) fn copy_sums(&self) -> CopySums {
        let mut sums = CopySums::default();
        for held in self.copies.held.values().rev() {
            sums.count += 1;
            sums.bytes += held.copy.bytes;
            sums.overdue += usize::from(held.is_overdue);
            if sums.groups.len() < NAMED_GROUPS_MAX && self.may_be_needed(&held.copy) {
                sums.groups.insert(held.copy.group);
            }
        }
        sums
    }

    fn expire_copy(&mut self, number: u64) {
        let is_needed = self
            .copies
            .held
            .get(&number)
            .is_some_and(|held| self.may_be_needed(&held.copy));
        let Some(held) = self.copies.held.get_mut(&number) else {
            return;
        };
        let name = held.copy.name();
        if !is_needed {
            return self.begin_drop(name);
        }

        if !std::mem::replace(&mut held.is_overdue, true) {
            tracing::info!(group = %name.group, copy = number, "keeping an expired copy until its group is known to work");
        }
        held.expires_at = self.now + DROP_PAUSE;
        self.copies.end_use(name);
    }

    /// Drops one expired copy, and retries one failed deletion. If more are due, the event loop
    /// calls this again at once.
    pub(in crate::host::groups) fn wake_copies(&mut self) {
        if let Some(&(_, number)) = self
            .copies
            .expiries
            .first()
            .filter(|(at, _)| *at <= self.now)
        {
            self.copies.expiries.pop_first();
            self.expire_copy(number);
        }
        if let Some(&(_, group)) = self
            .copies
            .retries
            .first()
            .filter(|(at, _)| *at <= self.now)
        {
            self.copies.set_retry(group, None);
            if let Some(key) = self.slots.key_of(group) {
                self.begin_erasure(key);
            }
        }
    }
}
