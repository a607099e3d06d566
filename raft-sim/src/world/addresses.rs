//! The addresses of the nodes.
//!
//! A message arrives only if the sender knows the receiver's address: from its membership, or because the
//! receiver has connected to it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::transport::Inbound;

use super::Cluster;
use crate::check::CheckResult;

impl Cluster {
    /// The present address of a node.
    pub(crate) fn address(&self, id: NodeId) -> String {
        address_in(&self.moved, id)
    }

    /// From now on this process of the node reaches only the addresses that it knows.
    pub(crate) fn track_addresses(&mut self, id: NodeId) -> CheckResult {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.callers = Some(BTreeMap::new());
        }
        let address = self.address(id);
        self.receive(id, Inbound::AddressStated { node: id, address })
    }

    /// Whether `from` knows the present address of `to`. The last messages of a node that has crashed find their way.
    pub(crate) fn finds(&self, from: NodeId, to: NodeId) -> bool {
        let node = self.nodes.get(&from);
        let known = node.and_then(|node| node.callers.as_ref().zip(node.replica.as_ref()));
        let Some((callers, replica)) = known else {
            return true;
        };
        let address = self.address(to);
        callers.get(&to) == Some(&address) || replica.with_peer(to, |peer| peer.address == address)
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
    pub(super) fn connect(&mut self, from: NodeId, to: NodeId) -> CheckResult {
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        match !is_cut && self.is_up(to) && self.finds(from, to) {
            true => self.is_called(from, to),
            false => Ok(()),
        }
    }

    /// A node that connects tells its address.
    pub(crate) fn is_called(&mut self, node: NodeId, to: NodeId) -> CheckResult {
        let Some(callers) = self.nodes.get_mut(&to).and_then(|to| to.callers.as_mut()) else {
            return Ok(());
        };
        let address = address_in(&self.moved, node);
        if callers.get(&node) == Some(&address) {
            return Ok(());
        }
        callers.insert(node, address.clone());
        self.receive(to, Inbound::AddressStated { node, address })
    }

    /// Counts the events by which a replica acts on new addresses.
    pub(super) fn count_moves(&mut self, id: NodeId, event: &Event) {
        let replica = || self.nodes.get(&id)?.replica.as_ref();
        match event {
            Event::MemberMoved { .. } => self.count("members that moved told to the leader"),
            Event::ChangeRequested(_)
                if replica().is_some_and(|it| !it.has_unanswered_change()) =>
            {
                self.count("members that moved written down");
            }
            _ => {}
        }
    }
}

fn address_in(moved: &BTreeMap<NodeId, String>, id: NodeId) -> String {
    moved
        .get(&id)
        .cloned()
        .unwrap_or_else(|| format!("node-{id}"))
}
