//! Runs the checkers on one step of a node. They are in three sets, by what they assume, because a
//! scenario test may inject messages that no correct node would send.

use raft_core::time::Timestamp;

use super::step::Step;
use super::watched::ProcessHistory;
use super::{CheckResult, Checks, Cores, Nodes};
use crate::node::SimNode;

impl Step<'_> {
    /// Checks the rules that a node must keep whatever messages it receives.
    pub(crate) fn keeps_its_promises(
        &self,
        watched: &mut ProcessHistory,
        node: &SimNode,
    ) -> CheckResult {
        self.feeds_its_machine(watched)?;
        self.only_appends_as_leader()?;
        self.knows_its_disk(node.disk.durable())?;
        self.has_stored_its_own_vote(node.disk.durable())
    }
}

impl Checks {
    /// Checks Raft's safety properties, and adds the step to the group's history.
    pub(crate) fn is_safe(
        &mut self,
        step: &Step<'_>,
        nodes: Nodes<'_>,
        now: Timestamp,
    ) -> CheckResult {
        let (id, before, after) = (step.node, &step.moment.before, step.after);
        let newly_committed = before.committed.next()..after.committed.next();
        let leads = before.is_leader || after.is_leader;
        self.commits((id, leads), step.raft, newly_committed)?;
        if step.is_elected() {
            self.elected(after.term, id)?;
            self.leads(id, after.term, step.raft)?;
        }
        if after.committed > before.committed {
            let has_led = after.is_leader || (leads && after.term == before.term);
            if has_led && !step.completes_jump() {
                step.commits_what_a_quorum_has(nodes)?;
                self.committed_in.insert(after.term, after.committed);
            }
            self.note_progress(now);
        }
        Ok(())
    }

    /// Checks the protocol's rules that clients cannot observe. They assume that every message
    /// comes from a correct node.
    pub(crate) fn follows_the_protocol(
        &self,
        step: &Step<'_>,
        watched: &mut ProcessHistory,
        nodes: Nodes<'_>,
        cores: Cores<'_>,
        now: Timestamp,
    ) -> CheckResult {
        let node = nodes(step.node).expect("it has made the step");
        step.takes_nothing_from_the_past()?;
        step.is_not_disrupted(watched)?;
        step.does_not_go_back_without_cause()?;
        watched.note(step);

        step.tells_who_is_behind(step.moment.is_message)?;
        step.votes_for_complete_logs()?;
        step.commits_what_it_verified(watched)?;
        step.sends_its_own_log()?;
        step.confirms_rightly(watched)?;
        step.has_no_long_lease(watched)?;

        step.campaigns_rightly(watched, step.replica.is_installing_snapshot())?;
        step.campaigns_when_due(node.is_outdated())?;
        step.votes_as_who_it_is(node)?;
        step.claims_what_it_knows(node)?;
        step.strikes_off_who_is_over(nodes)?;

        step.leads_rightly(watched)?;
        step.hands_over_rightly(watched)?;
        step.keeps_bounds(watched)?;
        step.keeps_a_short_log()?;
        step.commits_rightly()?;
        step.knows_its_followers(nodes)?;
        step.orders_only_who_has_all(nodes)?;

        self.memberships_agree(step)?;
        self.changes_rightly(step, now, nodes)?;

        if step.is_elected() {
            self.has_votes(step, node.incarnation)?;
            self.no_lease_excludes(step, now, nodes, cores)?;
        }
        Ok(())
    }
}
