//! Membership changes. A safe change may take several log entries, so the caller only describes the
//! result in a [`MembershipChange`], and the leader works out the steps.

mod remaining;

pub(crate) use remaining::Remaining;

use std::collections::{BTreeMap, BTreeSet};

use crate::address::AddressError;
use crate::id::{LogId, NodeId};
use crate::membership::{Goal, Member, Membership, Priority};

/// A requested change of the membership, such as "add 4 as a voter, remove 3".
///
/// The resulting membership is called the *goal*. It is stored in the log, so any later leader
/// completes the change. New voters join as learners and are promoted when they have caught up
/// (thesis §4.2.1); a change of more than one voter goes through joint consensus (thesis §4.3).
///
/// The group never gives up a working voter before others can take its place:
///
/// - Removing or demoting a working voter waits, without a deadline, until the new voters and a
///   majority of the goal's voters have [caught up](crate::Node::caught_up). Removing a dead voter
///   does not wait.
/// - The last voter that can serve clients stays, for example while all others wait for an upgrade.
/// - A change is rejected if none of the remaining voters has the group's state, even if the
///   removed voter is dead.
/// - A change is rejected if the running voters would not form a quorum after it.
///
/// The address of a member that still responds to the leader changes only if the leader also
/// reaches that member at the new address: see [`ChangeError::StillAnswers`].
///
/// While a change waits for a new voter, [`Membership::goal`] shows its goal. The leader aborts a
/// change that has made no progress for 1,000 election timeouts. A waiting change also gives way to
/// a new change that removes an unresponsive voter, or that removes only unresponsive members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias("ConfChange", "ConfChangeV2", "ChangeMembers"))]
pub struct MembershipChange {
    steps: Vec<Step>,
    unchanged_since: Option<LogId>,
    kind: Kind,
    pub(crate) accepts_loss: bool,
    /// The members that the leader has reached at the new address that this change gives them.
    pub(crate) reached: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    #[default]
    Steps,
    Abort,
    Destroy,
    Revive,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    AddVoter(NodeId, String),
    AddLearner(NodeId, String),
    Promote(NodeId),
    Demote(NodeId),
    Remove(NodeId),
    SetAddress(NodeId, String),
    SetPriority(NodeId, Priority),
}

/// A change that is impossible in the current membership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The change does nothing.
    #[error("the change is empty: name a node to add, remove, promote or demote")]
    Empty,
    /// The node does not belong to the group.
    #[error("node {0} is not a member: add it first, or name one of the members")]
    UnknownNode(NodeId),
    /// The node belongs to the group already.
    #[error("node {0} is a member already: promote it, or set its address")]
    AlreadyMember(NodeId),
    /// The group would have no voter left.
    #[error("no voter would be left, so the group could never commit again: keep at least one")]
    NoVoters,
    /// An address is empty.
    #[error("node {0} needs an address: specify where the other members reach it")]
    NoAddress(NodeId),
    /// An address is malformed, too long, or the address of a different member.
    #[error(transparent)]
    InvalidAddress(AddressError),
    /// The member still responds at its old address, but at the new one nothing responds, or a
    /// different process does. The change would cut the member off, or let that process replace it.
    #[error(
        "node {node} still answers, but not at {address}: check that address. If a different machine is to take the place of \
         node {node}, stop the old one first. If it is a further member, give it an ID of its own"
    )]
    #[non_exhaustive]
    StillAnswers {
        /// The member.
        node: NodeId,
        /// The address that the change would give it.
        address: String,
    },
    /// The voters that are running would not form a quorum of the new membership. A voter that is
    /// removed and added in one change counts only after the change is committed.
    #[error(
        "the group could not commit after this change, because these voters would be down or not counted yet: {}; \
         start them or remove them first, or add a voter first",
        missing.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
    )]
    #[non_exhaustive]
    NoQuorum {
        /// The voters of the new membership that are down, or do not count towards a quorum yet.
        missing: BTreeSet<NodeId>,
    },
    /// None of the remaining voters is known to have the group's state, so the change might remove
    /// the only copy. [`MembershipChange::accept_loss`] overrides this check.
    #[error(
        "no remaining voter is known to have the group's state, so a voter that leaves may have the only copy: follow \
         `raftctl status` until the others have caught up. To give its data up, remove it with `raftctl remove ID --accept-loss`"
    )]
    NoState,
    /// A different change is in progress.
    #[error(
        "a membership change is in progress, with {goal} as its goal: wait for it, or abort it"
    )]
    InProgress {
        /// The goal of that change.
        goal: Goal,
    },
    /// The group is on a [host](crate::host::Host) and would have more than `members_max` members,
    /// or the change has more than `4 * members_max` steps.
    #[error(
        "the change is too large, because a group on a host has at most {members_max} members: name fewer"
    )]
    #[non_exhaustive]
    TooManyMembers {
        /// The limit. Members that the change removes still count towards it.
        members_max: usize,
    },
    /// There is no change to abort.
    #[error("no membership change is in progress, so there is nothing to abort")]
    NothingToAbort,
    /// The group is in joint consensus, and the change can only be completed.
    #[error(
        "the group is in joint consensus, which cannot be aborted: wait until the change is complete"
    )]
    Joint,
    /// The membership has changed since the entry given to
    /// [`MembershipChange::if_unchanged_since`].
    #[error(
        "the membership is that of entry {current}, not of {expected}: read it again and retry"
    )]
    Changed {
        /// The entry of the membership that the caller expected.
        expected: LogId,
        /// The entry of the current membership.
        current: LogId,
    },
    /// The group is being [destroyed](crate::host::Host::destroy).
    #[error("the group is being destroyed, so its membership cannot change")]
    Destroyed,
}

impl MembershipChange {
    /// Creates an empty change. Add steps with the other methods.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a voter. It is a learner until it has caught up.
    #[must_use]
    #[doc(alias("AddVoter", "AddServer", "AddNode"))]
    pub fn add_voter(mut self, node: impl Into<NodeId>, address: impl Into<String>) -> Self {
        self.steps.push(Step::AddVoter(node.into(), address.into()));
        self
    }

    /// Adds a learner: it receives the log, and never counts towards a quorum.
    #[must_use]
    #[doc(alias("AddNonvoter", "AddLearnerNode"))]
    pub fn add_learner(mut self, node: impl Into<NodeId>, address: impl Into<String>) -> Self {
        self.steps
            .push(Step::AddLearner(node.into(), address.into()));
        self
    }

    /// Makes a learner a voter.
    #[must_use]
    pub fn promote(mut self, node: impl Into<NodeId>) -> Self {
        self.steps.push(Step::Promote(node.into()));
        self
    }

    /// Makes a voter a learner.
    #[must_use]
    #[doc(alias = "DemoteVoter")]
    pub fn demote(mut self, node: impl Into<NodeId>) -> Self {
        self.steps.push(Step::Demote(node.into()));
        self
    }

    /// Removes a member.
    ///
    /// To replace a voter's disk, remove the voter and add it again in one change. It then cannot
    /// vote until a later entry records its new [incarnation](crate::id::Incarnation), and the
    /// group tolerates one failure fewer meanwhile.
    #[must_use]
    #[doc(alias("RemoveServer", "RemoveNode"))]
    pub fn remove(mut self, node: impl Into<NodeId>) -> Self {
        self.steps.push(Step::Remove(node.into()));
        self
    }

    /// Changes the address of a member. If the member still responds to the leader, it must also be
    /// [reachable at the new address](ChangeError::StillAnswers).
    ///
    /// A change that only sets addresses is accepted even while a different change is in progress,
    /// unless that change removes one of these members or is in joint consensus. The addresses take
    /// effect at once, but the call returns the outcome of the change in progress.
    #[must_use]
    pub fn set_address(mut self, node: impl Into<NodeId>, address: impl Into<String>) -> Self {
        self.steps
            .push(Step::SetAddress(node.into(), address.into()));
        self
    }

    /// Changes a member's [`Priority`] in leader elections.
    #[must_use]
    pub fn set_priority(mut self, node: impl Into<NodeId>, priority: Priority) -> Self {
        self.steps.push(Step::SetPriority(node.into(), priority));
        self
    }

    /// Makes the change conditional: it fails with [`ChangeError::Changed`] unless the current
    /// membership is still the one in the entry `at`.
    #[must_use]
    pub fn if_unchanged_since(mut self, at: LogId) -> Self {
        self.unchanged_since = Some(at);
        self
    }

    /// Allows the change even if it may remove the only copy of the group's state
    /// ([`ChangeError::NoState`]). The remaining voters then start from their own databases.
    #[must_use]
    pub fn accept_loss(mut self) -> Self {
        self.accepts_loss = true;
        self
    }

    /// Creates a change that aborts the one in progress. Members that were already added stay as
    /// learners.
    pub fn abort() -> Self {
        Self {
            kind: Kind::Abort,
            ..Self::default()
        }
    }

    /// Creates the change that destroys the group. It replaces any change in progress.
    pub(crate) fn destroy() -> Self {
        Self {
            kind: Kind::Destroy,
            ..Self::default()
        }
    }

    /// Undoes [`Self::destroy`], for a group that an operator has brought back.
    pub(crate) fn revive() -> Self {
        Self {
            kind: Kind::Revive,
            ..Self::default()
        }
    }

    /// Whether this change only removes nodes for which `is_meant` holds.
    pub(crate) fn only_removes(&self, is_meant: impl Fn(NodeId) -> bool) -> bool {
        let removes = |step: &Step| matches!(step, Step::Remove(node) if is_meant(*node));
        !self.steps.is_empty() && self.steps.iter().all(removes)
    }

    /// Whether this change removes a node for which `is_meant` holds.
    pub(crate) fn removes_any(&self, is_meant: impl Fn(NodeId) -> bool) -> bool {
        let removes = |step: &Step| matches!(step, Step::Remove(node) if is_meant(*node));
        self.steps.iter().any(removes)
    }

    /// The members of `current` that this change moves to an address at which the leader has not
    /// reached them, with that address. A member that the change removes and adds again is a new
    /// one.
    pub(crate) fn unchecked_moves<'a>(
        &'a self,
        current: &Membership,
    ) -> impl Iterator<Item = (NodeId, &'a str)> {
        let moves = self.steps.iter().filter_map(|step| match step {
            Step::SetAddress(node, address) => Some((*node, address.as_str())),
            _ => None,
        });
        moves.filter(|(node, address)| {
            let member = current.members().get(node);
            member.is_some_and(|member| member.address != *address)
                && !self.reached.contains(node)
                && !self.removes_any(|removed| removed == *node)
        })
    }

    /// Checks that the change does not make `current` grow beyond `members_max`. An oversized
    /// change is rejected without visiting its steps.
    pub(crate) fn check_size(
        &self,
        current: &Membership,
        members_max: usize,
    ) -> Result<(), ChangeError> {
        const STEPS_PER_MEMBER_MAX: usize = 4;
        let adds = |step: &&Step| matches!(step, Step::AddVoter(node, _) | Step::AddLearner(node, _) if !current.contains(*node));
        let room = members_max.saturating_sub(current.members().len());
        let fits = self.steps.len() <= STEPS_PER_MEMBER_MAX * members_max
            && self.steps.iter().filter(adds).count() <= room;
        match fits {
            true => Ok(()),
            false => Err(ChangeError::TooManyMembers { members_max }),
        }
    }

    /// Returns the first membership entry that the leader appends for this change. `current` is the
    /// membership in force, and `at` is its entry.
    ///
    /// # Errors
    /// [`ChangeError`] if the change is impossible. Nothing has changed then.
    #[doc(hidden)]
    pub fn first_step(&self, current: &Membership, at: LogId) -> Result<Membership, ChangeError> {
        if let Some(expected) = self.unchanged_since.filter(|expected| *expected != at) {
            return Err(ChangeError::Changed {
                expected,
                current: at,
            });
        }
        if current.is_joint() {
            return Err(ChangeError::Joint);
        }

        match (self.kind, current.is_being_destroyed()) {
            (Kind::Revive, true) => return Ok(current.without_goal()),
            (_, true) => return Err(ChangeError::Destroyed),
            (Kind::Destroy, false) => return Ok(current.toward_destruction()),
            (Kind::Abort, false) if current.goal().is_some() => return Ok(current.without_goal()),
            (Kind::Abort | Kind::Revive, false) => return Err(ChangeError::NothingToAbort),
            (Kind::Steps, false) => {}
        }

        if let Some(goal) = current.goal() {
            let moves = |step: &Step| matches!(step, Step::SetAddress(id, _) if goal.members.contains_key(id));
            if self.steps.is_empty() || !self.steps.iter().all(moves) {
                return Err(ChangeError::InProgress { goal: goal.clone() });
            }
            return Ok(current.with_addresses_of(&self.goal(current)?.members));
        }

        if self.steps.is_empty() {
            return Err(ChangeError::Empty);
        }
        Ok(current.toward(self.goal(current)?))
    }

    fn goal(&self, current: &Membership) -> Result<Goal, ChangeError> {
        let mut voters = current.voters().clone();
        let mut members = current.members().clone();
        for step in &self.steps {
            step.perform(&mut voters, &mut members)?;
        }
        if voters.is_empty() {
            return Err(ChangeError::NoVoters);
        }
        Ok(Goal { voters, members })
    }
}

impl Step {
    fn perform(
        &self,
        voters: &mut BTreeSet<NodeId>,
        members: &mut BTreeMap<NodeId, Member>,
    ) -> Result<(), ChangeError> {
        let node = match self {
            Self::AddVoter(node, _)
            | Self::AddLearner(node, _)
            | Self::Promote(node)
            | Self::Demote(node)
            | Self::Remove(node)
            | Self::SetAddress(node, _)
            | Self::SetPriority(node, _) => *node,
        };

        let is_new = matches!(self, Self::AddVoter(..) | Self::AddLearner(..));
        match (members.contains_key(&node), is_new) {
            (true, true) => return Err(ChangeError::AlreadyMember(node)),
            (false, false) => return Err(ChangeError::UnknownNode(node)),
            (true, false) | (false, true) => {}
        }

        match self {
            Self::AddVoter(_, address)
            | Self::AddLearner(_, address)
            | Self::SetAddress(_, address) => {
                if address.is_empty() {
                    return Err(ChangeError::NoAddress(node));
                }
                let new = Member::new(address);
                let member = members.entry(node).or_insert(new);
                member.address.clone_from(address);
            }
            Self::SetPriority(_, priority) => {
                if let Some(member) = members.get_mut(&node) {
                    member.priority = *priority;
                }
            }
            Self::Remove(_) => {
                members.remove(&node);
                voters.remove(&node);
            }
            Self::Promote(_) => {} // The member stays as it is.
            Self::Demote(_) => {
                // Forget the incarnation. If the member is promoted again, the incarnation that
                // catches up then is recorded.
                if let Some(member) = members.get_mut(&node) {
                    member.incarnation = None;
                }
                voters.remove(&node);
            }
        }

        if matches!(self, Self::AddVoter(..) | Self::Promote(_)) {
            voters.insert(node);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Membership {
        Membership::of_voters([(1, "a"), (2, "b"), (3, "c")]).unwrap()
    }

    fn first(change: &MembershipChange) -> Result<Membership, ChangeError> {
        change.first_step(&three(), LogId::ORIGIN)
    }

    #[test]
    fn a_new_voter_is_a_learner_first() {
        let step = first(&MembershipChange::new().add_voter(4, "d")).unwrap();
        assert!(!step.is_voter(NodeId::new(4)) && step.contains(NodeId::new(4)));
        let joined = step.next_step(|_| None).unwrap();
        assert!(joined.is_voter(NodeId::new(4)) && !joined.is_joint());
        assert_eq!(joined.next_step(|_| None), None);
    }

    #[test]
    fn one_voter_leaves_in_one_step() {
        let step = first(&MembershipChange::new().remove(3)).unwrap();
        assert!(!step.contains(NodeId::new(3)) && step.goal().is_none());
    }

    #[test]
    fn several_voters_change_through_joint_consensus() {
        let change = MembershipChange::new()
            .add_voter(4, "d")
            .remove(2)
            .remove(3);
        let learning = first(&change).unwrap();
        let joint = learning.next_step(|_| None).unwrap();
        assert!(joint.is_joint() && joint.contains(NodeId::new(2)));
        let settled = joint.next_step(|_| None).unwrap();
        assert!(!settled.is_joint() && !settled.contains(NodeId::new(2)));
        assert_eq!(settled.to_string(), "voters 1,4");
    }

    #[test]
    fn a_demoted_voter_stays_as_a_learner() {
        let step = first(&MembershipChange::new().demote(1)).unwrap();
        assert_eq!(step.to_string(), "voters 2,3 learners 1");
    }

    #[test]
    fn an_address_and_a_priority_change_without_each_other() {
        let low = Priority::new(7);
        let change = MembershipChange::new()
            .set_priority(2, low)
            .set_address(2, "x");
        let step = first(&change).unwrap();
        let member = &step.members()[&NodeId::new(2)];
        assert_eq!((member.address.as_str(), member.priority), ("x", low));
        assert!(step.is_voter(NodeId::new(2)) && step.goal().is_none());
    }

    #[test]
    fn changes_that_make_no_sense_are_rejected_by_name() {
        let node = NodeId::new;
        let new = MembershipChange::new;
        for (change, error) in [
            (new(), ChangeError::Empty),
            (new().add_voter(1, "x"), ChangeError::AlreadyMember(node(1))),
            (new().remove(9), ChangeError::UnknownNode(node(9))),
            (new().promote(9), ChangeError::UnknownNode(node(9))),
            (new().add_voter(4, ""), ChangeError::NoAddress(node(4))),
            (new().remove(1).remove(2).remove(3), ChangeError::NoVoters),
        ] {
            assert_eq!(first(&change), Err(error));
        }
        let learning = first(&new().add_voter(4, "d")).unwrap();
        let nested = new().remove(1).first_step(&learning, LogId::ORIGIN);
        assert!(matches!(nested, Err(ChangeError::InProgress { .. })));
        let aborted = MembershipChange::abort().first_step(&learning, LogId::ORIGIN);
        assert_eq!(aborted.unwrap().to_string(), "voters 1,2,3 learners 4");
        assert_eq!(
            first(&MembershipChange::abort()),
            Err(ChangeError::NothingToAbort)
        );
    }
}
