//! Decides whether a message finds its receiver, whose address may have changed.
//!
//! In a run in which servers move, a message arrives only if the sender knows the receiver's address: from a membership, or
//! because the receiver has connected to it.

use raft_core::id::NodeId;
use raft_core::membership::{Membership, Peer};
use raft_core::transport::Inbound;

use super::Cluster;
use super::group::FIRST_GROUP;
use super::server::{Input, first_address};
use crate::check::CheckResult;

impl Cluster {
    /// The current address of a server.
    pub(crate) fn address(&self, id: NodeId) -> String {
        let server = self.servers.get(&id);
        server.map_or_else(|| first_address(id), |server| server.address.clone())
    }

    pub(crate) fn move_to(&mut self, id: NodeId, address: String) {
        if let Some(server) = self.servers.get_mut(&id) {
            server.address = address;
        }
    }

    pub(crate) fn is_at(&self, id: NodeId, address: &str) -> bool {
        self.servers
            .get(&id)
            .is_some_and(|server| server.address == address)
    }

    /// The members that are no longer at their address in this membership.
    pub(crate) fn misplaced(&self, membership: &Membership) -> Vec<NodeId> {
        let members = membership.members().iter();
        let moved = members.filter(|(id, member)| !self.is_at(**id, &member.address));
        moved.map(|(id, _)| *id).collect()
    }

    /// Whether the replica on `from` knows the current address of `to`. Also true if that replica
    /// is not running.
    pub(crate) fn finds(&self, from: NodeId, to: NodeId) -> bool {
        let replica = self.replica(from);
        replica.is_none_or(|replica| replica.with_peer(to, |peer| self.finds_peer(from, peer)))
    }

    pub(super) fn finds_peer(&self, from: NodeId, to: &Peer) -> bool {
        !self.servers_move || self.is_at(to.id, &to.address) || self.has_called(to.id, from)
    }

    /// Whether the process on `to` has had a connection from the current address of `from`.
    fn has_called(&self, from: NodeId, to: NodeId) -> bool {
        let stated = self
            .process(to)
            .and_then(|process| process.callers.get(&from));
        stated.is_some_and(|address| self.is_at(from, address))
    }

    /// Simulates a connection without a message, by which a lone node announces its ID and address.
    pub(super) fn connect(&mut self, from: NodeId, to: NodeId) -> CheckResult {
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        if is_cut || !self.is_awake(to) || !self.finds(from, to) {
            return Ok(());
        }
        self.is_called(from, to)?;
        match self.is_lone(to) {
            true => Ok(()),
            false => self.give(to, Input::Inbound(Inbound::LoneNode(from))),
        }
    }

    /// Tells `to` the address of `node`, which has connected to it.
    pub(super) fn is_called(&mut self, node: NodeId, to: NodeId) -> CheckResult {
        if !self.servers_move || self.has_called(node, to) {
            return Ok(());
        }
        let is_for_one_group = self.is_lone(node);
        // A host refuses a lone node's connection until its own replica of the group runs. The lone
        // node then dials again.
        if is_for_one_group && self.focused(FIRST_GROUP, |cluster| cluster.is_down(to)) {
            return Ok(());
        }
        let address = self.address(node);
        if let Some(process) = self.process_mut(to) {
            process.callers.insert(node, address.clone());
        }
        let stated = Inbound::AddressStated { node, address };
        match is_for_one_group {
            true => self.within(FIRST_GROUP, |cluster| cluster.receive(to, stated)),
            false => self.give(to, Input::Inbound(stated)),
        }
    }
}
