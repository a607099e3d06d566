//! Lets an idle group send nothing. The two hosts exchange heartbeats anyway, so a follower
//! *delegates* its election timer to their link: it counts its leader as alive until the link says
//! otherwise.
//!
//! A follower that gets a heartbeat from its leader sends the notice `FollowsAs` over the link, and
//! stops its timer. The leader's host accepts that, or answers `Ends`. Either host sends `Ends` as
//! soon as its replica no longer has that role in that term. The follower's host also answers the
//! leader's `Ends` with one of its own, so the follower's last notice always tells its current
//! state.
//!
//! So after its leader is gone, a delegation lasts only until a notice arrives, or until the link
//! goes down (rule 196).
//!
//! This file also has the *sweep*, which passes a *host change* (such as a link that goes down) to
//! all replicas, a few at a time. `groups/mod.rs` defines the other terms.

use std::collections::VecDeque;

use super::driver::Driver;
use super::slots::{Delegation, Hosted, PeerState, Slot};
use super::state::Groups;
use crate::collections::queue::free_if_empty;
use crate::consensus::hosted::Contact;
use crate::host::link::notice::Notice;
use crate::host::status::{GroupState, LinkState};
use crate::id::{GroupId, NodeId, Term};
use crate::membership::Peer;
use crate::replica::peers::peers_of;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::workers::completion::Completion;
use crate::report::RoleName;
use crate::time::Timestamp;
use crate::transport::Inbound;

impl<D: Driver> Groups<D> {
    /// Delegates a follower's election timer, if it can, after a heartbeat from `leader` in `term`.
    pub(super) fn offer_to_follow(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        leader: NodeId,
        term: Term,
    ) {
        let (raft, group) = (hosted.replica.raft(), hosted.group);
        let now = raft.leadership();
        let follows = (now.role, now.term, now.leader) == (RoleName::Follower, term, Some(leader));
        if !follows || raft.is_delegated(leader) || self.link_state(leader) != LinkState::Up {
            return;
        }

        // The entries before this heartbeat may have brought the first membership.
        self.update_peers(hosted);
        let Some(peer_state) = hosted.peer_state(leader) else {
            return;
        };

        self.end_delegation(group, peer_state);
        peer_state.delegation = Delegation::Follows(term);
        hosted.replica.set_contact(leader, Contact::Delegated);

        let label = self.label_checksum(hosted.key);
        self.notify(leader, group, Notice::FollowsAs { term, label });
    }

    /// On the leader's host: accepts the delegation of the follower `from`, or rejects it with
    /// `Ends`.
    pub(super) fn on_follows(&mut self, from: NodeId, group: GroupId, term: Term) {
        let accept = |groups: &mut Self, hosted: &mut Hosted<D::Workers>| {
            groups.update_peers(hosted);
            let now = hosted.replica.raft().leadership();
            let leads = (now.role, now.term) == (RoleName::Leader, term);
            let Some(peer_state) = hosted.peer_state(from).filter(|_| leads) else {
                return false;
            };
            // An earlier delegation can be overwritten without a notice: it is of an earlier term,
            // which the follower has left.
            peer_state.delegation = Delegation::Leads(term);
            hosted.replica.set_contact(from, Contact::Delegated);
            true
        };
        let key = self.slots.key_of(group);
        if key.and_then(|key| self.visit(key, accept)) != Some(true) {
            self.notify(from, group, Notice::Ends(term));
        }
    }

    pub(super) fn on_ends(&mut self, from: NodeId, group: GroupId, term: Term) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        self.visit(key, |groups, hosted| {
            let Some(peer_state) = hosted.peer_state(from) else {
                return;
            };
            match peer_state.delegation {
                Delegation::Follows(own) if own == term => groups.end_delegation(group, peer_state),
                Delegation::Leads(own) if own == term => peer_state.delegation = Delegation::None,
                _ => return,
            }
            hosted.replica.set_contact(from, Contact::Plain);
        });
    }

    fn end_delegation(&mut self, group: GroupId, peer_state: &mut PeerState) {
        if let Delegation::Follows(term) | Delegation::Leads(term) =
            std::mem::replace(&mut peer_state.delegation, Delegation::None)
        {
            self.notify(peer_state.peer, group, Notice::Ends(term));
        }
    }

    /// At the end of a turn: ends the delegations that the consensus core has given up, and stops
    /// waiting for invited members if this replica may no longer invite them.
    pub(super) fn review_ties(&mut self, hosted: &mut Hosted<D::Workers>) {
        self.update_peers(hosted);
        let has_absent = hosted
            .peer_states
            .iter()
            .any(|peer_state| peer_state.delegation == Delegation::Absent);
        let may_invite = has_absent && Self::may_invite(hosted);
        for peer_state in &mut hosted.peer_states {
            match peer_state.delegation {
                Delegation::Follows(_) | Delegation::Leads(_)
                    if !hosted.replica.raft().is_delegated(peer_state.peer) =>
                {
                    self.end_delegation(hosted.group, peer_state);
                }
                Delegation::Absent if !may_invite => {
                    peer_state.delegation = Delegation::None;
                    hosted.replica.set_contact(peer_state.peer, Contact::Plain);
                }
                _ => {}
            }
        }
    }

    /// Updates the replica's peers if its membership has changed.
    pub(super) fn update_peers(&mut self, hosted: &mut Hosted<D::Workers>) {
        if !std::mem::take(&mut hosted.has_new_members) {
            return;
        }

        self.note_change(Some(hosted.group));
        let (at, membership) = hosted.replica.raft().membership_in_force();
        hosted.is_member = membership.contains(self.id());

        // A replica that catches up replays old memberships, whose members and addresses may be
        // long gone. Until it reaches the membership that it was created with, use the members of
        // that one.
        let is_behind = at < hosted.since;
        let mut members = match is_behind {
            true => hosted.introduced.clone(),
            false => peers_of(membership),
        };
        let has_caught_up = !is_behind && !std::mem::take(&mut hosted.introduced).is_empty();
        members.retain(|member| member.id != self.id());

        let has_left =
            |peer_state: &mut PeerState| members.iter().all(|member| member.id != peer_state.peer);
        for peer_state in hosted.peer_states.extract_if(.., has_left) {
            hosted.replica.set_contact(peer_state.peer, Contact::Plain);
            self.neighbor(peer_state.peer).internal_groups -= usize::from(hosted.is_internal);
            self.remove_peer(hosted.group, peer_state);
        }

        hosted
            .peer_states
            .reserve_exact(members.len() - hosted.peer_states.len());
        for Peer { id, address } in members {
            self.has_new_addresses |= self.neighbor(id).learn_address(&address);
            if hosted.peer_state(id).is_none() {
                self.neighbor(id).groups += 1;
                self.neighbor(id).internal_groups += usize::from(hosted.is_internal);
                hosted.peer_states.push(PeerState {
                    peer: id,
                    delegation: Delegation::None,
                    is_new: true,
                    in_flight_bytes: 0,
                    is_fetching: false,
                    sends_snapshot: false,
                });
                self.renew_peer_state(hosted, id);
            } else if has_caught_up && let Some(peer_state) = hosted.peer_state(id) {
                peer_state.is_new = true;
                self.introduce(hosted, id);
            }
        }

        // Tell the replica this host's advertised address again. A new replica had no membership to
        // compare the address with, so it has not kept it.
        if has_caught_up && let Some(address) = &self.settings.stated_address {
            hosted.replica.state_address(self.id(), address);
        }
    }

    pub(super) fn remove_peer(&mut self, group: GroupId, mut peer_state: PeerState) {
        self.end_delegation(group, &mut peer_state);
        let neighbor = self.neighbor(peer_state.peer);
        neighbor.groups -= 1;
        neighbor.in_flight_bytes -= peer_state.in_flight_bytes;
        neighbor.fetches.under_way -= usize::from(peer_state.is_fetching);
        neighbor.snapshots.under_way -= usize::from(peer_state.sends_snapshot);
    }

    /// Resets the delegation with `peer` to match the link's current state. The other host does the
    /// same, so it needs no notice.
    fn renew_peer_state(&mut self, hosted: &mut Hosted<D::Workers>, peer: NodeId) {
        if let Some(peer_state) = hosted.peer_state(peer) {
            peer_state.delegation = Delegation::None;
        }
        self.introduce(hosted, peer);
        if let Some(heard) = self.neighbor(peer).last_contact {
            hosted.replica.publish_end_of_link(peer, heard);
        }
        hosted
            .replica
            .set_contact(peer, self.neighbor(peer).contact());
        hosted.pace.failures = 0;
        if hosted.pace.leads_bootstrap && self.link_state(peer) == LinkState::Up {
            self.invite(hosted, peer);
        }
        // A removed replica asks again for confirmation of its removal. Its question or the answer
        // may have been lost with the link, and its next election timeout is far away.
        if hosted.replica.raft().is_removed() {
            self.ask_member(hosted, peer);
        }
    }

    /// Tells a replica the advertised address of a member that is new to it.
    fn introduce(&self, hosted: &mut Hosted<D::Workers>, peer: NodeId) {
        // Wait while the link is down: the host may have moved since it advertised its address.
        if self.link_state(peer) != LinkState::Down
            && hosted
                .peer_state(peer)
                .is_some_and(|peer_state| std::mem::take(&mut peer_state.is_new))
        {
            self.tell_stated_address(hosted, peer);
        }
    }

    fn tell_stated_address(&self, hosted: &mut Hosted<D::Workers>, node: NodeId) {
        if let Some((address, _)) = self.stated.get(&node) {
            hosted.replica.state_address(node, address);
        }
    }

    /// Tells a replica the host changes that it has missed: of the disk, a drain, the links and the
    /// advertised addresses.
    pub(super) fn tell_host_changes(&mut self, hosted: &mut Hosted<D::Workers>) {
        let seen = std::mem::replace(&mut hosted.host_change, self.host_change);
        // The cluster directory must keep working on a full disk, because it admits the hosts and
        // records the moves that free space. Its small writes use the reserve.
        if hosted.disk_is_full != self.disk.is_full && !hosted.is_internal {
            let (is_full, free) = (self.disk.is_full, self.disk.free);
            hosted.disk_is_full = is_full;
            (hosted.replica).complete(Completion::DiskSpaceChanged { is_full, free });
        }

        if self.lone.is_some() {
            return;
        }

        let raft = hosted.replica.raft_mut();
        raft.set_host_state(self.disk.is_stalled, self.is_draining);
        if self.leaves_at.is_some() {
            raft.stop_campaigning();
        }

        let (leader, mut leader_lost_at) = (raft.leadership().leader, None);
        for at in 0..hosted.peer_states.len() {
            let Some(peer) = hosted.peer_states.get(at).map(|peer_state| peer_state.peer) else {
                break;
            };
            let neighbor = self.neighbor(peer);
            let (changed, changed_at) = neighbor.changed;
            let is_lost = leader == Some(peer) && neighbor.state() == LinkState::Down;
            if neighbor.broken > seen {
                hosted.replica.receive(Inbound::Unreachable(peer));
            }
            if self
                .stated
                .get(&peer)
                .is_some_and(|(_, host_change)| *host_change > seen)
            {
                self.tell_stated_address(hosted, peer);
            }
            if changed > seen {
                self.renew_peer_state(hosted, peer);
                leader_lost_at = leader_lost_at.or(is_lost.then_some(changed_at));
            }
        }

        if let Some(at) = leader_lost_at {
            self.campaign_first(hosted, at);
        }
        self.begin_first_wait(hosted);
        if self.handover_change > seen || self.is_draining {
            self.allow_handovers(hosted);
        }
    }

    /// Passes the host changes to the next `Settings::slice` replicas. A leader may then send
    /// heartbeats and entries, so it must wait for a permit (see `permits`), or the leaders could
    /// flood a host that has just returned. Followers never wait for a permit, because the change
    /// may be that their leader is lost.
    pub(super) fn continue_sweep(&mut self) {
        if self.sweep_deadline().is_none() {
            return;
        }

        // The sweep must also pass the slots that were added since it began.
        let slots = self.slots.capacity();
        self.sweep.left += slots - std::mem::replace(&mut self.sweep.slots, slots);

        for _ in 0..self.settings.slice.min(self.sweep.left) {
            self.sweep.left -= 1;
            self.sweep.next = (self.sweep.next + 1) % slots;
            let Some(slot) = self.slots.at(self.sweep.next) else {
                continue;
            };
            let key = slot.key;
            if slot.state != GroupState::Leader {
                self.tell_if_behind(key);
            } else if !std::mem::replace(&mut slot.awaits_sweep, true) {
                self.sweep.leaders.push_back(key.index());
            }
        }

        self.pacing.rounds.expire(self.now);
        for _ in 0..self.settings.slice {
            let leaders = (self.pacing.rounds.has_room()).then_some(&mut self.sweep.leaders);
            let Some(index) = leaders.and_then(VecDeque::pop_front) else {
                break;
            };
            if let Some(slot) = self.slots.at(index) {
                slot.awaits_sweep = false;
                let key = slot.key;
                self.tell_if_behind(key);
            }
        }
        free_if_empty(&mut self.sweep.leaders);
    }

    fn tell_if_behind(&mut self, key: ReplicaKey) {
        let hosted = self.slots.get(key).and_then(Slot::hosted);
        if hosted.is_some_and(|hosted| hosted.host_change != self.host_change) {
            self.visit(key, |groups, hosted| {
                if groups.awaits_followers(hosted) {
                    (groups.pacing.rounds).take(key, &mut hosted.pace.round_permit, groups.now);
                }
            });
        }
    }

    /// The time at which the sweep can continue. `None` if it is over.
    pub(super) fn sweep_deadline(&self) -> Option<Timestamp> {
        match self.sweep.left {
            0 => (!self.sweep.leaders.is_empty()).then(|| self.pacing.rounds.room_at()),
            _ => Some(Timestamp::ZERO),
        }
    }

    /// Whether the replica leads, and a member that it reaches has not delegated or caught up yet.
    pub(super) fn awaits_followers(&self, hosted: &Hosted<D::Workers>) -> bool {
        let raft = hosted.replica.raft();
        let is_open = |peer_state: &PeerState| match peer_state.delegation {
            Delegation::None => self.link_state(peer_state.peer) == LinkState::Up,
            Delegation::Leads(_) => raft
                .members_behind()
                .any(|member| member == peer_state.peer),
            Delegation::Absent | Delegation::Follows(_) => false,
        };
        raft.leadership().role == RoleName::Leader && hosted.peer_states.iter().any(is_open)
    }
}
