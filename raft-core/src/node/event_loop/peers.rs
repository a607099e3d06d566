//! The addresses of the other nodes.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::membership::{Membership, Peer};
use crate::transport::Transport;

/// Every node that is or was a member since this node started. Removed nodes are kept, because they may
/// have to be told that they were removed.
#[derive(Debug, Default)]
pub struct Peers {
    known: BTreeMap<NodeId, Peer>,
    /// The members of the last membership, until the transport is told.
    untold: Option<Vec<Peer>>,
}

impl Peers {
    /// Takes the addresses from a membership.
    pub fn learn(&mut self, membership: &Membership) {
        let members = peers_of(membership);
        self.known
            .extend(members.iter().map(|peer| (peer.id, peer.clone())));
        self.untold = Some(members);
    }

    /// Tells the transport the addresses in the membership, if that has changed.
    pub(crate) fn tell(&mut self, transport: &dyn Transport) {
        if let Some(members) = self.untold.take() {
            transport.set_members(&members);
        }
    }

    /// Calls `with` with the peer. A node that was never a member, such as one that asks and does not know
    /// the group yet, has no address; a transport may still reach it over the connection that it has made.
    pub fn with<T>(&self, id: NodeId, with: impl FnOnce(&Peer) -> T) -> T {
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
