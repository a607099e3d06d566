//! Handles a newest snapshot that cannot be read when a follower needs it: the node takes another snapshot.
//! Meanwhile it leaves the leadership to others (rule 67).

use std::collections::BTreeSet;

use super::Raft;
use super::effect::Effects;
use super::progress::Replication;
use super::role::Leader;
use super::state::NodeState;
use crate::id::{NodeId, Term};

/// A node with an unreadable snapshot does not campaign until it has taken another one, but at most for this
/// number of election timeouts, because it may be the only node that can lead.
const ABSTINENCE_TIMEOUTS: u32 = 10;

impl Raft {
    /// A snapshot that was to be sent in `term` is damaged or missing.
    pub(super) fn on_snapshot_unreadable(&mut self, to: NodeId, term: Term, out: &mut Effects) {
        self.state.replace_unreadable_snapshot(out);
        self.if_leader_of(term, |leader, state| {
            leader.on_snapshot_unreadable(state, to, out);
        });
    }
}

impl NodeState {
    /// Takes a snapshot to replace the newest one, and does not campaign until it is there.
    fn replace_unreadable_snapshot(&mut self, out: &mut Effects) {
        self.compaction.no_campaign_until =
            self.now + ABSTINENCE_TIMEOUTS * self.config.election_timeout;
        self.ask_for_snapshot(out);
    }

    /// Whether this node does not campaign, because it is replacing an unreadable snapshot.
    pub(super) fn is_replacing_snapshot(&self) -> bool {
        self.now < self.compaction.no_campaign_until
    }
}

impl Leader {
    /// A follower needs a snapshot that cannot be read here. Another voter may have it, so the leadership
    /// is transferred to the best one that keeps up. If there is none, no node could do better, and this
    /// one continues with the snapshot that is being taken.
    fn on_snapshot_unreadable(&mut self, state: &mut NodeState, to: NodeId, out: &mut Effects) {
        self.give_up_snapshot(state, to);
        let keeps_up = |peer: &NodeId| {
            self.counted_progress(state, *peer).is_some_and(|progress| {
                matches!(progress.state, Replication::Replicate(_))
                    && state.now.since(progress.last_contact) < state.config.election_timeout
            })
        };
        let voters = state.membership().voters().iter().copied();
        let successors: BTreeSet<NodeId> = voters.filter(keeps_up).collect();
        self.transfer_to_best(state, &successors, out);
    }
}
