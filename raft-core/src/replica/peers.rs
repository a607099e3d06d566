//! Remembers the address of each node, because the core names a message's receiver only by its ID.

use crate::collections::node_map::NodeMap;
use crate::id::NodeId;
use crate::membership::{Membership, Peer};

/// Every node that is or was a member since this node started. Removed nodes are kept, because they may
/// have to be told that they were removed.
#[derive(Debug, Default)]
pub(super) struct Peers {
    known: NodeMap<Peer>,
}

impl Peers {
    /// Takes the addresses of the members.
    pub(super) fn learn(&mut self, members: &[Peer]) {
        for peer in members {
            self.known.insert(peer.id, peer.clone());
        }
    }

    /// Calls `with` with the peer. A node that was never a member, such as one that asks and does not know
    /// the group yet, has no address; a transport may still reach it over the connection that it has made.
    pub(super) fn with<T>(&self, id: NodeId, with: impl FnOnce(&Peer) -> T) -> T {
        match self.known.get(&id) {
            Some(peer) => with(peer),
            None => with(&Peer {
                id,
                address: String::new(),
            }),
        }
    }
}

/// Every member, with its address.
pub(crate) fn peers_of(membership: &Membership) -> Vec<Peer> {
    let ids = membership.members().keys();
    ids.filter_map(|id| membership.peer(*id)).collect()
}
