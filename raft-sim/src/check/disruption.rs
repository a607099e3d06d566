//! Checks that a node cannot depose a working leader, for example when it returns from a partition.
//! Pre-votes, and ignoring candidates while a leader is heard, must prevent that (thesis §4.2.3,
//! §9.6).

use raft_core::consensus::Effect;
use raft_core::id::NodeId;
use raft_core::message::Body;

use super::jumps::compare_logs;
use super::step::{MessageKind, Step, StepEvent};
use super::watched::ProcessHistory;
use super::{CheckResult, broken};

const PROPERTY: &str = "a live leader is not disrupted";

impl Step<'_> {
    /// A node that hears a leader votes for no other node, and grants no pre-vote. A pre-vote request
    /// changes nothing in the node.
    pub(crate) fn is_not_disrupted(&self, watched: &ProcessHistory) -> CheckResult {
        let StepEvent::Message { from, says, .. } = self.moment.took else {
            return Ok(());
        };

        let (before, after) = (&self.moment.before, self.after);
        let hears = self.hears_another(from, watched);
        let is_new_term = after.term != before.term;
        let node = self.node;

        match says {
            MessageKind::Vote {
                transfer: false, ..
            } if hears && is_new_term => broken(
                PROPERTY,
                format!("node {node} hears a leader, and follows candidate {from}"),
            ),
            MessageKind::PreVote { .. } if is_new_term || before.role != after.role => broken(
                PROPERTY,
                format!("node {node} is asked by {from} whether it would vote, and is {after:?}"),
            ),
            // A leader that transfers its leadership first sends its successor the whole log.
            MessageKind::PreVote { transfer: true, .. } => Ok(()),
            MessageKind::PreVote { last, .. }
                if self.grants_pre_vote() && (hears || compare_logs(last, before.last).is_lt()) =>
            {
                let detail = format!(
                    "node {node} would vote for {from}, whose log ends with {last}; its own ends \
                     with {}, and it hears a leader: {hears}",
                    before.last
                );
                broken(PROPERTY, detail)
            }
            _ => Ok(()),
        }
    }

    /// Whether the node must ignore `candidate`: it leads, has heard a different leader within an
    /// election timeout, or has just restarted while a leader may hold a lease.
    fn hears_another(&self, candidate: NodeId, watched: &ProcessHistory) -> bool {
        let time_limit = self.config.election_timeout;
        let local = self.moment.local;
        self.moment.before.is_leader
            || watched.silent_until.is_some_and(|until| local < until)
            || watched.leader_heard.is_some_and(|(leader, at)| {
                leader != candidate && self.moment.local.since(at) < time_limit
            })
    }

    fn grants_pre_vote(&self) -> bool {
        let grants = |effect: &Effect| match effect {
            Effect::Send(message) => {
                matches!(message.body, Body::PreVoteReply { granted: true, .. })
            }
            _ => false,
        };
        self.effects.iter().any(grants)
    }
}
