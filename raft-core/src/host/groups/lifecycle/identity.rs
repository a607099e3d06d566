//! Keeps two different groups with the same ID from mixing. That could happen if the ID is created
//! twice at once, or again after a loss. So replicas work together only if they have the same
//! bootstrap ID (a random number that is chosen when the group is bootstrapped) and label (rule
//! 203).
//!
//! Every message carries its sender's bootstrap ID. A replica that does not know that id yet holds
//! a member's messages back until the two have compared their labels and initial members. The first
//! election needs every initial voter, so one bootstrap ID never gets two labels. A follower also
//! sends each leader a checksum of its label, which detects replicas that have already stored
//! different labels.
//!
//! A lone node has no label, so only its bootstrap ID is compared.

use bytes::Bytes;

use crate::host::catalog::{INITIAL, Origin};
use crate::host::error::GroupError;
use crate::host::groups::deletion::Evidence;
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::{Hosted, IdentityCheck, IdentityMatch, Stage};
use crate::host::groups::state::{Groups, MEMBERS_MAX};
use crate::host::link::notice::{Introduction, Notice};
use crate::host::machines::GroupInfo;
use crate::host::status::HostEvent;
use crate::host::work::LogJob;
use crate::id::{FoundingId, GroupId, NodeId, RecoveryEpoch, Term};
use crate::message::Message;
use crate::replica::requests::request::ReplicaKey;

/// The largest number of one member's messages that are held back for the comparison. An election
/// begins with two messages.
const HELD_MAX: usize = 4;

impl<D: Driver> Groups<D> {
    /// Returns the message if the replica may handle it now. Otherwise it is held back for the
    /// comparison, or dropped.
    #[inline]
    pub(in crate::host::groups) fn screen(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        epoch: RecoveryEpoch,
        message: Message,
    ) -> Option<Message> {
        let own = hosted.replica.raft().founding();
        match hosted.identity_checks.is_empty() && own.is_some() && own == message.founding {
            true => Some(message),
            false => self.screen_stranger(hosted, epoch, message),
        }
    }

    #[cold]
    fn screen_stranger(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        epoch: RecoveryEpoch,
        message: Message,
    ) -> Option<Message> {
        let from = message.from;
        if is_foreign(hosted, message.founding) {
            // The bootstrap IDs differ, so the consensus core will drop the message. Tell the
            // sender, which may be the only one of the two that knows both to be members, and so
            // must report the conflict.
            if self.has_room_for_notices(from) {
                let own = self.introduction(hosted)?;
                self.notify(from, hosted.group, Notice::Identity(own));
            }
            return Some(message);
        }

        forget_foreign(hosted, from);
        let raft = hosted.replica.raft();
        let known = hosted
            .identity_checks
            .iter()
            .find(|check| check.peer == from);
        let outcome = known.map_or(IdentityMatch::Unknown, |check| check.outcome);
        let is_identified = raft.founding().is_some()
            || (hosted.founding.is_some() && hosted.founding == message.founding);
        // Whether the bootstrap ID in this replica's invitation can be trusted. If the invitation
        // carried the bootstrap entry itself, that bootstrap may have failed since.
        let is_final = hosted.since.index > INITIAL.index.next() || raft.has_lost_its_log();

        if !is_identified && hosted.founding.is_some() && is_final {
            identity_check(hosted, from)?.outcome = IdentityMatch::Different;
            return None;
        }

        let agrees = match outcome {
            IdentityMatch::Unknown | IdentityMatch::Foreign => is_identified,
            IdentityMatch::Same(incarnation) => is_identified || incarnation == message.incarnation,
            IdentityMatch::Different => false,
        };
        if agrees {
            return Some(message);
        }

        let held = &mut identity_check(hosted, from)?.held;
        if held.len() == HELD_MAX {
            held.remove(0);
        }
        held.push((epoch, message));
        if let Some(own) = self
            .introduction(hosted)
            .filter(|_| self.has_room_for_notices(from))
        {
            self.notify(from, hosted.group, Notice::Identify(Some(own)));
        }
        None
    }

    /// The group's label, epoch and latest membership, as this replica knows them.
    pub(super) fn current_origin(&self, hosted: &Hosted<D::Workers>) -> Origin {
        let facts = self.facts(hosted);
        let slot = self.slots.get(hosted.key);
        Origin {
            label: slot
                .map(|slot| slot.info.label.to_string())
                .unwrap_or_default(),
            epoch: facts.epoch,
            since: facts.membership_at,
            membership: facts.membership,
            may_bootstrap_alone: false,
            is_revived: facts.is_revived,
        }
    }

    fn introduction(&self, hosted: &Hosted<D::Workers>) -> Option<Introduction> {
        Some(Introduction {
            incarnation: hosted.replica.raft().history().incarnation,
            origin: self.current_origin(hosted).encode().ok()?,
        })
    }

    /// The checksum of the label of this host's replica.
    pub(in crate::host::groups) fn label_checksum(&self, key: ReplicaKey) -> u32 {
        let slot = self.slots.get(key);
        slot.map_or(0, |slot| crc32c::crc32c(slot.info.label.as_bytes()))
    }

    pub(in crate::host::groups) fn on_follows_as(
        &mut self,
        from: NodeId,
        group: GroupId,
        term: Term,
        label: u32,
    ) {
        let hosted = self.slots.running(group);
        let differing = hosted.filter(|hosted| self.label_checksum(hosted.key) != label);
        match differing.map(|hosted| self.introduction(hosted)) {
            None => self.on_follows(from, group, term),
            Some(own) => {
                self.notify(from, group, Notice::Identify(own));
                self.notify(from, group, Notice::Ends(term));
            }
        }
    }

    pub(in crate::host::groups) fn on_identify(
        &mut self,
        from: NodeId,
        group: GroupId,
        theirs: Option<&Introduction>,
    ) {
        if let Some(own) = self
            .slots
            .running(group)
            .and_then(|hosted| self.introduction(hosted))
        {
            self.notify(from, group, Notice::Identity(own));
        }
        if let Some(theirs) = theirs {
            self.on_identity(from, group, theirs);
        }
    }

    pub(in crate::host::groups) fn on_identity(
        &mut self,
        from: NodeId,
        group: GroupId,
        introduction: &Introduction,
    ) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        let Some(theirs) = Origin::decode(&introduction.origin).filter(Origin::has_valid_label)
        else {
            return tracing::warn!(peer = %from, %group, "dropped an invalid notice from a host");
        };
        if self.learn_label(key, &theirs) {
            return;
        }

        let released = self.visit(key, |groups, hosted| {
            let own = groups.current_origin(hosted);
            let is_foreign = is_foreign(hosted, theirs.founding());
            let identity_check = identity_check(hosted, from)?;
            let held = std::mem::take(&mut identity_check.held);

            if own.agrees_with(&theirs) {
                identity_check.outcome = match is_foreign {
                    true => IdentityMatch::Foreign,
                    false => IdentityMatch::Same(introduction.incarnation),
                };
                return Some(held);
            }

            let former = std::mem::replace(&mut identity_check.outcome, IdentityMatch::Different);
            if !groups.give_way(hosted, from, &own, &theirs) && former != IdentityMatch::Different {
                tracing::warn!(
                    %group,
                    peer = %from,
                    label = own.label,
                    peer_label = theirs.label,
                    "ignoring a replica that was created with a different label or different members"
                );
            }
            None
        });

        for (epoch, message) in released.flatten().into_iter().flatten() {
            if message.incarnation == introduction.incarnation {
                self.on_envelope(epoch, message);
            }
        }
    }

    /// Resolves two creations of the same group ID. Every host picks the same winner. Returns
    /// whether this replica has lost.
    fn give_way(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        from: NodeId,
        own: &Origin,
        theirs: &Origin,
    ) -> bool {
        // A replica that may have voted must stay, because its vote may have elected a leader
        // already.
        let has_voted = hosted.replica.raft().leadership().term > INITIAL.term;
        // This creation is blocked only if it needs the vote of `from`. Otherwise it can still
        // succeed.
        let is_blocked = hosted.replica.raft().membership_in_force().1.is_voter(from);
        let is_bootstrapped = theirs.founding().is_some();
        let gives_way = !has_voted
            && (is_blocked || is_bootstrapped)
            && theirs.names(self.id())
            && theirs.precedes(own)
            && self.delete_running_on(hosted, &Evidence::RivalCreation { is_bootstrapped });
        if gives_way && std::mem::take(&mut hosted.pace.leads_bootstrap) {
            let group = hosted.group;
            let error = GroupError::Exists(group);
            self.driver.publish(HostEvent::Failed { group, error });
        }
        gives_way
    }

    /// At the end of an event loop iteration: stores the bootstrap ID in the host's catalog once it
    /// is final. From then on the replica never bootstraps again, even if its data is lost, because
    /// that would create a second group (rule 204).
    pub(in crate::host::groups) fn review_identity(&mut self, hosted: &mut Hosted<D::Workers>) {
        let raft = hosted.replica.raft();
        let Some(founding) = raft.founding() else {
            return;
        };
        if !hosted.identity_checks.is_empty() {
            hosted
                .identity_checks
                .retain(|check| check.outcome.differs() || !check.held.is_empty());
            hosted.identity_checks.shrink_to_fit();
        }
        if hosted.founding == Some(founding) {
            return;
        }
        self.driver
            .admit_snapshots(&mut hosted.workers, Some(founding));
        if !raft.has_final_membership() || raft.membership_in_force().0 < hosted.since {
            return;
        }
        hosted.founding = Some(founding);
        if self.origin_of(hosted.key).knows_label() {
            self.store_origin(hosted.key, &self.current_origin(hosted));
        }
    }

    /// Restarts a replica without data in the later recovery epoch that it has heard of.
    pub(in crate::host::groups) fn join_later_epoch(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        epoch: RecoveryEpoch,
    ) {
        if !hosted.has_no_data() {
            return;
        }
        // Stores with a snapshot cannot change their epoch. The group creates the replica again.
        if hosted.replica.raft().has_snapshot() {
            self.delete_running_on(hosted, &Evidence::DiscardRequest);
            return;
        }
        let origin = self.origin_of(hosted.key);
        if origin.epoch < epoch {
            self.store_origin(hosted.key, &Origin { epoch, ..origin });
            if let Some(slot) = self.slots.get_mut(hosted.key) {
                slot.restarts = true;
            }
            hosted.replica.shut_down();
        }
    }

    /// Adds a stopped replica for a group whose catalog record is lost. The label in that record
    /// chooses the state machine, so the replica cannot start until it learns the label.
    pub(super) fn await_label(&mut self, group: GroupId) {
        let error = GroupError::LabelLost(group);
        tracing::warn!(%error, "a replica did not start");
        let slot = self.slots.insert(GroupInfo::new(group, ""), Bytes::new());
        slot.is_stored = true;
        let key = slot.key;
        self.slots
            .set_stage(key, Stage::Stopped(Box::new((error.to_string(), None))));
    }

    /// Restarts a replica with the label of a member, if its own is lost or was never known.
    /// Returns whether it did.
    pub(super) fn learn_label(&mut self, key: ReplicaKey, theirs: &Origin) -> bool {
        let Some(slot) = self.slots.get(key).filter(|_| theirs.founding().is_some()) else {
            return false;
        };
        let own = self.origin_of(key);
        let is_same_group =
            |hosted: &Hosted<_>| hosted.founding() == theirs.founding() || hosted.has_no_data();
        let origin = if slot.has_lost_record() && theirs.names(self.id()) {
            theirs.clone()
        } else if !own.knows_label()
            && !theirs.label.is_empty()
            && slot.hosted().is_some_and(is_same_group)
        {
            Origin {
                label: theirs.label.clone(),
                ..own
            }
        } else {
            return false;
        };
        self.restart_with(key, &origin);
        true
    }

    pub(super) fn restart_with(&mut self, key: ReplicaKey, origin: &Origin) {
        self.store_origin(key, origin);
        if let Some(group) = self.slots.get(key).map(|slot| slot.info.id) {
            // Fails if the replica is being deleted.
            let _ = self.restart(group);
        }
    }

    fn store_origin(&mut self, key: ReplicaKey, origin: &Origin) {
        let Some(slot) = self
            .slots
            .get_mut(key)
            .filter(|slot| slot.tombstone.is_none())
        else {
            return;
        };
        let group = slot.info.id;
        match origin.encode() {
            Ok(encoded) => slot.origin = encoded,
            Err(error) => return tracing::error!(%group, %error, "failed to update the catalog"),
        }
        slot.info = GroupInfo::new(group, &origin.label);
        slot.decoded_origin = None;
        slot.leads_bootstrap = false;
        let record = origin.record(&slot.origin, group, self.settings.identity);
        self.driver.log(LogJob::Update(group, record));
    }
}

/// Whether the replica has data of a different bootstrap than `theirs`.
pub(super) fn is_foreign<W>(hosted: &Hosted<W>, theirs: Option<FoundingId>) -> bool {
    let both = hosted.replica.raft().founding().zip(theirs);
    both.is_some_and(|(own, theirs)| own != theirs)
}

/// Forgets that `peer` ran a replica with a different bootstrap ID, because it no longer does.
pub(super) fn forget_foreign<W>(hosted: &mut Hosted<W>, peer: NodeId) {
    hosted
        .identity_checks
        .retain(|check| check.peer != peer || check.outcome != IdentityMatch::Foreign);
}

/// The identity check with `peer`, which begins if there is none. `None` if there are too many.
fn identity_check<W>(hosted: &mut Hosted<W>, peer: NodeId) -> Option<&mut IdentityCheck> {
    let identity_checks = &mut hosted.identity_checks;
    if identity_checks.len() < MEMBERS_MAX && identity_checks.iter().all(|check| check.peer != peer)
    {
        identity_checks.push(IdentityCheck {
            peer,
            outcome: IdentityMatch::Unknown,
            held: Vec::new(),
        });
    }
    identity_checks.iter_mut().find(|check| check.peer == peer)
}
