//! Creates replicas: when a caller creates a group, and when a group's leader *invites* this host
//! because it has become a member.
//!
//! An invitation always works the same way. A host answers a message for a group that it lacks with
//! the notice `Unknown`. A leader then sends `Create`, and so does a voter before the first
//! election of a new or recovered group. Vote requests and snapshots never create a replica, so a
//! stale member cannot bring one back (rule 197). So a host that has lost its disk gets all its
//! groups back from their leaders.

use bytes::Bytes;

use super::identity::forget_foreign;
use crate::consensus::hosted::Contact;
use crate::host::catalog::{Cause, INITIAL, Origin, Tombstone};
use crate::host::error::GroupError;
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::{Delegation, Hosted, Slot, Stage};
use crate::host::groups::state::{Groups, MEMBERS_MAX, Queue};
use crate::host::link::notice::Notice;
use crate::host::machines::{GroupInfo, INTERNAL_LABEL, is_valid_label};
use crate::id::{GroupId, NodeId, RecoveryEpoch};
use crate::membership::Membership;
use crate::replica::check_initial_membership;
use crate::report::RoleName;

impl<D: Driver> Groups<D> {
    /// Begins to create a group, whose first leader this host becomes.
    ///
    /// # Errors
    /// If the id, the label or the membership cannot be used, or the host has no room.
    pub fn create(&mut self, info: GroupInfo, membership: Membership) -> Result<(), GroupError> {
        let (group, id) = (info.id, self.id());
        let invalid = GroupError::InvalidMembership;
        if !is_valid_label(&info.label) {
            return Err(GroupError::InvalidLabel);
        }
        let members = membership.members().len();
        if members > MEMBERS_MAX {
            return Err(invalid(format!(
                "it has {members} members: name at most {MEMBERS_MAX}"
            )));
        }
        check_initial_membership(&membership, id, self.settings.address_form).map_err(invalid)?;
        if !membership.is_voter(id) {
            return Err(invalid(format!(
                "node {id} is a learner: create the group on a voter"
            )));
        }

        // The tombstone (the record of a deletion) of a replica that was discarded before its
        // bootstrap does not block the ID, so a failed creation may be repeated.
        let blocks = |tombstone: &Tombstone| {
            tombstone.cause != Cause::Discarded || tombstone.founding.is_some()
        };
        if self.slots.key_of(group).is_some() {
            return Err(GroupError::Exists(group));
        } else if self.tombstones.get(&group).is_some_and(blocks) {
            return Err(GroupError::Deleted(group));
        }
        self.check_room_for(&info.label)?;

        let origin = Origin {
            label: info.label.to_string(),
            epoch: RecoveryEpoch::default(),
            since: INITIAL,
            may_bootstrap_alone: membership.voters().len() == 1,
            is_revived: false,
            membership: Some(membership.into()),
        };
        let encoded = origin
            .encode()
            .map_err(|error| invalid(error.to_string()))?;

        let slot = self.slots.insert(info, encoded);
        slot.decoded_origin = Some(Box::new(origin));
        slot.leads_bootstrap = true;
        self.pacing.queue(Queue::Creations).push_back(slot.key);
        Ok(())
    }

    /// Starts a replica whose label was lost with its catalog record, using the label in `info`.
    /// That is done only if `membership` is this host alone, so that no other member could tell the
    /// label.
    pub(in crate::host) fn offer_label(&mut self, info: &GroupInfo, membership: &Membership) {
        let is_alone = membership.members().keys().eq([&self.id()]);
        let slot = self
            .slots
            .key_of(info.id)
            .and_then(|key| self.slots.get(key));
        if let Some(slot) = slot.filter(|slot| slot.has_lost_record())
            && is_alone
            && is_valid_label(&info.label)
        {
            let origin = Origin {
                label: info.label.to_string(),
                ..Origin::default()
            };
            self.restart_with(slot.key, &origin);
        }
    }

    /// For `if_absent`: checks that the existing group has the label that the caller wants. Returns
    /// whether it has a leader.
    pub(in crate::host) fn confirm(&mut self, info: &GroupInfo) -> Result<bool, GroupError> {
        let group = info.id;
        if self.destruction(group).is_some() {
            return Err(GroupError::Deleted(group));
        }
        let slot = self.slots.key_of(group).and_then(|key| self.slots.get(key));
        // The replica may have been deleted in favour of a concurrent creation, whose leader will
        // create it again. So the caller keeps waiting.
        let Some(slot) = slot.filter(|slot| slot.tombstone.is_none()) else {
            return Ok(false);
        };
        if slot.has_lost_record() {
            return Ok(false);
        }
        if slot.info.label != info.label {
            let label = slot.info.label.to_string();
            return Err(GroupError::DifferentLabel { group, label });
        }
        Ok(slot
            .hosted()
            .is_some_and(|hosted| hosted.replica.raft().leadership().leader.is_some()))
    }

    fn check_room_for(&mut self, label: &str) -> Result<(), GroupError> {
        match label {
            INTERNAL_LABEL => Ok(()),
            _ => self.check_room(),
        }
    }

    pub(super) fn check_room(&mut self) -> Result<(), GroupError> {
        let groups_max = self.settings.limits.groups_max;
        if self.slots.len() - self.slots.internal().count() < groups_max {
            return Ok(());
        }
        self.counters.groups_declined += 1;
        Err(GroupError::TooMany { groups_max })
    }

    /// Answers `peer`, which has sent something for a group that does not run here.
    pub(in crate::host::groups) fn say_unknown(&mut self, peer: NodeId, group: GroupId) {
        let slot = self.slots.key_of(group).and_then(|key| self.slots.get(key));
        let destruction = self.destruction_notice(group);
        // Do not answer while the replica is starting or being deleted: the resulting invitation
        // would be dropped, and repeated only much later. The peer's next message triggers a new
        // answer.
        let is_changing = slot.is_some_and(|slot| match slot.stage {
            Stage::Queued | Stage::Starting(_) => true,
            Stage::Running(_) | Stage::Stopped(_) => false,
            Stage::Closing(..)
            | Stage::Copying
            | Stage::Erasing
            | Stage::DeletingMachine
            | Stage::Completing(_) => slot.tombstone.is_some() && destruction.is_none(),
        });
        if is_changing || !self.has_room_for_notices(peer) {
            return;
        }
        // Ask the peer for the lost label. Only a leader would send it in an invitation, and the
        // group may need this replica to elect one.
        if slot.is_some_and(Slot::has_lost_record) {
            self.notify(peer, group, Notice::Identify(None));
        }
        self.notify(peer, group, destruction.unwrap_or(Notice::Unknown));
    }

    pub(in crate::host::groups) fn on_unknown(&mut self, from: NodeId, group: GroupId) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        self.visit(key, |groups, hosted| {
            forget_foreign(hosted, from);
            groups.update_peers(hosted);
            if hosted
                .peer_state(from)
                .is_some_and(|peer_state| peer_state.delegation == Delegation::None)
            {
                groups.invite(hosted, from);
            }
        });
    }

    pub(in crate::host::groups) fn may_invite(hosted: &Hosted<D::Workers>) -> bool {
        let raft = hosted.replica.raft();
        raft.leadership().role == RoleName::Leader
            || (raft.needs_every_vote() && raft.membership_in_force().0 >= hosted.since)
    }

    /// Asks a member to create its replica, and sends it nothing else until it has.
    pub(in crate::host::groups) fn invite(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        peer: NodeId,
    ) {
        if !Self::may_invite(hosted) {
            return;
        }
        let origin = self.current_origin(hosted);
        if !origin.names(peer) {
            return;
        }
        match origin.encode() {
            Ok(origin) => self.notify(peer, hosted.group, Notice::Create(origin)),
            Err(error) => tracing::error!(group = %hosted.group, %error, "cannot create a replica"),
        }
        if let Some(peer_state) = hosted.peer_state(peer) {
            peer_state.delegation = Delegation::Absent;
            hosted.pace.has_campaigned &=
                !hosted.replica.raft().membership_in_force().1.is_voter(peer);
            hosted.replica.set_contact(peer, Contact::Down);
        }
    }

    pub(in crate::host::groups) fn on_create(
        &mut self,
        from: NodeId,
        group: GroupId,
        encoded: Bytes,
    ) {
        let id = self.id();
        let is_valid = |origin: &Origin| {
            origin.names(id) && origin.has_valid_label() && !origin.may_bootstrap_alone
        };
        let Some(origin) = Origin::decode(&encoded).filter(is_valid) else {
            return tracing::warn!(peer = %from, %group, "dropped an invalid notice from a host");
        };

        let destruction = self.destruction_notice(group);
        if let Some(key) = self.slots.key_of(group) {
            self.learn_label(key, &origin);
            self.ask_for_repair(from, group);
            let present = self.slots.running(group).map(|_| Notice::Present);
            return destruction
                .or(present)
                .map_or((), |notice| self.notify(from, group, notice));
        }

        if self
            .tombstones
            .get(&group)
            .is_some_and(|tombstone| !tombstone.admits(id, &origin))
        {
            return destruction.map_or((), |notice| self.notify(from, group, notice));
        }
        if self.leaves_at.is_some() {
            return;
        }

        match self.check_room_for(&origin.label) {
            Ok(()) => {
                let info = GroupInfo::new(group, &origin.label);
                let slot = self.slots.insert(info, encoded);
                slot.decoded_origin = Some(Box::new(origin));
                let key = slot.key;
                self.start(key);
            }
            Err(error) => self.agenda.declined = Some((group, error.to_string())),
        }
    }

    pub(in crate::host::groups) fn on_present(&mut self, from: NodeId, group: GroupId) {
        // Check without waking the replica, because most `Present` notices are for replicas that
        // have invited nobody.
        let hosted = self.slots.running(group);
        let is_awaited = |hosted: &&Hosted<_>| {
            hosted
                .peer_states
                .iter()
                .any(|peer_state| peer_state.delegation == Delegation::Absent)
        };
        let Some(key) = hosted.filter(is_awaited).map(|hosted| hosted.key) else {
            return;
        };
        self.visit(key, |_, hosted| {
            if let Some(peer_state) = hosted
                .peer_state(from)
                .filter(|peer_state| peer_state.delegation == Delegation::Absent)
            {
                peer_state.delegation = Delegation::None;
                hosted.pace.failures = 0;
                hosted.replica.set_contact(from, Contact::Plain);
            }
        });
    }
}
