//! The table of a host's replicas. Each group has a numbered [`Slot`], with its stage in the
//! lifecycle and, while it runs, the replica itself ([`Hosted`]). This file has only data, and
//! decides nothing. `groups/mod.rs` defines *origin*, *tombstone*, *catalog*, *link*, *neighbor*,
//! *host change* and *sweep*.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::deletion::{Disposal, ReplicaFacts};
use super::verdicts::ReplicaVerdict;
use crate::host::catalog::{INITIAL, Origin, Tombstone};
use crate::host::machines::GroupInfo;
use crate::host::status::{GroupCounts, GroupState};
use crate::id::{FoundingId, GroupId, Incarnation, LogId, NodeId, RecoveryEpoch, Term};
use crate::membership::Peer;
use crate::message::Message;
use crate::node::StopReason;
use crate::replica::Replica;
use crate::replica::api::results::ReadResult;
use crate::replica::requests::request::ReplicaKey;
use crate::report::RoleName;
use crate::state_machine::StateMachine;
use crate::time::Timestamp;

pub(super) struct Slots<W> {
    slots: Vec<Option<Slot<W>>>,
    free: Vec<ReplicaKey>,
    by_group: BTreeMap<GroupId, ReplicaKey>,
    /// The internal groups, which store the cluster directory.
    internal: BTreeSet<GroupId>,
    /// The serial number in the latest `ReplicaKey`. Each start of a replica gets a new one.
    serial: u32,
    pub(super) counts: GroupCounts,
}

/// The host's data for one group, from the decision to create a replica until that replica is
/// deleted.
pub(super) struct Slot<W> {
    pub(super) key: ReplicaKey,
    pub(super) info: GroupInfo,
    /// The encoded origin. Empty if the group's catalog record is lost, or is a tombstone.
    pub(super) origin: Bytes,
    /// A decoded copy of `origin`, kept only during the start and the bootstrap, which read it many
    /// times.
    pub(super) decoded_origin: Option<Box<Origin>>,
    pub(super) stage: Stage<W>,
    /// The state that users see. Change it only by [`Slots::set_state`], which keeps the counts.
    pub(super) state: GroupState,
    /// The facts for deciding on a deletion, as they were when the replica last stopped. `None`
    /// while it runs, and before its first run.
    pub(super) facts: Option<Box<ReplicaFacts>>,
    /// The number of starts in a row that have failed, or after which the replica has soon failed.
    pub(super) failed_starts: u8,
    /// The time at which the replica last began to run.
    pub(super) started_at: Timestamp,
    /// Whether the store may have data of this replica. A new replica has only its catalog record
    /// until its state machine has opened.
    pub(super) is_stored: bool,
    /// Whether a caller has created the group on this host since the host started, so that this
    /// replica starts the first election.
    pub(super) leads_bootstrap: bool,
    /// Whether the host's start waits for this replica.
    pub(super) is_awaited: bool,
    /// Whether the replica starts again when it has stopped.
    pub(super) restarts: bool,
    /// Whether the replica is queued in `Sweep::leaders`.
    pub(super) awaits_sweep: bool,
    /// Set if the replica is to be deleted when it has stopped, and while it is.
    pub(super) tombstone: Option<Box<Tombstone>>,
    /// What happens to its data, while it has a tombstone.
    pub(super) disposal: Disposal,
    /// The expiry time of the permit that the creation holds in `Pacing::campaigns`.
    pub(super) permit: Option<Timestamp>,
}

/// Where a replica is in its lifecycle.
pub(super) enum Stage<W> {
    /// The creation waits for a permit (see `pacing`).
    Queued,
    /// The replica is starting. Holds the opened state machine while the stores are being opened.
    Starting(Option<Box<dyn StateMachine>>),
    /// The replica runs. `None` while it is taken out of the slot to handle an input.
    Running(Option<Box<Hosted<W>>>),
    /// The replica has stopped. The number says how many of its two users, the log and the driver,
    /// still hold its parts.
    Closing(Box<StopReason>, u8),
    /// The replica does not run. Holds the problem as text, and the stop reason if the replica had
    /// been running.
    Stopped(Box<(String, Option<StopReason>)>),
    /// The replica is being saved to a copy before its deletion, or brought back from such a copy.
    Copying,
    /// The tombstone is being stored, and the stores erased.
    Erasing,
    /// The state machine's files are being deleted.
    DeletingMachine,
    /// The catalog is recording that the deletion with this tombstone is complete.
    Completing(Box<Tombstone>),
}

/// A running replica.
pub(super) struct Hosted<W> {
    pub(super) key: ReplicaKey,
    pub(super) group: GroupId,
    /// Whether the group stores the cluster directory, and so is left out of the totals that users
    /// see.
    pub(super) is_internal: bool,
    pub(super) epoch: RecoveryEpoch,
    pub(super) replica: Replica,
    pub(super) workers: W,
    /// The log entry of the membership in the origin. A replica whose own membership is older is
    /// still catching up.
    pub(super) since: LogId,
    /// The bootstrap ID in the origin, or the one that the replica has learned to be final since.
    pub(super) founding: Option<FoundingId>,
    /// The members in the origin. They are the replica's peers until its own log reaches `since`.
    pub(super) introduced: Vec<Peer>,
    /// One for each other member.
    pub(super) peer_states: Vec<PeerState>,
    /// The checks of peers whose replica is being compared with this one, or was found to belong to
    /// a different group. Usually empty.
    pub(super) identity_checks: Vec<IdentityCheck>,
    /// On a leader: one for each corrupt member that waits for its repair.
    pub(super) quorum_checks: Vec<QuorumCheck>,
    /// Whether the membership has changed since `peer_states` was updated.
    pub(super) has_new_members: bool,
    /// Whether this node was a member when `peer_states` was last updated.
    pub(super) is_member: bool,
    /// The last host change that the replica has been told.
    pub(super) host_change: u64,
    pub(super) disk_is_full: bool,
    /// The time under which the replica is listed in `Groups::deadlines`.
    pub(super) due: Option<Timestamp>,
    /// Whether the replica is listed in `Groups::unsettled`.
    pub(super) is_unsettled: bool,
    /// Whether the replica is listed in `Groups::touched`.
    pub(super) is_touched: bool,
    /// Whether the consensus core has had its first `TimePassed` event.
    pub(super) has_begun: bool,
    /// Whether the replica has announced that it stops.
    pub(super) has_resigned: bool,
    pub(super) pace: Pace,
    pub(super) counted: Counted,
}

/// A check that a different host's replica belongs to the same group as this one
/// (`lifecycle/identity.rs`).
pub(super) struct IdentityCheck {
    pub(super) peer: NodeId,
    pub(super) outcome: IdentityMatch,
    /// The peer's messages that wait for the outcome.
    pub(super) held: Vec<(RecoveryEpoch, Message)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdentityMatch {
    Unknown,
    /// This incarnation of the peer's replica belongs to the same group.
    Same(Incarnation),
    Different,
    /// The peer has a different bootstrap ID. The core drops its messages, so this is only
    /// reported.
    Foreign,
}

impl IdentityMatch {
    pub(super) fn differs(self) -> bool {
        matches!(self, Self::Different | Self::Foreign)
    }
}

/// A linearizable read that shows whether the group has a quorum without a member's corrupt replica
/// (`lifecycle/repair.rs`).
pub(super) struct QuorumCheck {
    pub(super) peer: NodeId,
    pub(super) serial: u32,
    pub(super) outcome: oneshot::Receiver<ReadResult>,
}

/// A replica's relation with one other member.
#[derive(Debug)]
pub(super) struct PeerState {
    pub(super) peer: NodeId,
    pub(super) delegation: Delegation,
    /// Whether the replica is still to be told the address that the other host has advertised.
    pub(super) is_new: bool,
    /// This and the next two fields are the replica's contributions to the totals in the peer's
    /// `Neighbor`.
    pub(super) in_flight_bytes: usize,
    pub(super) is_fetching: bool,
    pub(super) sends_snapshot: bool,
}

/// Whether one of two replicas has delegated its election timer to their hosts' link (see
/// `delegation`). It is reset whenever the link goes down or comes up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delegation {
    None,
    /// The other host runs no replica, and was invited to create one.
    Absent,
    /// This replica has said that it follows the other one.
    Follows(Term),
    /// The other replica has said that it follows this one.
    Leads(Term),
}

/// The state by which a replica's elections, invitations and transfers are paced.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The number of election timeouts since a leader was known, or a link changed.
    pub(super) failures: u8,
    /// A bit for each queue that the replica is in.
    pub(super) queued: u8,
    /// The expiry time of the replica's permit for an election, a creation or a transfer.
    pub(super) permit: Option<Timestamp>,
    /// The expiry time of a leader's permit to bring its followers up to date after a host change.
    pub(super) round_permit: Option<Timestamp>,
    /// The time at which absent members are invited again.
    pub(super) invites_at: Option<Timestamp>,
    /// The first election timeout, while it waits for the host's start to end.
    pub(super) first_wait: Option<Duration>,
    /// Whether a caller has found no leader since the last election timeout.
    pub(super) has_caller: bool,
    /// Whether this replica starts the first election of its new group.
    pub(super) leads_bootstrap: bool,
    /// Whether it has requested that election.
    pub(super) has_campaigned: bool,
    /// The transfers that the replica may still try, for a drain or a rebalance.
    pub(super) handovers: u8,
    /// Whether its timeouts are longer, because of overload.
    pub(super) has_allowance: bool,
}

/// What a replica currently contributes to the host's totals. It is kept so that it can be
/// subtracted again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counted {
    pub(super) leader: Option<NodeId>,
    pub(super) unapplied_bytes: usize,
    pub(super) cached_bytes: usize,
    pub(super) log_bytes: u64,
    pub(super) is_writing: bool,
    pub(super) hands_over: bool,
    pub(super) is_behind: bool,
    pub(super) judged: ReplicaVerdict,
    /// Proposals accepted and rejected, entries applied, changes of the leader, and failed
    /// snapshots.
    pub(super) counters: [u64; 5],
}

impl<W> Slots<W> {
    pub(super) fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            by_group: BTreeMap::new(),
            internal: BTreeSet::new(),
            serial: 0,
            counts: GroupCounts::default(),
        }
    }

    /// The number of groups.
    pub(super) fn len(&self) -> usize {
        self.by_group.len()
    }

    /// The slots of the groups with the internal label.
    pub(super) fn internal(&self) -> impl Iterator<Item = &Slot<W>> {
        self.internal
            .iter()
            .filter_map(|id| self.get(self.key_of(*id)?))
    }

    /// The number of slots, including the free ones.
    pub(super) fn capacity(&self) -> usize {
        self.slots.len()
    }

    /// Gives a group a slot, in which it waits to be started.
    pub(super) fn insert(&mut self, info: GroupInfo, origin: Bytes) -> &mut Slot<W> {
        let place = self.free.pop();
        let place = place.unwrap_or_else(|| ReplicaKey::first_at(self.slots.len()));
        let key = self.next_key(place, info.id);
        self.slots
            .resize_with(self.slots.len().max(key.index() + 1), || None);

        self.counts.starting += 1;
        self.internal.extend(info.is_internal().then_some(info.id));

        let place = self.slots.get_mut(key.index()).expect("it was just made");
        place.insert(Slot {
            key,
            info,
            origin,
            decoded_origin: None,
            stage: Stage::Queued,
            state: GroupState::Starting,
            facts: None,
            failed_starts: 0,
            started_at: Timestamp::ZERO,
            is_stored: false,
            leads_bootstrap: false,
            is_awaited: false,
            restarts: false,
            awaits_sweep: false,
            tombstone: None,
            disposal: Disposal::Erase,
            permit: None,
        })
    }

    /// Gives the slot a new key, so that late reports and requests for its earlier replica do not
    /// reach the next one.
    pub(super) fn renew(&mut self, key: ReplicaKey) -> Option<&mut Slot<W>> {
        let info = &self.get(key)?.info;
        let group = info.id;
        // The replica may have learnt its label since it was inserted.
        if info.is_internal() {
            self.internal.insert(group);
        }
        let next = self.next_key(key, group);
        let slot = self.get_mut(key)?;
        slot.key = next;
        Some(slot)
    }

    fn next_key(&mut self, place: ReplicaKey, group: GroupId) -> ReplicaKey {
        self.serial = self.serial.wrapping_add(1);
        let key = place.with_serial(self.serial);
        self.by_group.insert(group, key);
        key
    }

    pub(super) fn remove(&mut self, key: ReplicaKey) -> Option<Slot<W>> {
        let slot = (self.slots.get_mut(key.index())?).take_if(|slot| slot.key == key)?;
        self.by_group.remove(&slot.info.id);
        self.internal.remove(&slot.info.id);
        self.free.push(key);
        *self.counts.of(slot.state) -= 1;
        Some(slot)
    }

    pub(super) fn key_of(&self, group: GroupId) -> Option<ReplicaKey> {
        self.by_group.get(&group).copied()
    }

    /// The replica of a group, if it runs and handles no input.
    pub(super) fn running(&self, group: GroupId) -> Option<&Hosted<W>> {
        self.get(self.key_of(group)?)?.hosted()
    }

    pub(super) fn key_at(&self, index: usize) -> Option<ReplicaKey> {
        Some(self.slots.get(index)?.as_ref()?.key)
    }

    pub(super) fn at(&mut self, index: usize) -> Option<&mut Slot<W>> {
        self.slots.get_mut(index)?.as_mut()
    }

    pub(super) fn get(&self, key: ReplicaKey) -> Option<&Slot<W>> {
        let slot = self.slots.get(key.index())?.as_ref();
        slot.filter(|slot| slot.key == key)
    }

    pub(super) fn get_mut(&mut self, key: ReplicaKey) -> Option<&mut Slot<W>> {
        let slot = self.slots.get_mut(key.index())?.as_mut();
        slot.filter(|slot| slot.key == key)
    }

    /// The slots of the groups after `group`, in the order of their ids.
    pub(super) fn after(&self, group: Option<GroupId>) -> impl Iterator<Item = &Slot<W>> {
        let from = group.map_or(Bound::Unbounded, Bound::Excluded);
        let keys = self.by_group.range((from, Bound::Unbounded));
        keys.filter_map(|(_, key)| self.get(*key))
    }

    /// Takes a running replica out of its slot, until [`Slots::put_back`].
    #[inline]
    pub(super) fn take(&mut self, key: ReplicaKey) -> Option<Box<Hosted<W>>> {
        match &mut self.get_mut(key)?.stage {
            Stage::Running(hosted) => hosted.take(),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn put_back(&mut self, hosted: Box<Hosted<W>>) {
        if let Some(Stage::Running(place)) = self.get_mut(hosted.key).map(|slot| &mut slot.stage) {
            *place = Some(hosted);
        }
    }

    pub(super) fn set_state(&mut self, key: ReplicaKey, state: GroupState) {
        if let Some(slot) = self.get_mut(key) {
            let former = std::mem::replace(&mut slot.state, state);
            *self.counts.of(former) -= 1;
            *self.counts.of(state) += 1;
        }
    }

    pub(super) fn set_stage(&mut self, key: ReplicaKey, stage: Stage<W>) {
        let state = match stage {
            Stage::Queued | Stage::Starting(_) => GroupState::Starting,
            Stage::Running(_) => GroupState::Leaderless,
            Stage::Closing(..) | Stage::Stopped(_) => GroupState::Stopped,
            Stage::Copying | Stage::Erasing | Stage::DeletingMachine | Stage::Completing(_) => {
                GroupState::Deleting
            }
        };
        self.set_state(key, state);
        if let Some(slot) = self.get_mut(key) {
            slot.stage = stage;
        }
    }
}

impl<W> Slot<W> {
    /// The replica's origin. The default value if the catalog record is lost, or is a tombstone.
    pub(super) fn read_origin(&self) -> Origin {
        match &self.decoded_origin {
            Some(origin) => Origin::clone(origin),
            None => Origin::decode(&self.origin).unwrap_or_default(),
        }
    }

    /// Whether the catalog record is lost, so that the replica cannot start until a member tells it
    /// the group's label.
    pub(super) fn has_lost_record(&self) -> bool {
        self.is_stored && self.origin.is_empty() && self.tombstone.is_none()
    }

    pub(super) fn hosted(&self) -> Option<&Hosted<W>> {
        match &self.stage {
            Stage::Running(hosted) => hosted.as_deref(),
            _ => None,
        }
    }
}

impl<W> Hosted<W> {
    /// Whether the stores have no more than an initial membership.
    pub(super) fn has_no_data(&self) -> bool {
        let raft = self.replica.raft();
        // A snapshot counts as data, because a lone node may have bootstrapped from a backup. The
        // exception is a group that is still as a host has created it, which is always empty.
        let is_as_created = self.since == INITIAL && self.founding().is_none();
        raft.history().last.id.index <= INITIAL.index && (is_as_created || !raft.has_snapshot())
    }

    /// A member whose replica belongs to a different group with the same id.
    pub(super) fn namesake(&self) -> Option<NodeId> {
        let is_member = |peer| {
            self.peer_states
                .iter()
                .any(|peer_state| peer_state.peer == peer)
        };
        // Count only peers that this replica exchanges messages with. Two followers exchange none,
        // so one would never learn that the other's replica has been replaced.
        let is_in_contact = |peer| {
            let now = self.replica.raft().leadership();
            now.role == RoleName::Leader || now.leader.is_none_or(|it| it == peer)
        };
        let differs = |check: &&IdentityCheck| {
            check.outcome.differs() && is_member(check.peer) && is_in_contact(check.peer)
        };
        self.identity_checks
            .iter()
            .find(differs)
            .map(|check| check.peer)
    }

    pub(super) fn peer_state(&mut self, peer: NodeId) -> Option<&mut PeerState> {
        self.peer_states
            .iter_mut()
            .find(|peer_state| peer_state.peer == peer)
    }

    /// The bootstrap ID of the group, as far as this replica knows it.
    pub(super) fn founding(&self) -> Option<FoundingId> {
        self.replica.raft().founding().or(self.founding)
    }
}
