//! The entry point of every deletion. It gathers the facts about a replica, lets [`decide`] judge
//! the evidence, and starts the deletion if that allows it.

use crate::host::catalog::{Cause, Origin};
use crate::host::error::GroupError;
use crate::host::groups::deletion::{Deletion, Evidence, ReplicaData, ReplicaFacts, decide};
use crate::host::groups::driver::Driver;
use crate::host::groups::lifecycle::identity::is_foreign;
use crate::host::groups::slots::{Hosted, Slot};
use crate::host::groups::state::Groups;
use crate::id::GroupId;
use crate::replica::requests::request::ReplicaKey;

impl<D: Driver> Groups<D> {
    /// Begins to delete this host's replica, as if its disk were lost.
    ///
    /// # Errors
    /// If the host has no replica of the group.
    pub fn discard(&mut self, group: GroupId) -> Result<(), GroupError> {
        let key = self.slots.key_of(group).ok_or(GroupError::Unknown(group))?;
        self.delete_on(key, &Evidence::DiscardRequest);
        Ok(())
    }

    /// Deletes a replica if the evidence allows it. Returns whether it does.
    pub(super) fn delete_on(&mut self, key: ReplicaKey, evidence: &Evidence) -> bool {
        let deletion = self
            .facts_of(key)
            .and_then(|facts| self.conclude(key, &facts, evidence));
        if let Some(deletion) = deletion {
            self.delete(key, deletion.tombstone, deletion.disposal);
        }
        deletion.is_some()
    }

    /// As [`Self::delete_on`], for a replica that is taken out of its slot because it is handling
    /// an input.
    pub(super) fn delete_running_on(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        evidence: &Evidence,
    ) -> bool {
        let deletion = self.conclude(hosted.key, &self.facts(hosted), evidence);
        if let Some(deletion) = deletion {
            self.delete_running(hosted, deletion.tombstone, deletion.disposal);
        }
        deletion.is_some()
    }

    /// Calls `decide`. If the replica is deleted for a reason other than the group's destruction,
    /// fails the callers that wait for a destruction, so that they do not mistake this deletion for
    /// it.
    fn conclude(
        &mut self,
        key: ReplicaKey,
        facts: &ReplicaFacts,
        evidence: &Evidence,
    ) -> Option<Deletion> {
        let deletion = decide(facts, evidence)?;
        let group = self.slots.get(key)?.info.id;
        match deletion.tombstone.cause {
            Cause::Removed(_) => {
                self.remember_members(group, facts.membership.clone());
                self.fail_destruction(group, GroupError::NotAMember(group));
            }
            Cause::Discarded => self.fail_destruction(group, GroupError::Deleted(group)),
            Cause::Destroyed | Cause::DestroyedInLog { .. } | Cause::DestroyedBy { .. } => {
                self.agenda.destroying.remove(&group);
            }
        }
        Some(deletion)
    }

    /// The facts about a replica in any stage.
    pub(in crate::host::groups) fn facts_of(&self, key: ReplicaKey) -> Option<ReplicaFacts> {
        let slot = self.slots.get(key)?;
        if let Some(hosted) = slot.hosted() {
            return Some(self.facts(hosted));
        }
        if let Some(facts) = &slot.facts {
            return Some(ReplicaFacts::clone(facts));
        }
        let origin = self.origin_of(key);
        let tombstone = slot.tombstone.as_deref();
        Some(ReplicaFacts {
            node: self.id(),
            founding: tombstone.map_or(origin.founding(), |tombstone| tombstone.founding),
            epoch: tombstone.map_or(origin.epoch, |tombstone| tombstone.epoch),
            is_revived: origin.is_revived,
            membership_at: origin.since,
            membership: origin.membership,
            leader: None,
            contents: match slot.is_stored {
                true => ReplicaData::Unread,
                false => ReplicaData::Nothing,
            },
        })
    }

    /// The facts about a running replica.
    pub(super) fn facts(&self, hosted: &Hosted<D::Workers>) -> ReplicaFacts {
        let origin = self.origin_of(hosted.key);
        let raft = hosted.replica.raft();
        let (at, in_force) = raft.membership_in_force();
        let is_empty = hosted.has_no_data() && !raft.has_lost_its_log();

        // Prefer the log to an origin (the catalog's record of the replica's creation) with a
        // different bootstrap ID. That can happen because a lost record is replaced by that of any
        // host which lists this one as a member.
        let since = match is_foreign(hosted, origin.founding()) {
            true => at,
            false => origin.since,
        };
        let membership = match at < since || in_force.members().is_empty() {
            true => origin.membership,
            false => Some(raft.membership()),
        };

        ReplicaFacts {
            node: self.id(),
            founding: hosted.founding(),
            epoch: hosted.epoch,
            is_revived: origin.is_revived,
            membership_at: at.max(since),
            membership,
            leader: raft.leadership().leader,
            contents: match is_empty {
                true => ReplicaData::Nothing,
                false => ReplicaData::Log(raft.history()),
            },
        }
    }

    pub(super) fn origin_of(&self, key: ReplicaKey) -> Origin {
        let slot = self.slots.get(key);
        slot.map(Slot::read_origin).unwrap_or_default()
    }
}
