//! Restarts lone nodes at new addresses, some while other members are down. The group must learn
//! each new address by itself.

use std::rc::Rc;

use raft_core::consensus::Raft;
use raft_core::id::NodeId;
use raft_core::transport::Inbound;

use crate::check::CheckResult;
use crate::report::coverage::Situation;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Occasion};

/// Active in one run in four, with random numbers of its own.
pub(crate) struct Moves {
    chance: SharedChance,
}

/// How many starts in a million are at a new address.
const MOVES: u64 = 400_000;

impl Moves {
    pub(crate) fn new(seed: u64) -> Option<Self> {
        let chance = SharedChance::new(seed, Stream::Addresses);
        (chance.below(4) == 0).then_some(Self { chance })
    }
}

impl Fault for Moves {
    fn begin(self: Rc<Self>, cluster: &mut Cluster) {
        cluster.servers_move = true;
    }

    /// Sometimes gives a lone node a new address when it starts. A host has its address before it
    /// reads any membership, so it is moved when it stops (`faults::servers`).
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        let Occasion::Started(id) = occasion else {
            return Ok(());
        };
        if !cluster.is_lone(id) {
            return Ok(());
        }
        let may_move = cluster.faults_go_on() && knows_all(cluster, id);
        if may_move && self.chance.happens(MOVES) {
            cluster.cover(Situation::MemberMoved);
            let mut others = cluster
                .group
                .nodes
                .iter()
                .filter(|(other, _)| **other != id);
            let is_away = others.any(|(_, node)| !node.runs());
            cluster.cover_if(is_away, Situation::MovedWhileAnotherIsAway);
            let address = format!("node-{id}.{}", cluster.now);
            cluster.mark(id, format_args!("is reached at {address}"));
            cluster.move_to(id, address);
        }
        return_to_known_place(cluster, id);
        let address = cluster.address(id);
        cluster.receive(id, Inbound::AddressStated { node: id, address })
    }
}

/// A node without data knows no member that it could tell its address. So its operator starts it at an
/// address that the others know.
fn return_to_known_place(cluster: &mut Cluster, id: NodeId) {
    let rafts = || {
        cluster
            .group
            .nodes
            .keys()
            .filter_map(|id| cluster.raft(*id))
    };
    let own = cluster.raft(id);
    if own.is_none_or(|raft| !raft.membership().members().is_empty()) {
        return;
    }
    let newest = rafts().max_by_key(|raft| raft.membership_at());
    let membership = newest.map(Raft::membership);
    let member = membership.as_ref().and_then(|all| all.members().get(&id));
    if let Some(address) = member.map(|member| member.address.clone()) {
        cluster.move_to(id, address);
    }
}

/// Whether a node may be moved. It must know all addresses, and so must the leader. Operators move one
/// machine after the other, and none that has missed the moves of others.
fn knows_all(cluster: &Cluster, id: NodeId) -> bool {
    let knows = |raft: &Raft| {
        let membership = raft.membership();
        let mut members = membership.members().iter();
        let is_settled = membership.goal().is_none()
            && raft.membership_at().index <= raft.status_brief().committed;
        is_settled
            && membership.contains(id)
            && members.all(|(id, member)| member.address == cluster.address(*id))
    };
    let own = cluster.raft(id);
    let (Some(own), Some(leader)) = (own, cluster.newest_leader()) else {
        return false;
    };
    knows(own) && knows(leader) && share_another_member(id, own, leader)
}

/// Whether this node knows a member that can tell the leader its address.
fn share_another_member(id: NodeId, own: &Raft, leader: &Raft) -> bool {
    let (known, in_force) = (own.membership(), leader.membership());
    let mut members = known.members().keys();
    members.any(|other| *other != id && in_force.contains(*other))
}
