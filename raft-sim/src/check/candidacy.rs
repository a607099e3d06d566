//! Checks when nodes start elections. A voter must campaign once its election timeout has passed. A
//! node must not campaign without a vote, a complete state and a working disk, nor right after a
//! pause.

use raft_core::internal::sim::{has_diverged, stall_timeout};
use raft_core::node::RoleName;

use super::step::{BeforeStep, MessageKind, Step, StepEvent};
use super::watched::ProcessHistory;
use super::{CheckResult, broken};

impl Step<'_> {
    /// A follower whose election timeout has passed must campaign if it is a voter in its newest
    /// membership, or, until that is committed, in the one before. It may be the only node that can
    /// lead (thesis §4.2.2). A node that has diverged, is drained, has a lower priority or waits
    /// for an upgrade (`is_outdated`) is exempt, because it lets the others campaign first.
    pub(crate) fn campaigns_when_due(&self, is_outdated: bool) -> CheckResult {
        let BeforeStep {
            local,
            took,
            before,
            election_deadline,
            ..
        } = self.moment;

        let timeout = self.config.election_timeout;
        let is_due = election_deadline
            .is_some_and(|deadline| *local >= deadline && local.since(deadline) < timeout);
        if *took != StepEvent::TimePassed || before.role != RoleName::Follower || !is_due {
            return Ok(());
        }

        let membership = self.raft.membership();
        let own = membership.priority(self.node);
        let mut voters = membership.voters().union(membership.outgoing());
        let defers = is_outdated
            || has_diverged(self.raft)
            || self.raft.is_drained()
            || voters.any(|voter| membership.priority(*voter) > own);
        let must = self.raft.has_any_vote()
            && self.raft.is_free_to_campaign()
            && !defers
            // A node that bootstraps first listens for an existing group.
            && membership.founding().is_some();
        if !must || self.campaigns() || self.is_elected() {
            return Ok(());
        }

        let detail = format!("node {} has heard no leader, and does nothing", self.node);
        broken("who has a vote campaigns", detail)
    }

    /// Checks that a node which starts a campaign is allowed to. `restores` tells whether its state
    /// machine is installing a snapshot.
    pub(crate) fn campaigns_rightly(
        &self,
        watched: &ProcessHistory,
        restores: bool,
    ) -> CheckResult {
        if !self.campaigns() {
            return Ok(());
        }

        let local = self.moment.local;
        let stall = 2 * stall_timeout(self.config);
        let oldest = watched.writes.front();
        let silent_since = oldest.map(|(_, since)| watched.persisted_at.max(*since));
        let is_stalled = silent_since.is_some_and(|since| local.since(since) > stall);
        let overslept = self.moment.election_deadline.is_some_and(|deadline| {
            self.moment.took == StepEvent::TimePassed
                && self.moment.before.role == RoleName::Follower
                && local.since(deadline) >= self.config.election_timeout
        });
        let is_ordered_by_nobody = match self.moment.took {
            StepEvent::Message {
                from,
                says: MessageKind::TimeoutNow,
                ..
            } => self.moment.leader != Some(from),
            _ => false,
        };

        let reason = if !self.raft.has_any_vote() {
            "without a vote"
        } else if restores {
            "while its snapshot is being restored"
        } else if is_stalled {
            "while its disk is stalled"
        } else if overslept {
            "before it has read what came while it slept"
        } else if is_ordered_by_nobody {
            "on the order of one that it does not follow"
        } else {
            return Ok(());
        };

        let detail = format!("node {} campaigns {reason}", self.node);
        broken("who may campaign", detail)
    }
}
