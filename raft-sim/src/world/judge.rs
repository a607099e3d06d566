//! Passes each step of a core, and its reports, to the checkers.

use raft_core::consensus::{Effect, InvalidMessage};
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::Brief;
use raft_core::membership::Membership;

use super::{Cluster, Failure};
use crate::check::{Broken, Checks, Held, Moment, Step, Watched, broken};
use crate::node::SimNode;
use crate::report::coverage::Situation;

impl Cluster {
    /// Checks a step against the rules that clients cannot observe.
    pub(crate) fn judge(
        &mut self,
        id: NodeId,
        moment: &Moment,
        after: &Brief,
        effects: &[Effect],
    ) -> Held {
        let mut watched = std::mem::take(&mut self.watched);
        let held = self.judge_with(watched.entry(id).or_default(), id, (moment, after, effects));
        self.watched = watched;
        held
    }

    fn judge_with(
        &self,
        watched: &mut Watched,
        id: NodeId,
        (moment, after, effects): (&Moment, &Brief, &[Effect]),
    ) -> Held {
        let Some(node) = self.nodes.get(&id) else {
            return Ok(());
        };
        let Some(raft) = node.raft.as_ref() else {
            return Ok(());
        };
        let step = Step {
            node: id,
            raft,
            config: &node.config,
            moment,
            after,
            effects,
        };
        step.takes_nothing_from_the_past()?;
        step.is_not_disrupted(watched)?;
        step.does_not_go_back_without_cause()?;
        watched.note(&step);
        step.tells_who_is_behind(moment.is_message)?;
        step.votes_for_complete_logs()?;
        step.commits_what_it_verified(watched)?;
        step.feeds_its_machine(watched)?;
        step.only_appends_as_leader()?;
        step.sends_its_own_log()?;
        step.confirms_rightly(watched)?;
        step.has_no_long_lease(watched)?;
        step.campaigns_rightly(watched, node.restores > 0)?;
        step.campaigns_when_due()?;
        step.replaces_what_it_cannot_read(node)?;
        step.votes_as_who_it_is(node)?;
        step.claims_what_it_knows(node)?;
        step.strikes_off_who_is_over(&self.nodes)?;
        step.leads_rightly(watched)?;
        step.hands_over_rightly(watched)?;
        step.keeps_bounds(watched)?;
        step.keeps_a_short_log()?;
        step.commits_rightly()?;
        step.knows_its_disk(node.disk.durable())?;
        step.knows_its_followers(&self.nodes)?;
        step.orders_only_who_has_all(&self.nodes)?;
        self.checks.memberships_agree(&step)?;
        self.checks.changes_rightly(&step, self.now, &self.nodes)?;
        if step.is_elected() {
            self.checks.has_votes(&step, node.incarnation(id))?;
            step.is_not_excluded_by_a_lease(self.now, &self.nodes)?;
        }
        if self.calm.contains(&id) {
            step.is_calm()?;
        }
        Ok(())
    }

    /// Checks that a quorum has the committed entries on its disks. The commit used the membership before
    /// the step, or the one that the step has appended.
    pub(crate) fn check_quorum_on_disk(
        &mut self,
        id: NodeId,
        committed: LogIndex,
        before: &Membership,
    ) -> Held {
        let raft = self.raft(id);
        let Some((raft, link)) = raft.and_then(|raft| Some((raft, raft.link_at(committed)?)))
        else {
            return Ok(());
        };
        let after = raft.status().membership;
        let by = |membership: &Membership| {
            Checks::committed_by_leader(id, link, membership, |voter| {
                let recorded = self.nodes.get(voter).zip(membership.incarnation(*voter));
                recorded
                    .is_some_and(|(node, incarnation)| node.has_held((*voter, incarnation), link))
            })
        };
        by(before).or_else(|_| by(&after))
    }

    /// Correct nodes never send an invalid message, but nodes of other groups may.
    pub(crate) fn on_invalid_message(
        &mut self,
        id: NodeId,
        invalid_message: &InvalidMessage,
    ) -> Held {
        if let InvalidMessage::OtherFounding { theirs, .. } = invalid_message
            && !self.checks.is_founded_as(*theirs)
        {
            return Ok(()); // A leader whose founding has failed sent it, and it arrived late.
        }
        let violation = Broken {
            property: "no invalid messages among correct nodes",
            detail: format!("node {id} dropped {invalid_message:?}"),
        };
        self.fail(id, Failure::Dropped(invalid_message), violation)
    }

    /// A node reports that its disk, or a follower's disk, lacks acknowledged entries.
    pub(crate) fn on_loss(&mut self, id: NodeId, acknowledged: LogIndex) -> Held {
        let node = self.nodes.get(&id);
        if node.is_some_and(|node| !node.overwritten.is_empty()) {
            self.count("old copies found out");
            return Ok(());
        }
        let detail = format!("node {id} is said to lack {acknowledged}, which it acknowledged");
        broken("no loss among correct disks", detail)
    }

    /// A node has reported that its repair is complete.
    pub(crate) fn on_repaired(&mut self, id: NodeId) -> Held {
        let raft = self.raft(id);
        let is_voter = raft.is_some_and(|raft| raft.membership().is_voter(id));
        self.count("nodes repaired");
        if is_voter {
            self.meet(Situation::DamagedVoterBack);
        }
        if raft_has_forgotten(self.nodes.get(&id), id) {
            let detail =
                format!("node {id} counts as an incarnation that the membership does not record");
            return broken(
                "a node that has lost its disk is not taken for its former incarnation",
                detail,
            );
        }
        self.nodes
            .get(&id)
            .map_or(Ok(()), |node| self.checks.repaired(id, node))
    }
}

/// Whether the group has recorded another incarnation for this voter.
fn raft_has_forgotten(node: Option<&SimNode>, id: NodeId) -> bool {
    let Some(raft) = node.and_then(|node| node.raft.as_ref()) else {
        return false;
    };
    let membership = raft.membership();
    let own = node.map(|node| node.incarnation(id));
    membership.is_voter(id) && membership.incarnation(id) != own
}
