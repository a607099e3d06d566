//! The table of a host's replicas. Each group has a numbered [`Slot`], with its stage in the
//! lifecycle and, while it runs, the replica itself ([`Hosted`]). This file has only data, and
//! decides nothing.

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
    /// The groups that have the internal label.
    internal: BTreeSet<GroupId>,
    /// The serial number of the last start.
    serial: u32,
    pub(super) counts: GroupCounts,
}

/// One group, from the decision to have a replica of it until that is deleted.
pub(super) struct Slot<W> {
    pub(super) key: ReplicaKey,
    pub(super) info: GroupInfo,
    /// The encoded origin. Empty if the record is lost, or is a tombstone.
    pub(super) origin: Bytes,
    /// The same origin while the replica starts and bootstraps, which read it many times. Later it
    /// would only take memory.
    pub(super) decoded_origin: Option<Box<Origin>>,
    pub(super) stage: Stage<W>,
    /// Change it by [`Slots::set_state`].
    pub(super) state: GroupState,
    /// The facts about the replica when it last stopped. `None` while it runs, and before.
    pub(super) facts: Option<Box<ReplicaFacts>>,
    /// The number of starts in a row that have failed, or after which the replica has soon failed.
    pub(super) failed_starts: u8,
    /// The time at which the replica last began to run.
    pub(super) started_at: Timestamp,
    /// Whether the store may have data of this replica. A new one has only its record until its
    /// machine has opened.
    pub(super) is_stored: bool,
    /// Whether the group was created on this host since it started.
    pub(super) leads_bootstrap: bool,
    /// Whether the host's start waits for this replica.
    pub(super) is_awaited: bool,
    /// Whether the replica starts again when it has stopped.
    pub(super) restarts: bool,
    /// Whether it is among the leaders that wait in a sweep.
    pub(super) awaits_sweep: bool,
    /// Set if the replica is to be deleted when it has stopped, and while it is.
    pub(super) tombstone: Option<Box<Tombstone>>,
    /// What happens to its data, while it has a tombstone.
    pub(super) disposal: Disposal,
    /// The permit for the creation, from the pool for campaigns.
    pub(super) permit: Option<Timestamp>,
}

pub(super) enum Stage<W> {
    /// The creation waits for its turn.
    Queued,
    /// The machine is here while the stores are being opened.
    Starting(Option<Box<dyn StateMachine>>),
    /// `None` while the replica handles an input.
    Running(Option<Box<Hosted<W>>>),
    /// The replica has stopped. The number says how many of its two users, the log and the driver,
    /// still hold its parts.
    Closing(Box<StopReason>, u8),
    /// With the reason, and whether it has run.
    Stopped(Box<(String, Option<StopReason>)>),
    /// The replica is being set aside, or brought back.
    Copying,
    /// The tombstone is being stored, and the stores erased.
    Erasing,
    DeletingMachine,
    /// This tombstone is being marked as complete.
    Completing(Box<Tombstone>),
}

/// A running replica.
pub(super) struct Hosted<W> {
    pub(super) key: ReplicaKey,
    pub(super) group: GroupId,
    /// Whether the group has the internal label, and so no share in the sums that users see.
    pub(super) is_internal: bool,
    pub(super) epoch: RecoveryEpoch,
    pub(super) replica: Replica,
    pub(super) workers: W,
    /// The entry of the membership in the origin, and that membership's bootstrap ID.
    pub(super) since: LogId,
    pub(super) founding: Option<FoundingId>,
    /// The members in the origin, until the replica's own log has them.
    pub(super) introduced: Vec<Peer>,
    /// One for each other member.
    pub(super) peer_states: Vec<PeerState>,
    /// The replicas whose label is being compared with this one's, or differs from it. Usually
    /// none.
    pub(super) identity_checks: Vec<IdentityCheck>,
    /// On a leader: one for each corrupt member that waits for its repair.
    pub(super) quorum_checks: Vec<QuorumCheck>,
    pub(super) has_new_members: bool,
    /// Whether the membership in force had this node when the peers were listed.
    pub(super) is_member: bool,
    /// The last host change that the replica has been told.
    pub(super) host_change: u64,
    pub(super) disk_is_full: bool,
    /// Its entry in the host's set of deadlines.
    pub(super) due: Option<Timestamp>,
    /// Whether it is in the host's lists `unsettled` and `touched`.
    pub(super) is_unsettled: bool,
    pub(super) is_touched: bool,
    /// Whether it has had its first timeout, and whether it has announced its stop.
    pub(super) has_begun: bool,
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
    /// Whether the replica is still to be told the address that the other host has stated.
    pub(super) is_new: bool,
    /// The replica's shares of the sums in its neighbor.
    pub(super) in_flight_bytes: usize,
    pub(super) is_fetching: bool,
    pub(super) sends_snapshot: bool,
}

/// Whether one of two replicas has delegated its election timer to their hosts' link. It holds for
/// the link's current generation.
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
    /// The election timeouts since a leader was known, or a link changed.
    pub(super) failures: u8,
    /// A bit for each queue that the replica is in.
    pub(super) queued: u8,
    /// Its permits: for a campaign, and for a round of heartbeats in a sweep.
    pub(super) permit: Option<Timestamp>,
    pub(super) round_permit: Option<Timestamp>,
    /// The time at which absent members are invited again.
    pub(super) invites_at: Option<Timestamp>,
    /// The first election timeout, while it waits for the host's start to end.
    pub(super) first_wait: Option<Duration>,
    /// Whether a caller has found no leader since the last election timeout.
    pub(super) has_caller: bool,
    /// Whether this replica leads the bootstrap of its group, and has requested the election for
    /// it.
    pub(super) leads_bootstrap: bool,
    pub(super) has_campaigned: bool,
    /// The transfers that the replica may still try, for a drain or a rebalance.
    pub(super) handovers: u8,
    /// Whether its timeouts are longer, because of overload.
    pub(super) has_allowance: bool,
}

/// A replica's shares of the host's sums.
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

    /// Gives the slot a new key, so that nothing of its earlier replica reaches the next one.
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
    /// The default origin if the record is lost, or is a tombstone.
    pub(super) fn read_origin(&self) -> Origin {
        match &self.decoded_origin {
            Some(origin) => Origin::clone(origin),
            None => Origin::decode(&self.origin).unwrap_or_default(),
        }
    }

    /// Whether the replica waits to learn its label.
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
        // A lone node may bootstrap from a backup. A host creates a group without a state.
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
        // Two followers exchange no messages, so one would never learn that the other was replaced.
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
