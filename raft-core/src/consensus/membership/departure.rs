//! Keeps a voter that can serve from leaving for members that cannot yet (rule 378).
//!
//! A vote needs only the log, so a new voter does not wait for its state machine. The departure of a working voter does. So
//! the replacement of a dead member takes no longer with a large state.

use std::collections::BTreeSet;

use crate::consensus::state::NodeState;
use crate::consensus::state::progress::Progress;
use crate::consensus::state::role::Leader;
use crate::id::NodeId;

impl Leader {
    /// Whether a change to these voters must wait. It does if it takes the vote of a member that serves, while a new voter has not
    /// caught up, or while those that still catch up are needed for a majority.
    pub(super) fn holds_departure(&self, state: &NodeState, goal: &BTreeSet<NodeId>) -> bool {
        let voters = state.membership().voters();
        if !voters.difference(goal).any(|it| self.may_serve(state, *it)) {
            return false;
        }

        let serves = |node: &NodeId| self.may_serve(state, *node) && !self.catches_up(state, *node);
        let serving = goal.iter().filter(|node| serves(node)).count();
        let lacks_majority = serving <= goal.len() / 2;

        !goal.difference(voters).all(serves)
            || (lacks_majority && goal.iter().any(|node| self.catches_up(state, *node)))
    }

    /// Whether `node` runs, and has not told yet that it has caught up.
    pub(super) fn catches_up(&self, state: &NodeState, node: NodeId) -> bool {
        if node == state.id {
            return state.has_backlog();
        }
        self.running(state, node)
            .is_some_and(|it| !it.has_caught_up())
    }

    /// Whether `node` runs, and is not known to have a backlog.
    fn may_serve(&self, state: &NodeState, node: NodeId) -> bool {
        if node == state.id {
            return !state.has_backlog();
        }
        self.running(state, node)
            .is_some_and(|it| it.has_backlog.0 != Some(true))
    }

    fn running(&self, state: &NodeState, node: NodeId) -> Option<&Progress> {
        let progress = self.peers.get(&node)?;
        (state.has_heard(progress) && !state.is_down(node)).then_some(progress)
    }
}
