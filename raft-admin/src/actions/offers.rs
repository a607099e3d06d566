//! Lists the actions that the web UI offers for a group in its current state, each with any warning
//! to confirm.

use serde::Serialize;

use super::results::BOOTSTRAPPED;
use crate::api::{MemberReport, NodeView};
use crate::health::overview::Effect;
use crate::health::{ClusterReport, Fault, Verdict};

/// The kind of process that runs a group, and whether placement or an operator chooses its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupKind {
    Lone,
    /// The group runs on hosts, and an operator chooses its members.
    Pinned,
    /// The group runs on hosts, and placement chooses its members.
    Placed,
}

#[derive(Debug, Serialize)]
pub(crate) struct Offer {
    action: Action,
    /// `None` for an action on the whole group.
    node: Option<u64>,
    /// The effect that an operator should confirm.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<Effect>,
    /// The success message, for an action whose response has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Found,
    Add,
    Abort,
    Restore,
    Lead,
    Drain,
    Resume,
    Prioritize,
    Promote,
    Configure,
    Compact,
    Move,
    Demote,
    Replace,
    Remove,
}

pub(crate) fn offers(cluster: &ClusterReport, kind: GroupKind) -> Vec<Offer> {
    let mut offers = Vec::new();
    for node in &cluster.nodes {
        if let Some(report) = &node.report {
            offers.push(Offer::new(Action::Configure, Some(node.id)));
            if !report.members.is_empty() {
                offers.push(Offer::new(Action::Compact, Some(node.id)));
            }
        }
    }

    let Some(verdict) = Verdict::of(&cluster.nodes) else {
        if kind == GroupKind::Lone && awaits_bootstrap(&cluster.nodes) {
            offers.push(bootstrap());
        }
        return offers;
    };

    let leader = verdict.leader;
    match leader.changing_to {
        None if kind != GroupKind::Placed => offers.push(Offer::new(Action::Add, None)),
        // Joint consensus cannot be aborted.
        Some(_) if leader.voter_sets.len() == 1 => offers.push(Offer::new(Action::Abort, None)),
        None | Some(_) => {}
    }

    if verdict.commits(&[]) {
        offers.push(Offer::new(Action::Restore, None));
    }

    for member in &leader.members {
        offers.extend(of_leadership(&verdict, member));
        offers.push(move_of(cluster, member.id));
        if kind != GroupKind::Placed {
            offers.extend(of_role(&verdict, &cluster.nodes, member));
        }
    }
    offers
}

/// Whether the only node that knows a membership is its sole member. Such a group does not
/// bootstrap itself. Nodes that wait to be added know no members.
fn awaits_bootstrap(nodes: &[NodeView]) -> bool {
    let reports = nodes.iter().flat_map(|node| &node.report);
    let sizes = reports.map(|report| report.members.len());
    sizes.filter(|size| *size > 0).eq([1])
}

fn bootstrap() -> Offer {
    let risk = "a group of one node cannot lose any node. If the group already exists elsewhere, this causes split brain";
    Offer {
        result: Some(BOOTSTRAPPED),
        ..Offer::new(Action::Found, None).with(caution(risk.to_owned()))
    }
}

fn of_leadership(verdict: &Verdict<'_>, member: &MemberReport) -> Vec<Offer> {
    let offer = |action| Offer::new(action, Some(member.id));
    if !member.voter {
        return Vec::new();
    }

    let mut offers = vec![offer(Action::Prioritize)];
    let is_silent = matches!(verdict.fault(member.id), Some(Fault::Silent(_)));
    if member.id != verdict.leader.id && !is_silent {
        offers.push(offer(Action::Lead));
    }
    if member.priority == 0 {
        offers.push(offer(Action::Resume));
    } else if has_other_voter(verdict, member) {
        offers.push(offer(Action::Drain));
    }
    offers
}

fn move_of(cluster: &ClusterReport, id: u64) -> Offer {
    let reason = cluster.can_stop(id).reason;
    let risk = format!("a wrong address cuts node {id} off as if it were stopped: {reason}");
    Offer::new(Action::Move, Some(id)).with(caution(risk))
}

fn of_role(verdict: &Verdict<'_>, nodes: &[NodeView], member: &MemberReport) -> Vec<Offer> {
    let offer = |action| Offer::new(action, Some(member.id));
    let removal = || Effect::of_removal(verdict, member.id);

    let mut offers = Vec::new();
    if member.voter {
        let replacement = Effect::of_replacement(verdict, nodes, member.id);
        offers.push(offer(Action::Replace).with(replacement));
    } else if verdict.leader.changing_to.is_none() {
        offers.push(offer(Action::Promote));
    }

    if has_other_voter(verdict, member) {
        offers.push(offer(Action::Remove).with(removal()));
        if member.voter {
            offers.push(offer(Action::Demote).with(removal()));
        }
    }
    offers
}

fn has_other_voter(verdict: &Verdict<'_>, member: &MemberReport) -> bool {
    let mut members = verdict.leader.members.iter();
    members.any(|other| other.voter && other.id != member.id)
}

/// The warning for an action that can lose all of the group's data.
fn caution(text: String) -> Effect {
    Effect {
        allowed: true,
        tolerance: 0,
        text,
    }
}

impl Offer {
    fn new(action: Action, node: Option<u64>) -> Self {
        Self {
            action,
            node,
            warning: None,
            result: None,
        }
    }

    fn with(self, warning: Effect) -> Self {
        Self {
            warning: Some(warning),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;
    use crate::api::NodeReport;
    use crate::api::samples::{follower, leader, views_without_third};

    /// Node 3 does not answer.
    fn offered(first: &NodeReport, kind: GroupKind, node: Option<u64>) -> Vec<Action> {
        let cluster = ClusterReport::new(views_without_third(&[first.clone(), follower(2)]));
        let offers = offers(&cluster, kind).into_iter();
        let of_node = offers.filter(|offer| offer.node == node);
        of_node.map(|offer| offer.action).collect()
    }

    #[test]
    fn a_member_is_offered_only_what_fits_its_role_and_its_condition() {
        let mut first = leader([0, 9_000]);
        let of = |first: &NodeReport, id| offered(first, GroupKind::Lone, Some(id));

        assert!(!of(&first, 1).contains(&Lead));
        assert!(of(&first, 2).contains(&Lead));
        assert_eq!(
            of(&first, 3),
            [Prioritize, Drain, Move, Replace, Remove, Demote]
        );

        first.members[1].voter = false;
        assert_eq!(of(&first, 2), [Configure, Compact, Move, Promote, Remove]);

        first.role = "follower".into();
        assert_eq!(of(&first, 2), [Configure, Compact]);
    }

    #[test]
    fn a_restore_is_not_offered_without_a_quorum() {
        let cut_off = leader([9_000, 9_000]);

        assert!(!offered(&cut_off, GroupKind::Lone, None).contains(&Restore));
        assert_eq!(offered(&follower(1), GroupKind::Pinned, None), []);
    }

    #[test]
    fn the_members_of_a_placed_group_are_not_offered_for_change() {
        let first = leader([0, 0]);

        assert_eq!(offered(&first, GroupKind::Pinned, None), [Add, Restore]);
        assert_eq!(offered(&first, GroupKind::Placed, None), [Restore]);
        assert_eq!(
            offered(&first, GroupKind::Placed, Some(2)),
            [Configure, Compact, Prioritize, Lead, Drain, Move]
        );
    }
}
