//! The dry run of a recovery: what the stores hold, what would change, and what may be lost.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::error::RecoverError;
use super::survey::{Found, survey, survey_read_only};
use crate::entry::{Entry, Payload, Proposal};
use crate::id::{NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;
use crate::store::rng::entropy;
use crate::store::{ReadOnlyStores, Stores};

/// A plan for [`super::force_membership`]. Its `Display` text is a human-readable table.
/// Serialized, it can be kept with the records of the incident and given to the other members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// The contents of the stores.
    pub found: Found,
    /// The future members of the group.
    pub membership: Membership,
    /// The new epoch. Its number is also the term in which the membership is appended.
    pub epoch: RecoveryEpoch,
    /// Members whose former disks are gone, according to the operator
    /// ([`RecoveryPlan::with_new_disks`]).
    pub new_disks: BTreeSet<NodeId>,
    /// The voters whose data is given up, with their addresses. The recovered group rejects them.
    pub lost: BTreeMap<NodeId, String>,
    /// Whether the lost voters are a majority of the old membership. If so, they must stay off, or
    /// get empty disks: running with their data, they would elect a leader of their own, and
    /// acknowledge writes that the recovered group never gets.
    pub lost_can_decide: bool,
    /// Whether the members that keep their data are a majority of the old membership. If so, the
    /// group is not lost, and [`super::force_membership`] rejects the plan.
    pub kept_can_decide: bool,
}

/// The largest distance from the last term that the recovered node knows to the first term of the
/// new epoch.
const EPOCH_STEP_MAX: u64 = 1_000_000;

/// Plans to give the group of these stores the members of `membership`; `None` lets the node of
/// these stores continue alone, at its current address. Changes nothing.
///
/// The recovered group elects its first leader when every voter of `membership` is up, so name only
/// nodes that you are going to start. Others can be added later.
///
/// Each plan has a new epoch, chosen at random. Keep the plan that you carry out.
///
/// # Errors
/// [`RecoverError`]: the stores are empty, in use or corrupt, or the membership is not valid.
pub fn plan(
    stores: &Stores,
    membership: impl Into<Option<Membership>>,
) -> Result<RecoveryPlan, RecoverError> {
    plan_of(survey(stores)?, membership.into())
}

/// As [`plan`], for stores that were opened for reading only: not a byte of their files changes.
///
/// # Errors
/// As [`plan`].
pub fn plan_read_only(
    stores: &mut ReadOnlyStores,
    membership: impl Into<Option<Membership>>,
) -> Result<RecoveryPlan, RecoverError> {
    plan_of(survey_read_only(stores)?, membership.into())
}

fn plan_of(found: Found, membership: Option<Membership>) -> Result<RecoveryPlan, RecoverError> {
    let node = found.identity.node;
    let membership = match membership {
        Some(membership) => membership,
        None => alone(&found)?,
    };
    if !membership.voters().contains(&node) {
        return Err(RecoverError::NotAVoter {
            node,
            membership: membership.to_string(),
        });
    }
    if membership.is_joint() || membership.goal().is_some() {
        return Err(RecoverError::Unsettled(membership.to_string()));
    }

    // Two halves of a group may be recovered independently, and must then reject each other. So the
    // distance to the new epoch is random.
    let step = entropy() % EPOCH_STEP_MAX;
    let epoch = RecoveryEpoch::new(earliest_epoch(&found).get().saturating_add(step));

    // The first leader after a recovery records the voters' incarnations again, as after a
    // bootstrap. The bootstrap ID stays the same, because it is still the same group's data.
    let membership = membership.without_incarnations();
    let membership = match found.membership.founding() {
        Some(founding) => membership.founded(founding),
        None => membership,
    };

    let plan = RecoveryPlan {
        epoch,
        found,
        membership,
        new_disks: BTreeSet::new(),
        lost: BTreeMap::new(),
        lost_can_decide: false,
        kept_can_decide: false,
    };
    plan.entry()?;
    Ok(plan.with_new_disks([]))
}

/// A membership whose only member is the node of these stores.
fn alone(found: &Found) -> Result<Membership, RecoverError> {
    let node = found.identity.node;
    let member = found.membership.members().get(&node);
    let address = member.map_or("", |member| &member.address);
    Membership::of_voters([(node, address)]).map_err(|_| RecoverError::NoMembership(node))
}

/// The lowest epoch that is later than every term that was found.
pub(super) fn earliest_epoch(found: &Found) -> RecoveryEpoch {
    let last = found.hard_state.term.max(found.last.id.term);
    let last = last.max(found.identity.epoch.first_term());
    RecoveryEpoch::new(last.next().get())
}

impl RecoveryPlan {
    /// The same plan, for a group in which the disks of these nodes are gone or were replaced,
    /// although the nodes belong to the new membership.
    #[must_use]
    pub fn with_new_disks(mut self, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        self.new_disks = nodes.into_iter().collect();
        let is_kept =
            |node: NodeId| self.membership.contains(node) && !self.new_disks.contains(&node);
        let old = &self.found.membership;
        let members = old.members().iter();
        let lost = members.filter(|(id, _)| old.is_voter(**id) && !is_kept(**id));
        let lost = lost.map(|(id, member)| (*id, member.address.clone()));
        self.lost = lost.collect();
        self.lost_can_decide = can_decide(old, |voter| !is_kept(voter));
        // If the log ends before the membership entry of an earlier recovery, its membership is
        // obsolete, and those voters cannot elect a leader.
        let is_in_force = self.found.last.id.term >= self.found.identity.epoch.first_term();
        self.kept_can_decide = is_in_force && can_decide(old, is_kept);
        self
    }

    /// The voters of the old membership that keep their data, with their addresses.
    pub(super) fn kept(&self) -> BTreeMap<NodeId, String> {
        let old = &self.found.membership;
        let members = old.members().iter();
        let kept = members.filter(|(id, _)| old.is_voter(**id) && !self.lost.contains_key(id));
        kept.map(|(id, member)| (*id, member.address.clone()))
            .collect()
    }

    /// The term in which the membership is appended.
    pub fn term(&self) -> Term {
        self.epoch.first_term()
    }

    /// The entry that holds the new membership.
    pub(super) fn entry(&self) -> Result<Entry, RecoverError> {
        let payload = Payload::membership(self.membership.clone())?;
        let sealed = Proposal::new(payload);
        Ok(Entry::new(
            self.found.last,
            self.term(),
            self.found.time,
            sealed,
        ))
    }
}

/// Whether the voters that `is_there` selects form a quorum. A joint membership needs a majority of
/// both the old and the new voters.
fn can_decide(membership: &Membership, is_there: impl Fn(NodeId) -> bool) -> bool {
    let halves = [membership.voters(), membership.outgoing()];
    halves.into_iter().all(|half| {
        let there = half.iter().filter(|voter| is_there(**voter)).count();
        half.is_empty() || there * 2 > half.len()
    })
}
