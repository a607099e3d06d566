//! The simulator's record of one Raft group: its replicas on all servers, its clients, and the
//! state of its checkers. [`Rigor`] says which checkers apply to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::id::{GroupId, LogId, NodeId, Term};
use raft_core::membership::{Membership, Priority};

use super::in_force::Appended;
use crate::check::{Checks, Futures, GroupTime, Healings, ProcessHistory, SentOnce};
use crate::node::SimNode;
use crate::rng::{Chance, Stream};
use crate::user_machine::UserMachines;
use crate::workload::Clients;

/// The group that every run has, and the only one that lone nodes run.
pub(crate) const FIRST_GROUP: GroupId = GroupId::new(0);

pub(crate) struct Group {
    pub(crate) id: GroupId,
    /// One for each server, also for a server that has no replica.
    pub(crate) nodes: BTreeMap<NodeId, SimNode>,
    pub(crate) initial: Arc<Membership>,
    /// The host on which the operator creates the group. `None` if lone nodes bootstrap it.
    pub(crate) creator: Option<NodeId>,
    pub(crate) destroy_state: Option<DestroyState>,
    pub(crate) clients: Clients,
    pub(crate) checks: Checks,
    pub(crate) rigor: Rigor,
    /// For each node whose disk was replaced by an earlier image: the term and the log that it has
    /// forgotten (see `old_disks.rs`).
    pub(super) forgotten: BTreeMap<NodeId, Forgotten>,
    /// The checkers' information about the latest start of each replica.
    pub(crate) watched: BTreeMap<NodeId, ProcessHistory>,
    /// The memberships that leaders have appended.
    pub(crate) appended: Appended,
    /// The checker of the times in entries.
    pub(crate) group_time: GroupTime,
    /// The checker that a leader sends each entry only once over a link without losses.
    pub(crate) sent_once: SentOnce,
    /// The checker of digest comparisons, and of the healing of diverged replicas.
    pub(crate) healings: Healings,
    /// The commands that all replicas together have written to their logs.
    pub(crate) commands_written: usize,
    /// Whether every attempt to save a copy of a diverged state fails, so that no replica can be
    /// healed.
    pub(crate) copies_fail: bool,
    /// The leader that began the last change of the membership.
    pub(crate) changed_by: Option<NodeId>,
    /// The requests that replicas must answer.
    pub(crate) futures: Futures,
    /// A user's state machines, or machines with sessions. `None` for the simulator's own machines.
    pub(crate) user_machines: Option<Box<dyn UserMachines>>,
    /// The nodes that must not campaign any more, because the faults have ended.
    pub(crate) calm: BTreeSet<NodeId>,
}

/// The latest term and the most recent entry that a replica has had on a disk that is gone.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Forgotten {
    pub(super) term: Term,
    pub(super) last: LogId,
}

/// The checks that apply. Each level adds to those before it, and assumes more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rigor {
    /// An operator's mistake has forked the group's history, so entries, votes and states are not
    /// compared between nodes.
    Forked,
    /// The rules that each node must keep by itself, even if messages are forged and disks lose
    /// data.
    Node,
    /// The safety properties of the group.
    Safety,
    /// The rules that assume that every message comes from a correct node.
    Protocol,
    /// The checks that assume that every entry was created in this run, and that the faults explain every failure.
    Run,
}

/// The state of a request to destroy a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DestroyState {
    /// The request may never reach some members, for example because the membership was changing or
    /// the asked host crashed.
    Unsure,
    /// The request was made at this member's host. A crash may still lose it.
    Asked(NodeId),
    /// A member has stored its tombstone, so every member must eventually delete its replica.
    Sure,
}

impl Group {
    /// A group without nodes. `seed` is that of the run.
    pub(super) fn new(id: GroupId, seed: u64, initial: Membership) -> Self {
        let seed = seed_of(id, seed);
        Self {
            id,
            nodes: BTreeMap::new(),
            initial: Arc::new(prioritised(initial, seed)),
            creator: None,
            destroy_state: None,
            clients: Clients::new(seed),
            checks: Checks::default(),
            rigor: Rigor::Run,
            forgotten: BTreeMap::new(),
            watched: BTreeMap::new(),
            appended: Appended::default(),
            group_time: GroupTime::default(),
            sent_once: SentOnce::default(),
            healings: Healings::default(),
            commands_written: 0,
            copies_fail: false,
            changed_by: None,
            futures: Futures::default(),
            user_machines: None,
            calm: BTreeSet::new(),
        }
    }

    /// Whether the operator has asked to destroy the group.
    pub(crate) fn is_to_be_destroyed(&self) -> bool {
        self.destroy_state.is_some()
    }

    /// Notes that a request to destroy the group may have failed, if it was made at this host.
    pub(super) fn doubt_destruction(&mut self, id: NodeId) {
        if self.destroy_state == Some(DestroyState::Asked(id)) {
            self.destroy_state = Some(DestroyState::Unsure);
        }
    }

    /// The newest committed membership, or else the initial one.
    pub(crate) fn membership(&self) -> Arc<Membership> {
        let newest = self.checks.newest_membership();
        let committed = newest.and_then(|at| self.appended.get(at));
        Arc::clone(committed.unwrap_or(&self.initial))
    }

    /// Whether the group has begun, and no other membership than the committed one can come into force by itself.
    pub(crate) fn is_settled(&self) -> bool {
        let Some(last) = self.checks.committed_entry(self.checks.committed()) else {
            return false;
        };
        let membership = self.membership();
        !(membership.is_founding()
            || membership.is_joint()
            || membership.goal().is_some()
            || self.appended.may_follow(last.id))
    }

    pub(crate) fn is_impaired(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(SimNode::is_impaired)
    }

    /// Whether this server has stored a replica of the group.
    pub(crate) fn is_stored_on(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(SimNode::is_stored)
    }

    /// Whether the membership records the current incarnation of this node.
    pub(crate) fn is_recorded(&self, id: NodeId, membership: &Membership) -> bool {
        let node = self.nodes.get(&id);
        node.is_some_and(|node| membership.incarnation(id) == Some(node.incarnation))
    }
}

/// The seed of a group's own random numbers.
pub(super) fn seed_of(group: GroupId, seed: u64) -> u64 {
    seed ^ (group.get() << 52)
}

/// In some runs the members have different priorities.
fn prioritised(mut membership: Membership, seed: u64) -> Membership {
    let mut chance = Chance::new(seed, Stream::Priorities);
    if chance.below(3) > 0 {
        return membership;
    }
    let nodes: Vec<NodeId> = membership.members().keys().copied().collect();
    for node in nodes {
        let priority = Priority::new(u8::try_from(50 * chance.below(4)).unwrap_or(0));
        // This cannot fail, because the node is a member.
        membership = membership
            .clone()
            .with_priority(node, priority)
            .unwrap_or(membership);
    }
    membership
}
