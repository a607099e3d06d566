//! Checks leadership transfers: a transfer ends in time, no write is accepted during it, and only a
//! node with the whole log is told to campaign (thesis §3.10).

use raft_core::consensus::Effect;
use raft_core::message::Body;

use super::step::{Step, StepEvent};
use super::watched::ProcessHistory;
use super::{CheckResult, Nodes, broken};

const PROPERTY: &str = "transfer of leadership";

impl Step<'_> {
    pub(crate) fn hands_over_rightly(&self, watched: &ProcessHistory) -> CheckResult {
        let node = self.node;
        let is_under_way = self.moment.before.is_transferring && self.after.is_transferring;
        let accepts = |effect: &Effect| matches!(effect, Effect::Accepted { .. });
        if is_under_way && self.effects.iter().any(accepts) {
            let detail = format!("node {node} accepts a proposal during a leadership transfer");
            return broken(PROPERTY, detail);
        }
        let Some(wait) = watched.transferring else {
            return Ok(());
        };
        let lasts = wait.length(self.moment.local);
        if self.moment.took == StepEvent::TimePassed && lasts > 2 * self.config.election_timeout {
            let detail = format!("node {node} has been transferring its leadership for {lasts:?}");
            return broken(PROPERTY, detail);
        }
        Ok(())
    }

    /// Checks that a leader sends `TimeoutNow` only to a node that has stored its whole log.
    pub(crate) fn orders_only_who_has_all(&self, nodes: Nodes<'_>) -> CheckResult {
        for effect in self.effects {
            let Effect::Send(order) = effect else {
                continue;
            };
            let (Body::TimeoutNow, Some(target)) = (&order.body, nodes(order.to)) else {
                continue;
            };
            // A target in a later term is exempt: a later leader may have replaced its entries
            // without this leader's knowledge.
            let is_later = target.latest_term() > self.after.term;
            let last = self.raft.link_at(self.after.last.index);
            let voter = self.raft.membership().incarnation(order.to);
            let lacks = |(voter, last)| !target.has_held(voter, last);
            if !is_later && voter.zip(last).is_some_and(lacks) {
                let (node, to) = (self.node, order.to);
                let detail = format!("node {node} orders {to} to campaign, which lacks {last:?}");
                return broken(PROPERTY, detail);
            }
        }
        Ok(())
    }
}
