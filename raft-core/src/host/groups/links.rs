//! Manages this host's links: one with each host that shares a group with it. One heartbeat on a
//! link replaces those of all the groups that the two share. `host/link` has the protocol of a
//! single link. A link also carries *notices*, small reliable messages about single groups. The
//! host at its other end is a *neighbor*.

use std::time::Duration;

use rand_core::Rng;

use super::driver::Driver;
use super::neighbor::Neighbor;
use super::slots::Hosted;
use super::state::Groups;
use crate::host::link::notice::{HostHeartbeat, Notice, REVISION};
use crate::host::link::{Link, LinkLimits};
use crate::host::status::{HostEvent, LinkState};
use crate::id::{GroupId, NodeId};
use crate::membership::Peer;
use crate::message::{Body, Message};
use crate::time::Timestamp;
use crate::transport::Envelope;

/// The links are idle if none has changed or carried a notice for this many election timeouts.
const IDLE_AFTER_TIMEOUTS: u32 = 10;
/// The pause between the heartbeats of idle links, in percent of the heartbeat interval. As for the
/// idle leader of a lone node, two such pauses are shorter than an election timeout.
const IDLE_PAUSE_PERCENT: u32 = 250;
/// With this many neighbors, a host that shares no group with this one gets no link.
pub(super) const NEIGHBORS_MAX: usize = 1_024;
/// A link may queue this many notices for each group that the host may have.
const BACKLOG_PER_GROUP: usize = 8;

impl<D: Driver> Groups<D> {
    /// The neighbor with this id, which is made if there is none.
    pub(super) fn neighbor(&mut self, id: NodeId) -> &mut Neighbor {
        let settings = &self.settings;
        let groups_max = settings.limits.groups_max.max(self.slots.len());
        let limits = LinkLimits {
            heartbeat_interval: settings.config.heartbeat_interval,
            election_timeout: settings.config.election_timeout,
            window: settings.notices_max,
            backlog: groups_max
                .saturating_add(512)
                .saturating_mul(BACKLOG_PER_GROUP),
        };
        if self.neighbors.is_empty() {
            self.next_heartbeat = self.now + limits.heartbeat_interval;
        }
        self.neighbors.entry(id).or_insert_with(|| {
            self.links_busy_at = self.now;
            Neighbor::new(id, Link::new(self.rng.next_u64(), limits), self.now)
        })
    }

    pub(super) fn link_state(&self, peer: NodeId) -> LinkState {
        (self.neighbors.get(&peer)).map_or(LinkState::Down, Neighbor::state)
    }

    pub(super) fn is_lone_node(&self, peer: NodeId) -> bool {
        self.link_state(peer) == LinkState::Lone
    }

    /// Whether the link has room for an optional notice: one that the peer's next message would
    /// trigger again.
    pub(super) fn has_room_for_notices(&self, peer: NodeId) -> bool {
        let neighbor = self.neighbors.get(&peer);
        neighbor.is_some_and(|neighbor| neighbor.link.backlog() < self.settings.notices_max)
    }

    /// Sends a notice about a group to a different host. If the link is down, the notice is
    /// dropped, because both hosts reset what they had agreed on when the link comes up again.
    pub(super) fn notify(&mut self, peer: NodeId, group: GroupId, notice: Notice) {
        if let Some(neighbor) = self.neighbors.get_mut(&peer) {
            neighbor.link.notify(self.now, group, notice);
            self.links_busy_at = self.now;
        }
    }

    /// Sends the message of a group. While a link is up, all groups use its address, and so one set
    /// of connections.
    pub(super) fn send(&mut self, hosted: &Hosted<D::Workers>, message: Message) {
        let neighbor = self.neighbors.get(&message.to);
        let state = neighbor.map(Neighbor::state);
        let campaigns = matches!(message.body, Body::PreVote { .. } | Body::Vote { .. });
        if campaigns && state == Some(LinkState::Down) {
            return; // The election is tried again when the link is up.
        }
        self.counters.messages_sent += 1;
        let (to, epoch) = (message.to, hosted.epoch);
        let envelope = Envelope::Message { epoch, message };
        match neighbor.map(|neighbor| &neighbor.peer) {
            Some(peer) if state == Some(LinkState::Up) => self.driver.send(peer, envelope),
            linked => hosted.replica.with_peer(to, |own| {
                let peer = linked.filter(|_| own.address.is_empty()).unwrap_or(own);
                self.driver.send(peer, envelope);
            }),
        }
    }

    pub(super) fn on_host_message(&mut self, from: NodeId, data: &[u8]) {
        let Some(mut heartbeat) = HostHeartbeat::decode(data) else {
            return tracing::warn!(peer = %from, "dropped an invalid message from a host");
        };
        if heartbeat.revision == 0 {
            return self.reject_old_host(from);
        }
        self.old_hosts.remove(&from);

        let may_link = self.neighbors.contains_key(&from)
            || (heartbeat.is_needed && self.neighbors.len() < NEIGHBORS_MAX && from != self.id());
        if self.opening > 0 || !may_link {
            return;
        }

        let now = self.now;
        let timeout = self.settings.config.election_timeout;
        let neighbor = self.neighbor(from);
        let has_ended_in_overload = !neighbor.link.is_up() && neighbor.meter.is_delayed(timeout);
        let counts = neighbor.link.receive(now, &mut heartbeat);
        neighbor.last_heard = Some(now);
        neighbor.needs_link = heartbeat.is_needed;

        if counts {
            (neighbor.last_contact, neighbor.has_lone_nodes) = (Some(now), false);
            neighbor.is_draining = heartbeat.is_draining;
            neighbor.meter.hear(now, &heartbeat);
            self.driver.heard(from, now);
            self.note_condition(from, heartbeat.condition);
            // The link had ended under overload. The delay looks normal now only because the queues
            // have emptied, and waking all groups at full speed would end the link again. So start
            // with the fewest permits.
            if has_ended_in_overload {
                self.pacing.rounds.throttle();
                self.pacing.campaigns.throttle();
            }
        }

        self.review_link(from);
        for (group, notice) in heartbeat.notices {
            self.links_busy_at = now;
            self.on_notice(from, group, notice);
        }
    }

    /// Logs, once, that a host with protocol revision 0 is rejected. Such a host does not compare
    /// group labels, and erases a replica without evidence. Its heartbeats are ignored, so neither
    /// end of the link comes up, and each host treats the other as down.
    #[cold]
    fn reject_old_host(&mut self, peer: NodeId) {
        if self.old_hosts.len() < NEIGHBORS_MAX && self.old_hosts.insert(peer) {
            tracing::error!(
                %peer,
                "rejected a host whose release is too old for this one, so it counts as down: upgrade to 0.1.8 first, on every host"
            );
        }
    }

    fn on_notice(&mut self, from: NodeId, group: GroupId, notice: Notice) {
        match notice {
            Notice::Ends(term) => self.on_ends(from, group, term),
            Notice::Committed(relayed) => self.on_relayed(from, group, &relayed),
            Notice::Unknown => {
                self.note_absent(from, group);
                self.on_unknown(from, group);
            }
            Notice::Create(origin) => self.on_create(from, group, origin),
            Notice::Present => {
                self.note_present(from, group);
                self.on_present(from, group);
            }
            Notice::FollowsAs { term, label } => self.on_follows_as(from, group, term, label),
            Notice::Identify(theirs) => self.on_identify(from, group, theirs.as_ref()),
            Notice::Identity(theirs) => self.on_identity(from, group, &theirs),
            Notice::AskAfter { committed, last } => self.on_ask_after(from, group, committed, last),
            Notice::RemovedAfter {
                removal,
                membership,
                holds,
            } => self.on_removed_after(group, removal, membership, holds),
            Notice::AskThese(members) => self.on_referral(from, group, members),
            Notice::Destroy(request) => self.on_destroy(from, group, request),
            Notice::Tombstone(tombstone) => self.on_tombstone(from, group, tombstone),
            Notice::Corrupt { serial } => self.on_corrupt(from, group, serial),
            Notice::Replaceable {
                serial,
                founding,
                epoch,
            } => self.on_replaceable(group, serial, founding, epoch),
            Notice::Follows(_) | Notice::Ask | Notice::Removed(_) | Notice::Destroyed(..) => {
                tracing::warn!(peer = %from, %group, "dropped an invalid notice from a host");
            }
        }
    }

    pub(super) fn on_lone_node(&mut self, node: NodeId) {
        if let Some(neighbor) = self.neighbors.get_mut(&node)
            && !std::mem::replace(&mut neighbor.has_lone_nodes, true)
        {
            self.review_link(node);
        }
    }

    pub(super) fn on_unreachable(&mut self, peer: NodeId) {
        let host_change = self.is_lone_node(peer).then(|| self.announce());
        if let Some(neighbor) = self.neighbors.get_mut(&peer) {
            neighbor.broken = host_change.unwrap_or(neighbor.broken);
            neighbor.link.doubt(self.now);
            if neighbor.link.is_up() {
                neighbor.broken_at = Some(self.now);
            }
        }
    }

    pub(super) fn on_timed_out(&mut self, peer: NodeId) {
        let neighbor = self.neighbors.get_mut(&peer);
        if let Some(neighbor) = neighbor.filter(|neighbor| neighbor.link.is_up()) {
            neighbor.timed_out_at = Some(self.now);
        }
    }

    /// If a replica's entries are slow to commit, tells it which connections have broken or timed
    /// out. A leader whose entries keep getting lost then steps down, and one that is only slow
    /// stays (rule 418). Telling every replica at once would wake the idle ones.
    #[inline]
    pub(super) fn tell_broken_connections(&self, hosted: &mut Hosted<D::Workers>) {
        if !hosted.replica.is_commit_late() {
            return;
        }

        for peer in hosted.peer_states.iter().map(|peer_state| peer_state.peer) {
            let Some(neighbor) = self.neighbors.get(&peer) else {
                continue;
            };
            if let Some(at) = neighbor.broken_at {
                hosted.replica.raft_mut().note_broken_connection(peer, at);
            }
            if let Some(at) = neighbor.timed_out_at {
                hosted.replica.raft_mut().note_timeout(peer, at);
            }
        }
    }

    pub(super) fn on_address_stated(&mut self, node: NodeId, address: String) {
        if self.has_stated(node, &address) || self.settings.address_form.check(&address).is_err() {
            return;
        }
        if let Some(neighbor) = self.neighbors.get_mut(&node) {
            self.has_new_addresses |= neighbor.move_to(&address);
            let host_change = self.announce();
            self.stated.insert(node, (address, host_change));
        } else if self.stated.len() < NEIGHBORS_MAX || self.stated.contains_key(&node) {
            self.stated.insert(node, (address, 0));
        }
    }

    pub(super) fn note_lone_address(&mut self, replica: (GroupId, NodeId), address: &str) {
        let known = &mut self.stated_by_lone;
        if known.len() < NEIGHBORS_MAX || known.contains_key(&replica) {
            known.insert(replica, address.to_owned());
        }
    }

    /// Whether `address` is the last one that `node`, which may be this host, has advertised.
    pub(super) fn has_stated(&self, node: NodeId, address: &str) -> bool {
        let stated = match node == self.id() {
            true => self.settings.stated_address.as_ref(),
            false => self.stated.get(&node).map(|(known, _)| known),
        };
        stated.is_some_and(|known| known == address)
    }

    /// Tells the replicas if a link has come up or gone down.
    fn review_link(&mut self, peer: NodeId) {
        let Some(neighbor) = self.neighbors.get_mut(&peer) else {
            return;
        };
        let now @ (link, _) = (neighbor.state(), neighbor.link.up_in());
        let (former, generation) = std::mem::replace(&mut neighbor.told, now);
        if (former, generation) == now {
            return;
        }

        let (address, groups) = (&neighbor.peer.address, neighbor.groups);
        match link {
            LinkState::Down if groups > 0 => {
                tracing::warn!(%peer, address, groups, "lost the link with a host");
            }
            LinkState::Down => {}
            LinkState::Up => tracing::info!(%peer, address, "linked with a host"),
            LinkState::Lone => tracing::info!(%peer, address, "the peer is a lone node"),
        }

        if link != LinkState::Up {
            neighbor.meter.forget_peer();
            self.note_condition(peer, None);
        }
        self.counters.links_ended += u64::from(former == LinkState::Up && groups > 0);
        self.links_busy_at = self.now;
        self.next_heartbeat = (self.next_heartbeat).min(self.now + self.heartbeat_pause());

        let changed = (self.announce(), self.now);
        self.neighbor(peer).changed = changed;
        self.note_change(None);
        self.driver.publish(HostEvent::LinkChanged { peer, link });
    }

    /// Ends the links that have timed out, and schedules the regular heartbeats. All links get
    /// those at the same time, so that the other hosts notice the death of this one together.
    pub(super) fn wake_links(&mut self) {
        let received = std::mem::take(&mut self.received);
        if self.links_deadline().is_none_or(|due| self.now < due) {
            return;
        }

        self.extend_link_timeouts(received);
        let (now, config) = (self.now, &self.settings.config);
        let is_late = now.since(self.next_heartbeat) > config.heartbeat_interval;
        let (is_due, tried) = (
            self.next_heartbeat <= now,
            now.before(2 * config.election_timeout),
        );

        let mut ended = Vec::new();
        for (peer, neighbor) in &mut self.neighbors {
            if is_late {
                neighbor.link.allow_for_pause(now);
            }
            neighbor.link.expire(now);
            if is_due {
                neighbor.asked_until.take_if(|until| *until <= now);
                neighbor.link.tick(now);
                self.has_new_addresses |= neighbor.try_next_address(now, tried);
            }
            ended.extend((neighbor.told.1 != neighbor.link.up_in()).then_some(*peer));
        }
        ended.into_iter().for_each(|peer| self.review_link(peer));

        if is_due {
            self.adapt_to_load();
            let count = self.neighbors.len();
            (self.neighbors).retain(|_, neighbor| {
                neighbor.is_needed() || (neighbor.needs_link && neighbor.link.has_heard())
            });
            (self.verdicts.peers).retain(|peer, _| self.neighbors.contains_key(peer));
            self.has_new_addresses |= self.neighbors.len() != count;
            self.next_heartbeat = now + self.heartbeat_pause();
        }
    }

    fn heartbeat_pause(&self) -> Duration {
        let config = &self.settings.config;
        let (interval, timeout) = (config.heartbeat_interval, config.election_timeout);
        let is_idle = self.now.since(self.links_busy_at) >= IDLE_AFTER_TIMEOUTS * timeout;
        match is_idle && timeout >= 6 * interval {
            true => interval * IDLE_PAUSE_PERCENT / 100,
            false => interval,
        }
    }

    pub(super) fn links_deadline(&self) -> Option<Timestamp> {
        let expiries = self
            .neighbors
            .values()
            .filter_map(|neighbor| neighbor.link.deadline());
        let has_links = self.opening == 0 && !self.neighbors.is_empty();
        has_links.then(|| expiries.fold(self.next_heartbeat, Timestamp::min))
    }

    /// Sends the heartbeats that are due, and those with new notices or acknowledgements.
    pub(super) fn send_heartbeats(&mut self) {
        if std::mem::take(&mut self.has_new_addresses) {
            let peers = self
                .neighbors
                .values()
                .map(|neighbor| neighbor.peer.clone());
            let peers: Vec<Peer> = peers.filter(|peer| !peer.address.is_empty()).collect();
            self.driver.set_peers(&peers);
        }

        for neighbor in self.neighbors.values_mut().filter(|_| self.opening == 0) {
            while let Some(mut heartbeat) = neighbor.link.next_heartbeat() {
                heartbeat.is_needed = neighbor.is_needed();
                heartbeat.revision = REVISION;
                neighbor.meter.stamp(
                    self.now,
                    self.settings.config.election_timeout,
                    &mut heartbeat,
                );
                heartbeat.is_draining = self.is_draining;
                heartbeat.condition = Some(
                    self.verdicts
                        .condition(neighbor.shared_groups(), self.disk.is_full),
                );

                self.counters.host_heartbeats_sent += 1;
                (self.driver).send(&neighbor.peer, Envelope::Host(heartbeat.encode()));
            }
        }
    }
}
