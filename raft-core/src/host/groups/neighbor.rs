//! What a host keeps about a *neighbor*, a different host that shares groups with it: the link, the
//! addresses to try, and the totals over those groups.

use std::collections::VecDeque;

use crate::consensus::hosted::Contact;
use crate::host::link::Link;
use crate::host::link::delay::DelayMeter;
use crate::host::status::LinkState;
use crate::id::NodeId;
use crate::membership::Peer;
use crate::replica::output::Output;
use crate::replica::requests::request::ReplicaKey;
use crate::time::Timestamp;

pub(super) struct Neighbor {
    /// The neighbor's ID, and the address at which it is dialed. The address is empty until a
    /// membership has one.
    pub(super) peer: Peer,
    /// Its other addresses in memberships, which are tried in turn while the link is down.
    spare_addresses: VecDeque<String>,
    /// The time at which the link last worked, or the address was changed.
    tried_since: Timestamp,
    pub(super) link: Link,
    /// Measures the queueing delay of the link's heartbeats.
    pub(super) meter: DelayMeter,
    /// The time of the last heartbeat that showed that both directions of the link work.
    pub(super) last_contact: Option<Timestamp>,
    /// The time of the neighbor's last heartbeat of any kind.
    pub(super) last_heard: Option<Timestamp>,
    /// Whether a lone node (a process with a single group, which has no links) has answered under
    /// this ID since the link was last up.
    pub(super) has_lone_nodes: bool,
    /// The link state that was last announced to the replicas, with the link's generation (see
    /// `host/link`) if it is up.
    pub(super) told: (LinkState, Option<u64>),
    /// The value of `Groups::host_change` when `told` last changed, and the time.
    pub(super) changed: (u64, Timestamp),
    /// The value of `Groups::host_change` when a connection with a lone node of this ID last broke.
    pub(super) broken: u64,
    /// The last time at which a connection broke while the link was up.
    pub(super) broken_at: Option<Timestamp>,
    /// The last time at which the connection for entries timed out while the link was up.
    pub(super) timed_out_at: Option<Timestamp>,
    /// Whether the neighbor's last heartbeat said that it has a use for the link.
    pub(super) needs_link: bool,
    /// Whether the neighbor has reported that it is drained, and so accepts no leadership.
    pub(super) is_draining: bool,
    /// The number of this host's running replicas that have the neighbor as a member.
    pub(super) groups: usize,
    /// How many of those belong to internal groups, which store the cluster directory.
    pub(super) internal_groups: usize,
    /// The time until which the link is kept even without a shared group, because a replica asks
    /// this neighbor whether it was removed.
    pub(super) asked_until: Option<Timestamp>,
    /// The size of the entries that all replicas have sent to the neighbor, and that are not
    /// acknowledged yet.
    pub(super) in_flight_bytes: usize,
    /// The log reads that let the neighbor's replicas catch up.
    pub(super) fetches: Throttle,
    /// The snapshot transfers to the neighbor.
    pub(super) snapshots: Throttle,
}

/// Limits one kind of catch-up work for the neighbor's replicas: log reads, or snapshot transfers.
#[derive(Default)]
pub(super) struct Throttle {
    /// The number of reads or transfers that are running.
    pub(super) under_way: usize,
    /// The work that is held back. At most one item for each replica, unless its leadership has
    /// changed meanwhile.
    pub(super) held: VecDeque<(ReplicaKey, Output)>,
}

const SPARE_ADDRESSES_MAX: usize = 8;

impl Neighbor {
    pub(super) fn new(id: NodeId, link: Link, now: Timestamp) -> Self {
        Self {
            peer: Peer {
                id,
                address: String::new(),
            },
            spare_addresses: VecDeque::new(),
            tried_since: now,
            link,
            meter: DelayMeter::default(),
            last_contact: None,
            last_heard: None,
            has_lone_nodes: false,
            told: (LinkState::Down, None),
            changed: (0, now),
            broken: 0,
            broken_at: None,
            timed_out_at: None,
            needs_link: false,
            is_draining: false,
            groups: 0,
            internal_groups: 0,
            asked_until: None,
            in_flight_bytes: 0,
            fetches: Throttle::default(),
            snapshots: Throttle::default(),
        }
    }

    pub(super) fn state(&self) -> LinkState {
        match (self.link.is_up(), self.has_lone_nodes) {
            (true, _) => LinkState::Up,
            (false, true) => LinkState::Lone,
            (false, false) => LinkState::Down,
        }
    }

    /// The `Contact` for a replica whose group exchanges its own heartbeats with this neighbor.
    pub(super) fn contact(&self) -> Contact {
        match self.state() {
            LinkState::Down => Contact::Down,
            LinkState::Up | LinkState::Lone => Contact::Plain,
        }
    }

    /// Adds an address that a membership has for this neighbor. A wrong address in one group must
    /// not cut off all others, so the current address stays as long as it works. Returns whether
    /// the dialed address has changed.
    pub(super) fn learn_address(&mut self, address: &str) -> bool {
        if self.peer.address.is_empty() {
            address.clone_into(&mut self.peer.address);
            return true;
        }
        if self.peer.address != address
            && !self.spare_addresses.iter().any(|spare| spare == address)
        {
            self.spare_addresses.truncate(SPARE_ADDRESSES_MAX - 1);
            self.spare_addresses.push_front(address.to_owned());
        }
        false
    }

    /// Switches to an address that the neighbor has advertised itself. Returns whether the dialed
    /// address has changed.
    pub(super) fn move_to(&mut self, address: &str) -> bool {
        let is_new = self.peer.address != address;
        if is_new {
            let former = std::mem::replace(&mut self.peer.address, address.to_owned());
            self.spare_addresses.retain(|spare| spare != address);
            if !former.is_empty() {
                self.learn_address(&former);
            }
        }
        is_new
    }

    /// Turns to the next address if the link has not worked since `deadline`. Returns whether it
    /// did.
    pub(super) fn try_next_address(&mut self, now: Timestamp, deadline: Timestamp) -> bool {
        if self.link.is_up() {
            self.tried_since = now;
        }
        let next = (self.tried_since < deadline).then(|| self.spare_addresses.pop_front());
        let Some(next) = next.flatten() else {
            return false;
        };
        let former = std::mem::replace(&mut self.peer.address, next);
        self.spare_addresses.push_back(former);
        self.tried_since = now;
        true
    }

    /// The number of the user's groups that it shares with this host.
    pub(super) fn shared_groups(&self) -> usize {
        self.groups - self.internal_groups
    }

    /// Whether this host has any use for the link.
    pub(super) fn is_needed(&self) -> bool {
        self.groups > 0
            || self.asked_until.is_some()
            || self.link.backlog() > 0
            || !self.fetches.held.is_empty()
            || !self.snapshots.held.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::host::link::LinkLimits;

    fn neighbor() -> Neighbor {
        let limits = LinkLimits {
            heartbeat_interval: Duration::from_millis(1),
            election_timeout: Duration::from_millis(10),
            window: 1,
            backlog: 1,
        };
        Neighbor::new(NodeId::new(2), Link::new(1, limits), Timestamp::ZERO)
    }

    /// The addresses that are dialed in turn while the link stays down.
    fn dialed(neighbor: &mut Neighbor, count: u64) -> Vec<String> {
        let next = |millis| {
            let (address, now) = (
                neighbor.peer.address.clone(),
                Timestamp::from_millis(millis),
            );
            neighbor.try_next_address(now, now);
            address
        };
        (1..=count).map(next).collect()
    }

    #[test]
    fn the_address_in_a_further_membership_is_tried_only_when_the_current_one_has_failed() {
        let mut it = neighbor();
        assert!(it.learn_address("a") && !it.learn_address("b") && !it.learn_address("b"));
        assert!(!it.try_next_address(Timestamp::from_millis(1), Timestamp::ZERO));
        assert_eq!(dialed(&mut it, 4), ["a", "b", "a", "b"]);
    }

    #[test]
    fn an_address_that_a_host_states_itself_is_used_at_once() {
        let mut it = neighbor();
        it.learn_address("a");
        it.learn_address("b");
        assert!(it.move_to("b") && !it.move_to("b"));
        assert_eq!(dialed(&mut it, 3), ["b", "a", "b"]);
    }

    #[test]
    fn only_the_newest_spare_addresses_are_kept() {
        let mut it = neighbor();
        for number in 0..100 {
            it.learn_address(&number.to_string());
        }
        assert_eq!(it.spare_addresses.len(), SPARE_ADDRESSES_MAX);
        assert_eq!(dialed(&mut it, 3), ["0", "99", "98"]);
    }
}
