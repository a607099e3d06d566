//! Checks that a leader which cannot make progress steps down, so that a different node can lead
//! (thesis §6.2, §4.2.2). The causes are a lost quorum, a stalled disk, and the loss of its own
//! vote.

use std::time::Duration;

use raft_core::consensus::Effect;
use raft_core::internal::sim::stall_timeout;

use raft_core::time::Timestamp;

use super::step::{Step, StepEvent};
use super::watched::ProcessHistory;
use super::{CheckResult, broken};

const PROPERTY: &str = "a leader that cannot lead gives up";

impl Step<'_> {
    /// A node that cannot read its snapshot takes a new one. A member that waits for an upgrade is
    /// exempt, because it never calls its state machine again.
    pub(crate) fn replaces_what_it_cannot_read(&self, is_outdated: bool) -> CheckResult {
        let takes = |effect: &Effect| matches!(effect, Effect::TakeSnapshot);
        let is_replaced = || {
            self.replica.is_installing_snapshot()
                || self.replica.is_taking_snapshot()
                || self.effects.iter().any(takes)
        };
        if self.moment.took != StepEvent::Unreadable || is_outdated || is_replaced() {
            return Ok(());
        }
        let node = self.node;
        let detail = format!("node {node} cannot read its newest snapshot, and takes no other");
        broken("an unreadable snapshot is replaced", detail)
    }

    /// Checks on each timer event that a leader has not outlasted a lost quorum, a stalled disk or
    /// the loss of its vote.
    pub(crate) fn leads_rightly(&self, watched: &ProcessHistory) -> CheckResult {
        if !self.after.is_leader || self.moment.took != StepEvent::TimePassed {
            return Ok(());
        }

        let (node, local) = (self.node, self.moment.local);
        let slack = 2 * (self.config.heartbeat_interval + watched.allowance);
        let time_limit = 2 * self.config.election_timeout + slack;
        let alone = watched
            .silence(&self.raft.membership(), node, local)
            .length(local);
        if alone > time_limit {
            let detail = format!("node {node} leads, and has heard no quorum for {alone:?}");
            return broken(PROPERTY, detail);
        }

        let waits = |since: Timestamp| local.since(since);
        let stalled = watched.writes.front();
        let stalled = stalled.map(|(_, since)| waits(watched.persisted_at.max(*since)));
        // Give a new leader time to notice the stall: it may have been elected just now, when its
        // slow disk completed the write of its vote.
        let has_looked = waits(watched.leads_since) > slack;
        let stall_max = stall_timeout(self.config).max(watched.stall_allowance) + slack;
        if has_looked && stalled.is_some_and(|stalled| stalled > stall_max) {
            let detail = format!("node {node} leads, and its disk has stalled for {stalled:?}");
            return broken(PROPERTY, detail);
        }

        let voteless = watched
            .voteless
            .map_or(Duration::ZERO, |wait| wait.length(local));
        if voteless > time_limit {
            let detail = format!("node {node} leads, and has had no vote for {voteless:?}");
            return broken(PROPERTY, detail);
        }
        Ok(())
    }
}
