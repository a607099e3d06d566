//! Checks election safety: at most one leader is elected in a term (thesis §3.4). It records every
//! vote and every election, so it also finds a double vote and a leader without a quorum.

use raft_core::id::{Incarnation, NodeId, Term};

use super::step::Step;
use super::{CheckResult, Checks, broken};
use crate::node::disk::Image;

const PROPERTY: &str = "election safety";

impl Step<'_> {
    /// A node that led before its own vote was durable could lead the same term again after a
    /// crash.
    pub(crate) fn has_stored_its_own_vote(&self, disk: &Image) -> CheckResult {
        let (node, term, stored) = (self.node, self.after.term, disk.hard_state);
        if !self.is_elected() || (stored.term == term && stored.vote == Some(node)) {
            return Ok(());
        }
        let detail = format!("node {node} leads term {term}, and its disk has {stored}");
        broken(PROPERTY, detail)
    }
}

impl Checks {
    pub(crate) fn elected(&mut self, term: Term, leader: NodeId) -> CheckResult {
        match self.leaders.insert(term, leader) {
            Some(other) if other != leader => broken(
                PROPERTY,
                format!("nodes {other} and {leader} both lead term {term}"),
            ),
            Some(_) => broken(
                PROPERTY,
                format!("node {leader} was elected twice in term {term}"),
            ),
            None => Ok(()),
        }
    }

    /// Records a vote when it is sent, and a candidate's own vote when it sends vote requests.
    /// Fails on a second vote in a term. The record survives crashes, but is kept per incarnation:
    /// a node that has lost its disk may vote again in the same term.
    pub(crate) fn voted(
        &mut self,
        (voter, incarnation): (NodeId, Incarnation),
        term: Term,
        candidate: NodeId,
    ) -> CheckResult {
        match self.votes.insert((voter, term, incarnation), candidate) {
            Some(other) if other != candidate => broken(
                PROPERTY,
                format!("node {voter} voted for {other} and for {candidate} in term {term}"),
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// A leader has the votes of a majority, in both voter sets if the membership is joint. The
    /// votes must be of its term, and from the recorded incarnations. During a bootstrap none are
    /// recorded, so votes count by node ID, and the leader needs all of them.
    pub(crate) fn has_votes(&self, step: &Step<'_>, own: Incarnation) -> CheckResult {
        let (leader, term) = (step.node, step.after.term);
        // Use the membership before the step: the first entry of a bootstrap already records the
        // voters' incarnations.
        let membership = &step.moment.membership;
        let votes = |voter: &&NodeId| {
            let (first, last) = match membership.incarnation(**voter) {
                Some(incarnation) => (incarnation, incarnation),
                None if membership.is_founding() => {
                    (Incarnation::new(0), Incarnation::new(u64::MAX))
                }
                None => return false,
            };
            if **voter == leader {
                return first <= own && own <= last;
            }
            let mut given = self
                .votes
                .range((**voter, term, first)..=(**voter, term, last));
            given.any(|(_, candidate)| *candidate == leader)
        };

        for half in [membership.voters(), membership.outgoing()] {
            let given = half.iter().filter(votes).count();
            let is_enough = match membership.is_founding() {
                true => given == half.len(),
                false => given * 2 > half.len(),
            };
            if !is_enough && !half.is_empty() {
                let detail =
                    format!("node {leader} leads term {term} with {given} votes of {half:?}");
                return broken(PROPERTY, detail);
            }
        }
        Ok(())
    }

    /// The terms in which this incarnation has sent a vote.
    #[cfg(test)]
    pub(crate) fn terms_voted(&self, voter: (NodeId, Incarnation)) -> impl Iterator<Item = Term> {
        let votes = self.votes.keys();
        votes.filter_map(move |(node, term, of)| ((*node, *of) == voter).then_some(*term))
    }

    /// The latest term that had a leader.
    pub(crate) fn newest_term(&self) -> Term {
        self.leaders.keys().next_back().copied().unwrap_or_default()
    }

    pub(crate) fn elections(&self) -> u64 {
        self.leaders.len() as u64
    }
}
