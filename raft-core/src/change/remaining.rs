//! Makes membership changes idempotent. A caller that retries cannot know how much of its change
//! has happened, so this module computes the steps that the current membership still lacks.

use std::collections::{BTreeMap, BTreeSet};

use super::{MembershipChange, Step};
use crate::id::{LogId, NodeId};
use crate::membership::{Member, Membership};

/// What remains to be done for a change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Remaining {
    /// The membership already has the requested result.
    Nothing,
    /// The change in progress has the requested result.
    Wait,
    /// These steps are still needed. The leader may reject them.
    Change(MembershipChange),
}

type Members = BTreeMap<NodeId, Member>;

impl MembershipChange {
    /// Compares this change with the membership `current`, whose entry is `at`.
    pub(crate) fn remaining(&self, current: &Membership, at: LogId) -> Remaining {
        if self.kind == super::Kind::Abort && current.goal().is_none() {
            return Remaining::Nothing;
        }
        if self.steps.is_empty() {
            return Remaining::Change(self.clone());
        }
        let now = self.steps_from(current.voters(), current.members());
        let at_goal = current.goal().map_or_else(
            || now.clone(),
            |goal| self.steps_from(&goal.voters, &goal.members),
        );
        match (now, at_goal) {
            (None, None) if !current.is_joint() => Remaining::Nothing,
            (_, None) => Remaining::Wait,
            (steps, Some(_)) => Remaining::Change(Self {
                steps: steps.unwrap_or_else(|| self.steps.clone()),
                unchanged_since: self.unchanged_since.or(Some(at)),
                kind: super::Kind::Steps,
                accepts_loss: self.accepts_loss,
                reached: Vec::new(),
            }),
        }
    }

    /// The steps that lead from these voters and members to this change's result. `None` if they
    /// already are that result.
    fn steps_from(&self, voters: &BTreeSet<NodeId>, members: &Members) -> Option<Vec<Step>> {
        let (mut next_voters, mut next_members) = (voters.clone(), members.clone());
        let (mut steps, mut is_possible) = (Vec::new(), true);
        for step in &self.steps {
            for step in step.adapted_to(&next_members) {
                is_possible &= step.perform(&mut next_voters, &mut next_members).is_ok();
                steps.push(step);
            }
        }
        let is_same = next_voters == *voters && settings(&next_members).eq(settings(members));
        (!is_possible || !is_same).then_some(steps)
    }
}

impl Step {
    /// Rewrites this step so that it succeeds even if it has been performed before.
    fn adapted_to(&self, members: &Members) -> Vec<Self> {
        match self {
            Self::AddVoter(node, address) if members.contains_key(node) => {
                let moved = Self::SetAddress(*node, address.clone());
                vec![moved, Self::Promote(*node)]
            }
            Self::AddLearner(node, address) if members.contains_key(node) => {
                vec![Self::SetAddress(*node, address.clone())]
            }
            Self::Remove(node) if !members.contains_key(node) => Vec::new(),
            step => vec![step.clone()],
        }
    }
}

/// The members without their incarnations, which no caller chooses.
fn settings(members: &Members) -> impl Iterator<Item = (NodeId, &str, u8)> {
    let members = members.iter();
    members.map(|(id, member)| (*id, member.address.as_str(), member.priority.get()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::ChangeError;

    const AT: LogId = LogId::ORIGIN;

    fn group() -> Membership {
        Membership::new([(1, "a"), (2, "b")], [(3, "c")]).unwrap()
    }

    fn first_step(change: &MembershipChange, from: &Membership) -> Result<Membership, ChangeError> {
        match change.remaining(from, AT) {
            Remaining::Change(rest) => rest.first_step(from, AT),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn nothing_remains_of_a_change_whose_result_is_in_force() {
        let new = MembershipChange::new;
        for change in [
            new().add_voter(1, "a").add_learner(3, "c").remove(9),
            new().add_learner(2, "b"),
            new().promote(1).demote(3).set_address(2, "b"),
            new().remove(2).add_voter(2, "b"),
            MembershipChange::abort(),
        ] {
            let remaining = change.remaining(&group(), AT);
            assert_eq!(remaining, Remaining::Nothing, "{change:?}");
        }
    }

    #[test]
    fn a_member_that_is_added_again_is_moved_and_promoted() {
        let change = MembershipChange::new().add_voter(3, "x").remove(9);
        let step = first_step(&change, &group()).unwrap();
        assert_eq!(change.remaining(&step, AT), Remaining::Wait);
        let end = step.next_step(|_| None).unwrap();
        assert_eq!(end.to_string(), "voters 1,2,3");
        assert_eq!(end.members()[&NodeId::new(3)].address, "x");
        assert_eq!(change.remaining(&end, AT), Remaining::Nothing);
    }

    #[test]
    fn an_impossible_change_stays_an_error() {
        let new = MembershipChange::new;
        let unknown = ChangeError::UnknownNode(NodeId::new(9));
        assert_eq!(first_step(&new().promote(9), &group()), Err(unknown));
        assert_eq!(first_step(&new(), &group()), Err(ChangeError::Empty));
        let leaving = first_step(&new().add_voter(4, "d").remove(2), &group()).unwrap();
        let undone = first_step(&new().add_voter(2, "b"), &leaving);
        assert!(matches!(undone, Err(ChangeError::InProgress { .. })));
    }
}
