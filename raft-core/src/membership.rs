//! The configuration of a group: who votes, who only learns, and where each member listens.
//!
//! A [`Membership`] is stored in the log. To change that of a running group, use
//! [`MembershipChange`](crate::change::MembershipChange).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::id::{FoundingId, Incarnation, NodeId};

/// The voters and learners of a group, with their addresses. A membership takes effect as soon as
/// its entry is appended, before it is committed (thesis §4.1).
///
/// While the group moves from one set of voters to another, both sets are in force (joint
/// consensus, thesis §4.3): `outgoing` is the old one, and every decision needs a majority of each.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Unchecked")]
#[doc(alias("Configuration", "ConfState"))]
pub struct Membership {
    voters: BTreeSet<NodeId>,
    outgoing: BTreeSet<NodeId>,
    members: BTreeMap<NodeId, Member>,
    goal: Option<Goal>,
    founding: Option<FoundingId>,
}

/// The membership that a change in progress will end with. It is stored in each intermediate
/// [`Membership`], so that any later leader completes the change.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Goal {
    /// The future voters.
    pub voters: BTreeSet<NodeId>,
    /// The future members.
    pub members: BTreeMap<NodeId, Member>,
}

/// The group's record of one member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The address where its transport listens, in the form that the transport understands
    /// (`host:port`).
    pub address: String,
    /// How strongly it is preferred as leader.
    pub priority: Priority,
    /// The [`Incarnation`] that may vote under this ID, so that a node cannot vote again after
    /// losing its disk. `None` until a leader has heard from the voter and recorded its
    /// incarnation. Learners have none.
    pub incarnation: Option<Incarnation>,
}

/// How strongly a voter is preferred as leader: higher values win. It is only a preference: a voter
/// of low priority leads if no higher one can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Priority(u8);

/// A node and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node.
    pub id: NodeId,
    /// The address where its transport listens.
    pub address: String,
}

/// A membership that is not valid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// There is no voter, so nothing could ever be committed.
    #[error("a membership needs at least one voter: name one")]
    NoVoters,
    /// A voter is missing from the list of members.
    #[error("voter {0} is not a member: give its address")]
    UnknownVoter(NodeId),
    /// A member has no address.
    #[error("member {0} has an empty address: specify where the other members reach it")]
    NoAddress(NodeId),
    /// A priority was set for a node that does not belong to the group.
    #[error("node {0} is not a member, so it cannot have a priority: name one of the members")]
    UnknownMember(NodeId),
    /// The same node is listed twice.
    #[error("node {0} is listed twice: name it once")]
    Duplicate(NodeId),
}

/// The decoded form, before its rules are checked.
#[derive(Default, Deserialize)]
struct Unchecked {
    voters: BTreeSet<NodeId>,
    outgoing: BTreeSet<NodeId>,
    members: BTreeMap<NodeId, Member>,
    goal: Option<Goal>,
    founding: Option<FoundingId>,
}

impl Membership {
    /// A group of voters, each with its address.
    ///
    /// # Errors
    /// [`MembershipError`] if there is no voter, a node is listed twice, or an address is empty.
    pub fn of_voters<I, N, A>(voters: I) -> Result<Self, MembershipError>
    where
        I: IntoIterator<Item = (N, A)>,
        N: Into<NodeId>,
        A: Into<String>,
    {
        Self::new(voters, std::iter::empty::<(NodeId, String)>())
    }

    /// A group of voters and learners. Learners receive the log and never count towards a quorum.
    ///
    /// # Errors
    /// As [`Membership::of_voters`].
    pub fn new<N, A, M, B>(
        voters: impl IntoIterator<Item = (N, A)>,
        learners: impl IntoIterator<Item = (M, B)>,
    ) -> Result<Self, MembershipError>
    where
        N: Into<NodeId>,
        A: Into<String>,
        M: Into<NodeId>,
        B: Into<String>,
    {
        let voters = voters
            .into_iter()
            .map(|(id, at)| (id.into(), at.into(), true));
        let learners = learners
            .into_iter()
            .map(|(id, at)| (id.into(), at.into(), false));

        let mut unchecked = Unchecked::default();
        for (id, address, votes) in voters.chain(learners) {
            let member = Member::new(address);
            if unchecked.members.insert(id, member).is_some() {
                return Err(MembershipError::Duplicate(id));
            }
            if votes {
                unchecked.voters.insert(id);
            }
        }
        unchecked.try_into()
    }

    /// The same group with a different priority for `node`.
    ///
    /// # Errors
    /// [`MembershipError::UnknownMember`] if the node does not belong to the group.
    pub fn with_priority(
        mut self,
        node: impl Into<NodeId>,
        priority: Priority,
    ) -> Result<Self, MembershipError> {
        let node = node.into();
        let member = self.members.get_mut(&node);
        member.ok_or(MembershipError::UnknownMember(node))?.priority = priority;
        Ok(self)
    }

    /// The empty membership of a node that has not received one yet. It has no quorum, and is never
    /// stored.
    pub(crate) fn nobody() -> Self {
        Self {
            voters: BTreeSet::new(),
            outgoing: BTreeSet::new(),
            members: BTreeMap::new(),
            goal: None,
            founding: None,
        }
    }

    /// The voters. During joint consensus, these are the new ones.
    pub fn voters(&self) -> &BTreeSet<NodeId> {
        &self.voters
    }

    /// The old voters during joint consensus. Empty otherwise.
    pub fn outgoing(&self) -> &BTreeSet<NodeId> {
        &self.outgoing
    }

    /// Whether the group is in joint consensus, so that both sets of voters are in force.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// All members, by id.
    pub fn members(&self) -> &BTreeMap<NodeId, Member> {
        &self.members
    }

    /// Whether `node` is a voter, in either half of a joint membership.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.outgoing.contains(&node)
    }

    /// Whether `node` belongs to the group.
    pub fn contains(&self, node: NodeId) -> bool {
        self.members.contains_key(&node)
    }

    /// The priority of `node` in leader elections. The default if it is not a member.
    pub fn priority(&self, node: NodeId) -> Priority {
        let member = self.members.get(&node);
        member.map(|member| member.priority).unwrap_or_default()
    }

    /// The incarnation that may vote as `node`. `None` if none is recorded.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.members.get(&node)?.incarnation
    }

    /// Whether `incarnation` is the recorded one of `node`.
    #[doc(hidden)]
    pub fn admits(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.incarnation(node) == Some(incarnation)
    }

    /// The ID that the group's first leader chose, which tells this group from one that was
    /// bootstrapped separately. `None` in an initial membership, before the first election.
    #[doc(alias = "bootstrap_id")]
    pub fn founding(&self) -> Option<FoundingId> {
        self.founding
    }

    /// The same membership, with this bootstrap ID.
    #[must_use]
    pub(crate) fn founded(self, founding: FoundingId) -> Self {
        Self {
            founding: Some(founding),
            ..self
        }
    }

    /// The voters whose incarnation is not recorded yet.
    #[doc(hidden)]
    pub fn unrecorded(&self) -> impl Iterator<Item = NodeId> {
        let voters = self.voters.union(&self.outgoing).copied();
        voters.filter(|voter| self.incarnation(*voter).is_none())
    }

    /// The same group, with these incarnations of its voters recorded. For tests, and for tools
    /// that know the incarnations: a running group records them by itself.
    #[must_use]
    #[doc(hidden)]
    pub fn with_incarnations<N, L>(&self, incarnations: impl IntoIterator<Item = (N, L)>) -> Self
    where
        N: Into<NodeId>,
        L: Into<Incarnation>,
    {
        let incarnations = incarnations.into_iter();
        let incarnations: BTreeMap<NodeId, Incarnation> = incarnations
            .map(|(node, incarnation)| (node.into(), incarnation.into()))
            .collect();
        self.recording(|node| incarnations.get(&node).copied())
            .unwrap_or_else(|| self.clone())
    }

    /// The same group, with no incarnation recorded.
    pub(crate) fn without_incarnations(self) -> Self {
        self.forgetting(|_| true)
    }

    /// The same group and goal, without a recorded incarnation of `node`.
    pub(crate) fn without_incarnation_of(&self, node: NodeId) -> Self {
        self.clone().forgetting(|member| member == node)
    }

    fn forgetting(mut self, is_forgotten: impl Fn(NodeId) -> bool) -> Self {
        let goal = self.goal.iter_mut();
        let aims = goal.flat_map(|goal| &mut goal.members);
        for (id, member) in self.members.iter_mut().chain(aims) {
            if is_forgotten(*id) {
                member.incarnation = None;
            }
        }
        self
    }

    /// Whether no incarnation is recorded yet. This is so for the membership with which a group is
    /// bootstrapped or recovered.
    #[doc(alias = "is_bootstrapping")]
    #[doc(hidden)]
    pub fn is_founding(&self) -> bool {
        let mut members = self.members.values();
        members.all(|member| member.incarnation.is_none())
    }

    /// The same membership, with an incarnation from `incarnation_of` for each voter that lacks
    /// one. `None` if that adds none.
    pub(crate) fn recording(
        &self,
        incarnation_of: impl Fn(NodeId) -> Option<Incarnation>,
    ) -> Option<Self> {
        let known = self
            .unrecorded()
            .filter_map(|voter| Some((voter, incarnation_of(voter)?)));
        let known: Vec<(NodeId, Incarnation)> = known.collect();
        if known.is_empty() {
            return None; // Nearly always so: a leader asks after every reply.
        }
        let mut step = self.clone();
        for (voter, incarnation) in &known {
            record(&mut step.members, *voter, *incarnation);
            if let Some(goal) = step
                .goal
                .as_mut()
                .filter(|goal| goal.voters.contains(voter))
            {
                record(&mut goal.members, *voter, *incarnation);
            }
        }
        Some(step)
    }

    /// The ID and address of `node`. `None` if it is not a member.
    pub fn peer(&self, node: NodeId) -> Option<Peer> {
        let member = self.members.get(&node)?;
        Some(Peer {
            id: node,
            address: member.address.clone(),
        })
    }

    /// The goal of a change in progress, if there is one.
    pub fn goal(&self) -> Option<&Goal> {
        self.goal.as_ref()
    }

    /// The nodes that the change in progress will promote to voters when they have caught up.
    pub fn joining(&self) -> Vec<NodeId> {
        let goal = self.goal.iter().filter(|_| !self.is_joint());
        goal.flat_map(|goal| goal.voters.difference(&self.voters))
            .copied()
            .collect()
    }

    /// The first step toward `goal`: new members join as learners, and known members get their new
    /// addresses. If no new voter has to catch up, that step is skipped.
    pub(crate) fn toward(&self, goal: Goal) -> Self {
        let step = Self {
            members: self.members_toward(&goal),
            goal: Some(goal),
            ..self.clone()
        };
        if step.joining().is_empty() {
            step.next_step(|_| None).unwrap_or(step)
        } else {
            step
        }
    }

    /// An intermediate membership that changes no voter, and only records the goal: `end`, or the
    /// goal of `end` if that has one.
    pub(crate) fn announcing(&self, end: Self) -> Self {
        let goal = end.goal.unwrap_or(Goal {
            voters: end.voters,
            members: end.members,
        });
        Self {
            members: self.members_toward(&goal),
            goal: Some(goal),
            ..self.clone()
        }
    }

    /// The same membership and goal, but each member has its address in `moved`.
    pub(crate) fn with_addresses_of(&self, moved: &BTreeMap<NodeId, Member>) -> Self {
        let mut next = self.clone();
        let at_goal = next.goal.iter_mut().flat_map(|goal| &mut goal.members);
        for (id, member) in next.members.iter_mut().chain(at_goal) {
            if let Some(moved) = moved.get(id) {
                member.address.clone_from(&moved.address);
            }
        }
        next
    }

    /// All members on the way to `goal`. A voter that is to lose its vote keeps it until then,
    /// together with its recorded incarnation.
    fn members_toward(&self, goal: &Goal) -> BTreeMap<NodeId, Member> {
        let mut members = self.members.clone();
        for (id, member) in &goal.members {
            let mut member = member.clone();
            if self.is_voter(*id) && !goal.voters.contains(id) {
                member.incarnation = self.incarnation(*id);
            }
            members.insert(*id, member);
        }
        members
    }

    /// The next step toward the goal, once this one is committed and every joining node has caught
    /// up. `None` if the goal is reached. `incarnation_of` returns the incarnation of a new voter
    /// that has caught up, which the step records.
    pub(crate) fn next_step(
        &self,
        incarnation_of: impl Fn(NodeId) -> Option<Incarnation>,
    ) -> Option<Self> {
        let mut members = self.members.clone();
        let mut goal = self.goal.clone()?;
        for (joining, incarnation) in self
            .joining()
            .into_iter()
            .filter_map(|node| Some((node, incarnation_of(node)?)))
        {
            record(&mut members, joining, incarnation);
            record(&mut goal.members, joining, incarnation);
        }

        let is_single = self.voters.symmetric_difference(&goal.voters).count() <= 1;
        if self.is_joint() || is_single {
            return Some(Self {
                voters: goal.voters,
                outgoing: BTreeSet::new(),
                members: goal.members,
                goal: None,
                founding: self.founding,
            });
        }

        Some(Self {
            voters: goal.voters.clone(),
            outgoing: self.voters.clone(),
            members,
            goal: Some(goal),
            founding: self.founding,
        })
    }

    /// The last membership of a group that is being destroyed. It is marked by a goal whose only
    /// voter is not a member. No other goal is like that, because the first step of a change adds
    /// its new members.
    pub(crate) fn toward_destruction(&self) -> Self {
        let mut ids = (0..=u64::MAX).map(NodeId::new);
        let nobody = ids
            .find(|id| !self.contains(*id))
            .expect("a membership is bounded");
        let goal = Goal {
            voters: BTreeSet::from([nobody]),
            members: BTreeMap::from([(nobody, Member::new("destroyed.invalid:1"))]),
        };
        Self {
            goal: Some(goal),
            ..self.clone()
        }
    }

    /// Whether this is the last membership of a group that is being
    /// [destroyed](crate::host::Host::destroy). Its [goal](Self::goal) then names none of its
    /// members.
    #[inline]
    #[doc(hidden)]
    pub fn is_being_destroyed(&self) -> bool {
        let goal = self.goal.as_ref();
        goal.is_some_and(|goal| !goal.voters.iter().any(|voter| self.contains(*voter)))
    }

    /// The same members, without a goal.
    pub(crate) fn without_goal(&self) -> Self {
        Self {
            goal: None,
            ..self.clone()
        }
    }

    /// Decodes what [`crate::entry::Payload::membership`] encoded.
    ///
    /// # Errors
    /// [`CodecError`] for anything else, a membership without voters included.
    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode("membership", bytes)
    }
}

impl Member {
    /// A member of default priority, without a recorded incarnation.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            priority: Priority::default(),
            incarnation: None,
        }
    }
}

impl Priority {
    /// The lowest priority: leads only if no other voter can.
    pub const LEAST: Self = Self(0);

    /// Wraps the number. The default is 100.
    pub const fn new(priority: u8) -> Self {
        Self(priority)
    }

    /// The number.
    pub const fn get(self) -> u8 {
        self.0
    }
}

impl Default for Priority {
    fn default() -> Self {
        Self(100)
    }
}

impl fmt::Display for Priority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<Unchecked> for Membership {
    type Error = MembershipError;

    fn try_from(unchecked: Unchecked) -> Result<Self, MembershipError> {
        let Unchecked {
            voters,
            outgoing,
            members,
            goal,
            founding,
        } = unchecked;
        check(voters.union(&outgoing), &voters, &members)?;
        if let Some(goal) = &goal {
            check(goal.voters.iter(), &goal.voters, &goal.members)?;
        }
        Ok(Self {
            voters,
            outgoing,
            members,
            goal,
            founding,
        })
    }
}

/// Records the incarnation of `node` that has its vote.
fn record(members: &mut BTreeMap<NodeId, Member>, node: NodeId, incarnation: Incarnation) {
    if let Some(member) = members.get_mut(&node) {
        member.incarnation = Some(incarnation);
    }
}

/// Checks that there is a voter, that every voter is a member, and that every member has an
/// address.
fn check<'a>(
    mut everyone: impl Iterator<Item = &'a NodeId>,
    voters: &BTreeSet<NodeId>,
    members: &BTreeMap<NodeId, Member>,
) -> Result<(), MembershipError> {
    if voters.is_empty() {
        return Err(MembershipError::NoVoters);
    }
    if let Some(stranger) = everyone.find(|voter| !members.contains_key(voter)) {
        return Err(MembershipError::UnknownVoter(*stranger));
    }
    let silent = members.iter().find(|(_, member)| member.address.is_empty());
    silent.map_or(Ok(()), |(id, _)| Err(MembershipError::NoAddress(*id)))
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let learners = self.members.keys().filter(|id| !self.voters.contains(id));
        write_members(f, &self.voters, learners)
    }
}

/// Voters, then learners if there are any.
fn write_members<'a>(
    f: &mut fmt::Formatter<'_>,
    voters: &BTreeSet<NodeId>,
    learners: impl Iterator<Item = &'a NodeId>,
) -> fmt::Result {
    write!(f, "voters {}", list(voters.iter()))?;
    let learners = list(learners);
    if learners.is_empty() {
        return Ok(());
    }
    write!(f, " learners {learners}")
}

/// Writes what else can differ between two memberships with the same voters, such as the two steps
/// of a repair: unrecorded incarnations and priorities.
fn write_details(f: &mut fmt::Formatter<'_>, membership: &Membership) -> fmt::Result {
    if !membership.is_founding() {
        for node in membership.unrecorded() {
            write!(f, " (node {node} has no vote yet)")?;
        }
    }

    for (node, member) in &membership.members {
        if member.priority != Priority::default() {
            write!(f, " (node {node} has priority {})", member.priority.get())?;
        }
    }
    Ok(())
}

fn list<'a>(ids: impl Iterator<Item = &'a NodeId>) -> String {
    let ids: Vec<String> = ids.map(NodeId::to_string).collect();
    ids.join(",")
}

/// The alternate form, `{:#}`, also names the voters that have no vote yet, and the priorities that
/// differ from the default.
impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let learners = self.members.keys().filter(|id| !self.is_voter(**id));
        write_members(f, &self.voters, learners)?;
        if self.is_joint() {
            write!(f, " outgoing {}", list(self.outgoing.iter()))?;
        }
        if f.alternate() {
            write_details(f, self)?;
        }
        match &self.goal {
            Some(_) if self.is_being_destroyed() => f.write_str(" destroyed"),
            Some(goal) => write!(f, " goal ({goal})"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_survives_its_encoding() {
        let membership = Membership::new([(1, "a:1"), (2, "b:1")], [(7, "c:1")]).unwrap();
        let bytes = codec::encode("membership", &membership).unwrap();
        assert_eq!(Membership::decode(&bytes).unwrap(), membership);
        assert_eq!(membership.to_string(), "voters 1,2 learners 7");
    }

    #[test]
    fn the_alternate_form_tells_the_steps_of_a_repair_and_priorities_apart() {
        let initial = Membership::of_voters([(1, "a"), (2, "b")]).unwrap();
        assert_eq!(format!("{initial:#}"), "voters 1,2");

        let whole = initial.with_incarnations([(1, 7), (2, 8)]);
        assert_eq!(format!("{whole:#}"), "voters 1,2");

        let repairing = whole.without_incarnation_of(NodeId::new(2));
        assert_eq!(
            format!("{repairing:#}"),
            "voters 1,2 (node 2 has no vote yet)"
        );
        assert_eq!(repairing.to_string(), "voters 1,2");

        let drained = whole.with_priority(1, Priority::LEAST).unwrap();
        assert_eq!(format!("{drained:#}"), "voters 1,2 (node 1 has priority 0)");
    }

    #[test]
    fn a_membership_that_cannot_be_is_rejected_by_name() {
        let nobody: [(u64, &str); 0] = [];
        assert_eq!(
            Membership::of_voters(nobody),
            Err(MembershipError::NoVoters)
        );
        assert_eq!(
            Membership::of_voters([(1, "a"), (1, "b")]),
            Err(MembershipError::Duplicate(NodeId::new(1)))
        );
        assert_eq!(
            Membership::of_voters([(1, "")]),
            Err(MembershipError::NoAddress(NodeId::new(1)))
        );
        let alone = Membership::of_voters([(1, "a")]).unwrap();
        assert_eq!(
            alone.with_priority(2, Priority::LEAST),
            Err(MembershipError::UnknownMember(NodeId::new(2)))
        );
    }
}
