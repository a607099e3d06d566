//! The addresses of the nodes.
//!
//! A message arrives only if the sender knows the receiver's address: from its membership, or because the
//! receiver has connected to it. The leader records new addresses with the node's own code.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::consensus::{Effect, Event, Raft, RoleName};
use raft_core::id::NodeId;
use raft_core::internal::{Peers, StatedAddresses, change_of};

use super::Cluster;
use crate::check::Held;
use crate::node::KnownPlaces;

impl Cluster {
    /// The present address of a node.
    pub(crate) fn address(&self, id: NodeId) -> String {
        address_in(&self.moved, id)
    }

    /// From now on this process of the node reaches only the addresses that it knows.
    pub(crate) fn track_addresses(&mut self, id: NodeId) {
        let address = self.address(id);
        if let Some(node) = self.nodes.get_mut(&id)
            && let Some(raft) = &node.raft
        {
            let membership = raft.membership();
            let mut peers = Peers::default();
            peers.learn(&membership);
            let mut stated = StatedAddresses::new(&membership, node.config.election_timeout);
            stated.state(id, address);
            let said = BTreeMap::new();
            node.places = Some(KnownPlaces {
                peers,
                said,
                stated,
            });
        }
    }

    /// Whether `from` knows the present address of `to`.
    pub(crate) fn finds(&self, from: NodeId, to: NodeId) -> bool {
        let known = self.nodes.get(&from).and_then(|node| node.places.as_ref());
        let Some(known) = known else {
            return true;
        };
        let address = self.address(to);
        known.said.get(&to) == Some(&address)
            || known.peers.with(to, |peer| peer.address == address)
    }

    /// Drops a message to an old address.
    pub(crate) fn lose_unless_found(
        &mut self,
        (from, to): (NodeId, NodeId),
        delays: &mut Vec<Duration>,
    ) {
        if !self.finds(from, to) {
            self.count("messages to former addresses");
            delays.clear();
        }
    }

    /// A node connects to another without sending a message.
    fn connect(&mut self, from: NodeId, to: NodeId) {
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        if !is_cut && self.is_up(to) && self.finds(from, to) {
            self.is_called(from, to);
        }
    }

    /// A node that connects tells its address.
    pub(crate) fn is_called(&mut self, from: NodeId, to: NodeId) {
        let Some(known) = self
            .nodes
            .get_mut(&to)
            .and_then(|node| node.places.as_mut())
        else {
            return;
        };
        let address = address_in(&self.moved, from);
        if known.said.get(&from) != Some(&address) {
            known.stated.state(from, address.clone());
            known.said.insert(from, address);
        }
    }

    /// A node has another membership, or wants to tell its address.
    pub(crate) fn hear_of_places(&mut self, id: NodeId, told: &Effect) {
        if let Effect::Connect(to) = told {
            self.connect(id, *to);
        }
        if let Effect::MemberMoved { node, address } = told
            && let Some(known) = self
                .nodes
                .get_mut(&id)
                .and_then(|node| node.places.as_mut())
        {
            known.stated.hear(*node, address.clone());
        }
        if let Effect::MembershipChanged { at, membership } = told
            && let Some(node) = self.nodes.get_mut(&id)
        {
            let now = node.local(self.now);
            if let Some(known) = &mut node.places {
                known.peers.learn(membership);
                known.stated.learn(now, at.index, membership);
            }
        }
    }

    /// A leader records the new addresses of members. Followers tell it about them.
    pub(crate) fn write_places_down(&mut self, id: NodeId) -> Held {
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let now = node.local(self.now);
        let leadership = node.raft.as_ref().map(Raft::leadership);
        let (Some(known), Some(leadership)) = (&mut node.places, leadership) else {
            return Ok(());
        };
        if leadership.leader.is_none() {
            return Ok(());
        }
        let moved = known.stated.due(now);
        if leadership.role != RoleName::Leader {
            for (node, address) in moved {
                self.count("members that moved told to the leader");
                self.step(id, Event::MemberMoved { node, address })?;
            }
        } else if let Some(change) = change_of(&moved) {
            self.count("members that moved written down");
            self.step(id, Event::ChangeRequested(change))?;
        }
        Ok(())
    }
}

fn address_in(moved: &BTreeMap<NodeId, String>, id: NodeId) -> String {
    moved
        .get(&id)
        .cloned()
        .unwrap_or_else(|| format!("node-{id}"))
}
