//! Creates and deletes replicas as the memberships of their groups change.
//!
//! There is one way to a new replica. A host answers a message for a group that it lacks with `Unknown`. Only a leader, or
//! an initial voter that has nothing else, then sends `Create`. Votes and snapshots create nothing (rule 197). So a host
//! that has lost its disk gets all its groups back from their leaders.
//!
//! A replica is deleted when it knows a committed entry at which it is not a member, and which is later than every
//! membership that it knows (rule 198). Even a wrong deletion would be safe: the next replica has a new incarnation, as
//! after the loss of a disk.

use bytes::Bytes;

use super::deletion::Disposal;
use super::driver::Driver;
use super::slots::{Bond, Hosted, Stage};
use super::state::{Groups, Queue};
use crate::consensus::RoleName;
use crate::consensus::hosted::Contact;
use crate::host::catalog::{Cause, INITIAL, Origin, Tombstone};
use crate::host::error::GroupError;
use crate::host::link::notice::Notice;
use crate::host::machines::GroupInfo;
use crate::id::{FoundingId, GroupId, LogId, NodeId, RecoveryEpoch};
use crate::membership::Membership;
use crate::node::replica::check_initial_membership;
use crate::node::requests::request::ReplicaKey;

impl<D: Driver> Groups<D> {
    /// Begins to create a group, whose first leader this host becomes.
    ///
    /// # Errors
    /// If the id, the label or the membership cannot be used, or the host has no room.
    pub fn create(&mut self, info: GroupInfo, membership: Membership) -> Result<(), GroupError> {
        let (group, id) = (info.id, self.id());
        let invalid = GroupError::InvalidMembership;
        if !info.has_valid_label() {
            return Err(GroupError::InvalidLabel);
        }
        check_initial_membership(&membership, id, self.settings.address_form).map_err(invalid)?;
        if !membership.is_voter(id) {
            return Err(invalid(format!(
                "node {id} is a learner: create the group on a voter"
            )));
        }
        // A creation that has failed may be repeated.
        let blocks = |it: &Tombstone| it.cause != Cause::Discarded || it.founding.is_some();
        if self.slots.key_of(group).is_some() {
            return Err(GroupError::Exists(group));
        } else if self.tombstones.get(&group).is_some_and(blocks) {
            return Err(GroupError::Deleted(group));
        }
        self.check_room()?;
        let origin = Origin {
            label: info.label.to_string(),
            epoch: RecoveryEpoch::default(),
            since: INITIAL,
            membership: Some(membership),
        };
        let origin = origin
            .encode()
            .map_err(|error| invalid(error.to_string()))?;
        let slot = self.slots.insert(info, origin);
        slot.is_founder = true;
        self.pacing.queue(Queue::Creations).push_back(slot.key);
        Ok(())
    }

    fn check_room(&mut self) -> Result<(), GroupError> {
        let groups_max = self.settings.limits.groups_max;
        if self.slots.len() < groups_max {
            return Ok(());
        }
        self.counters.groups_declined += 1;
        Err(GroupError::TooMany { groups_max })
    }

    /// Answers `peer`, which has sent something for a group that does not run here.
    pub(super) fn say_unknown(&mut self, peer: NodeId, group: GroupId) {
        let slot = self.slots.key_of(group).and_then(|key| self.slots.get(key));
        let destruction = self.destruction(group);
        // An invitation would be dropped now, and repeated only much later. The next message asks again.
        let is_changing = slot.is_some_and(|it| match it.stage {
            Stage::Queued | Stage::Starting(_) => true,
            Stage::Running(_) | Stage::Stopped(_) => false,
            Stage::Closing(..) | Stage::Erasing | Stage::DeletingMachine | Stage::Completing(_) => {
                it.tombstone.is_some() && destruction.is_none()
            }
        });
        let backlog = self.neighbors.get(&peer).map(|it| it.link.backlog());
        if !is_changing && backlog.is_some_and(|it| it < self.settings.notices_max) {
            self.notify(peer, group, destruction.unwrap_or(Notice::Unknown));
        }
    }

    /// The notice that the group was destroyed, if it was.
    fn destruction(&self, group: GroupId) -> Option<Notice> {
        let tombstone = match self.slots.key_of(group) {
            Some(key) => self.slots.get(key)?.tombstone.as_deref()?,
            None => self.tombstones.get(&group)?,
        };
        (tombstone.cause == Cause::Destroyed)
            .then_some(Notice::Destroyed(tombstone.founding, tombstone.epoch))
    }

    pub(super) fn on_unknown(&mut self, from: NodeId, group: GroupId) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        self.visit(key, |groups, hosted| {
            groups.retie(hosted);
            if hosted.tie(from).is_some_and(|tie| tie.bond == Bond::None) {
                groups.invite(hosted, from);
            }
        });
    }

    pub(super) fn may_invite(hosted: &Hosted<D::Workers>) -> bool {
        let raft = hosted.replica.raft();
        raft.leadership().role == RoleName::Leader
            || (raft.bootstraps() && raft.membership_in_force().0 == INITIAL)
    }

    /// Asks a member to create its replica, and sends it nothing else until it has.
    pub(super) fn invite(&mut self, hosted: &mut Hosted<D::Workers>, peer: NodeId) {
        let (since, membership) = hosted.replica.raft().membership_in_force();
        let slot = self.slots.get(hosted.key);
        let Some(slot) = slot.filter(|_| Self::may_invite(hosted) && membership.contains(peer))
        else {
            return;
        };
        let origin = Origin {
            label: slot.info.label.to_string(),
            epoch: hosted.epoch,
            since,
            membership: Some(membership.clone()),
        };
        match origin.encode() {
            Ok(origin) => self.notify(peer, hosted.group, Notice::Create(origin)),
            Err(error) => tracing::error!(group = %hosted.group, %error, "cannot create a replica"),
        }
        if let Some(tie) = hosted.tie(peer) {
            tie.bond = Bond::Absent;
            hosted.pace.has_campaigned &=
                !hosted.replica.raft().membership_in_force().1.is_voter(peer);
            hosted.replica.set_contact(peer, Contact::Down);
        }
    }

    pub(super) fn on_create(&mut self, from: NodeId, group: GroupId, encoded: Bytes) {
        if let Some(key) = self.slots.key_of(group) {
            self.discard_if_corrupt(group, key, &encoded);
            let runs = self.slots.get(key).is_some_and(|it| it.hosted().is_some());
            let answer = self.destruction(group).or(runs.then_some(Notice::Present));
            return answer.map_or((), |notice| self.notify(from, group, notice));
        }
        let is_member = |it: &Origin| {
            it.membership
                .as_ref()
                .is_some_and(|it| it.contains(self.id()))
        };
        let origin = Origin::decode(&encoded).filter(is_member);
        let origin = origin.map(|origin| (GroupInfo::new(group, &origin.label), origin));
        let Some((info, origin)) = origin.filter(|(info, _)| info.has_valid_label()) else {
            return tracing::warn!(peer = %from, %group, "dropped an invalid notice from a host");
        };
        if self
            .tombstones
            .get(&group)
            .is_some_and(|it| !it.admits(&origin))
        {
            let answer = self.destruction(group);
            return answer.map_or((), |notice| self.notify(from, group, notice));
        }
        if self.leaves_at.is_none() && self.check_room().is_ok() {
            let key = self.slots.insert(info, encoded).key;
            self.start(key);
        }
    }

    /// Deletes a corrupt replica that its leader has invited. The leader's next invitation creates it again.
    fn discard_if_corrupt(&mut self, group: GroupId, key: ReplicaKey, invitation: &[u8]) {
        if self.repairs.awaits(group, key)
            && let Some(origin) = Origin::decode(invitation)
            && let Some(own) = self.tombstone_of(key, Cause::Discarded)
            && self.repairs.begin(group, self.id(), &own, &origin)
        {
            tracing::warn!(%group, "deleting a corrupt replica: the group's leader creates it again");
            self.delete(key, own, Disposal::SetAsideIfPossible);
        }
    }

    pub(super) fn on_present(&mut self, from: NodeId, group: GroupId) {
        // Most of these notices are for replicas that have invited nobody.
        let hosted = self
            .slots
            .key_of(group)
            .and_then(|key| self.slots.get(key)?.hosted());
        let is_awaited = |hosted: &&Hosted<_>| hosted.ties.iter().any(|it| it.bond == Bond::Absent);
        let Some(key) = hosted.filter(is_awaited).map(|hosted| hosted.key) else {
            return;
        };
        self.visit(key, |_, hosted| {
            if let Some(tie) = hosted.tie(from).filter(|tie| tie.bond == Bond::Absent) {
                tie.bond = Bond::None;
                hosted.pace.failures = 0;
                hosted.replica.set_contact(from, Contact::Plain);
            }
        });
    }

    /// Asks the members whether this replica is still one of them.
    pub(super) fn ask_members(&mut self, hosted: &Hosted<D::Workers>) {
        for tie in &hosted.ties {
            self.notify(tie.peer, hosted.group, Notice::Ask);
        }
    }

    pub(super) fn on_ask(&mut self, from: NodeId, group: GroupId) {
        let hosted = self
            .slots
            .key_of(group)
            .and_then(|key| self.slots.get(key)?.hosted());
        let removal = hosted.and_then(|hosted| {
            Some(Notice::Removed {
                founding: hosted.founding(),
                epoch: hosted.epoch,
                as_of: hosted.replica.raft().absent_as_of(from)?,
            })
        });
        if let Some(notice) = removal.or_else(|| self.destruction(group)) {
            self.notify(from, group, notice);
        }
    }

    pub(super) fn on_removed(
        &mut self,
        group: GroupId,
        founding: Option<FoundingId>,
        epoch: RecoveryEpoch,
        as_of: LogId,
    ) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        self.visit(key, |groups, hosted| {
            let is_same_group = hosted.founding().is_none_or(|own| Some(own) == founding);
            if is_same_group && epoch == hosted.epoch {
                groups.delete_if_removed(hosted, founding, as_of);
            }
        });
    }

    /// At the end of a turn: deletes the replica if its own log has its removal. It first answers its callers.
    pub(super) fn review_membership(&mut self, hosted: &mut Hosted<D::Workers>) {
        let raft = hosted.replica.raft();
        if !hosted.is_member
            && let Some(as_of) = raft.absent_as_of(self.id())
            && hosted.replica.applied() >= as_of.index
        {
            self.delete_if_removed(hosted, raft.founding(), as_of);
        }
    }

    fn delete_if_removed(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        founding: Option<FoundingId>,
        as_of: LogId,
    ) {
        let raft = hosted.replica.raft();
        let is_news = as_of >= hosted.since.max(raft.membership_in_force().0);
        if is_news && raft.leadership().role != RoleName::Leader {
            let tombstone = Tombstone {
                founding,
                epoch: hosted.epoch,
                cause: Cause::Removed(as_of),
            };
            self.delete_running(hosted, tombstone, Disposal::Erase);
        }
    }

    pub(super) fn on_destroyed(
        &mut self,
        from: NodeId,
        group: GroupId,
        founding: Option<FoundingId>,
        epoch: RecoveryEpoch,
    ) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        match self.tombstone_of(key, Cause::Destroyed) {
            Some(own)
                if own.founding.is_none_or(|own| Some(own) == founding) && own.epoch <= epoch =>
            {
                self.delete(
                    key,
                    Tombstone {
                        founding,
                        epoch,
                        ..own
                    },
                    Disposal::SetAside,
                );
            }
            // The tombstone is that of a different group, or of a replica that a recovery has abandoned.
            Some(_) | None => self.on_unknown(from, group),
        }
    }
}
