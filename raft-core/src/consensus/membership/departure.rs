//! Keeps a membership change from making the group unavailable: a working voter is not removed or
//! demoted until the voters that remain can serve clients (rule 378).
//!
//! A new voter gets its vote as soon as it has the log, while its state machine may still be
//! loading. Only the removal of a working voter waits for that state machine. So a large state does
//! not delay the replacement of a dead member.
//!
//! A dead voter is removed at once, unless it may have the only copy of the state machine's data
//! (rule 410).

use std::collections::BTreeSet;

use crate::consensus::Raft;
use crate::consensus::health::verdict::Evidence;
use crate::consensus::state::NodeState;
use crate::consensus::state::role::{Leader, Role};
use crate::id::NodeId;

impl Leader {
    /// Whether a change to the voters `goal` must wait. A change that removes or demotes a working
    /// voter waits while a new voter cannot serve clients yet, while no voter of `goal` can, or
    /// while a majority needs voters that are still catching up.
    pub(super) fn holds_departure(&self, state: &NodeState, goal: &BTreeSet<NodeId>) -> bool {
        if self.abandons_state(state, goal) {
            return !self.accepts_loss;
        }

        let voters = state.membership().voters();
        // A voter with a backlog of unapplied entries counts as working, because it may catch up
        // long before its successor has loaded a snapshot.
        let works = |node: &NodeId| self.working(state, *node).is_some();
        if !voters.difference(goal).any(works) {
            return false;
        }

        let serves = |node: &NodeId| self.serves(state, *node);
        let serving = goal.iter().filter(|node| serves(node)).count();
        let lacks_majority = serving <= goal.len() / 2;

        serving == 0
            || !goal.difference(voters).all(serves)
            || (lacks_majority && goal.iter().any(|node| self.catches_up(state, *node)))
    }

    /// Whether a change to the voters `goal` removes a voter while no voter of `goal` is known to
    /// have the state machine's data. The remaining voters would then start over from their own
    /// databases. A leader that has the data stays until others have it, so only a leader without
    /// the data has to check this.
    pub(super) fn abandons_state(&self, state: &NodeState, goal: &BTreeSet<NodeId>) -> bool {
        state.apply.awaits_snapshot()
            && !state.membership().voters().is_subset(goal)
            && !goal.iter().any(|node| self.serves(state, *node))
    }

    fn serves(&self, state: &NodeState, node: NodeId) -> bool {
        self.working(state, node)
            .is_some_and(|evidence| evidence.can_serve())
    }

    /// Whether `node` is working, but has not yet reported that its state machine has caught up.
    pub(super) fn catches_up(&self, state: &NodeState, node: NodeId) -> bool {
        self.working(state, node)
            .is_some_and(|evidence| evidence.has_backlog)
    }

    /// Whether `node` is a peer that does not answer.
    pub(super) fn is_dead(&self, state: &NodeState, node: NodeId) -> bool {
        let progress = self.peers.get(&node);
        progress.is_some_and(|progress| !state.has_heard(progress) || state.is_down(node))
    }

    /// The facts about the state machine of `node`. `None` if the node is dead, or if its state
    /// machine has halted or diverged.
    fn working(&self, state: &NodeState, node: NodeId) -> Option<Evidence> {
        let (is_halted, has_backlog) = if node == state.id {
            (state.apply.is_halted(), state.has_backlog())
        } else {
            let has_caught_up = self.peers.get(&node)?.has_caught_up();
            (self.halted.contains(&node), !has_caught_up)
        };
        let evidence = Evidence {
            lacks_state: is_halted,
            has_diverged: state.has_diverged(node),
            has_backlog,
            ..Evidence::default()
        };

        (!self.is_dead(state, node) && !evidence.withholds_state()).then_some(evidence)
    }
}

impl Raft {
    /// Tells a leader which peers have halted their state machines, because they wait for an
    /// upgrade or lack their data. Peers report that outside the Raft messages.
    pub(crate) fn set_halted_peers(&mut self, peers: Vec<NodeId>) {
        if let Role::Leader(leader) = &mut self.role {
            leader.halted = peers;
        }
    }
}
