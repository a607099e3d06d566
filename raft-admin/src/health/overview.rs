//! Builds the JSON of `GET /cluster` and `raftctl status`: each node's condition, and the effect of
//! removing or replacing it.
//!
//! These are computed here so that the web UI needs no health rules of its own.

use raft_cluster::health::{ClusterReport, Health};
use raft_cluster::internal::health::{Fault, Verdict, can_lose};
use serde::Serialize;

use crate::api::NodeView;

/// A [`ClusterReport`], extended with the verdict on each node.
#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    pub(crate) cluster_name: Option<String>,
    /// The leader of the newest recovery epoch, if it has answered.
    leader: Option<u64>,
    health: Health,
    nodes: Vec<JudgedNode>,
}

#[derive(Debug, Serialize)]
struct JudgedNode {
    #[serde(flatten)]
    view: NodeView,
    condition: Condition,
    /// The node's fault, as a predicate to follow its name. `None` if the node is up.
    fault: Option<String>,
    /// The effect of removing or demoting the node. `None` without a report of the leader.
    if_removed: Option<Effect>,
    /// The effect of putting a working voter in its place. `None` without a report of the leader.
    if_replaced: Option<Effect>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Condition {
    /// No fault is known.
    Up,
    /// The node runs, but the group cannot rely on it.
    Faulty,
    /// Neither the leader nor the node that was asked reaches it.
    Down,
    /// No leader has answered, and the URL of the node's admin API is not known.
    Unknown,
}

/// The effect of a membership change on the fault tolerance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Effect {
    /// `false` if the change would stop a group that can currently commit.
    pub(crate) allowed: bool,
    /// The number of further voter failures that the group survives afterwards.
    pub(crate) tolerance: u64,
    /// A human-readable description.
    pub(crate) text: String,
}

impl Overview {
    pub(crate) fn new(report: &ClusterReport) -> Self {
        let verdict = Verdict::of(&report.nodes);
        let verdict = verdict.as_ref();

        let nodes = report.nodes.iter().map(|node| {
            let (condition, fault) = condition(node, verdict);
            JudgedNode {
                view: node.clone(),
                condition,
                fault,
                if_removed: verdict.map(|it| Effect::of_removal(it, node.id)),
                if_replaced: verdict.map(|it| Effect::of_replacement(it, &report.nodes, node.id)),
            }
        });

        // Prefer the best informed node, because another one may be configured with the wrong name.
        let of_newest = report
            .newest()
            .and_then(|newest| newest.cluster_name.clone());
        let of_any = || {
            report
                .nodes
                .iter()
                .find_map(|node| node.cluster_name.clone())
        };
        Self {
            cluster_name: of_newest.or_else(of_any),
            leader: verdict.map(|verdict| verdict.leader.id),
            health: report.health.clone(),
            nodes: nodes.collect(),
        }
    }
}

fn condition(node: &NodeView, verdict: Option<&Verdict<'_>>) -> (Condition, Option<String>) {
    let answers = node.report.is_some();
    match verdict.map(|verdict| verdict.fault(node.id)) {
        Some(Some(fault @ Fault::Silent(_))) if !answers => {
            (Condition::Down, Some(fault.to_string()))
        }
        Some(Some(fault)) => (Condition::Faulty, Some(fault.to_string())),
        None if !answers && node.url.is_some() => {
            (Condition::Down, Some(Fault::ApiSilent.to_string()))
        }
        None if !answers => (Condition::Unknown, Some("cannot be asked".into())),
        Some(None) | None => (Condition::Up, None),
    }
}

impl Effect {
    /// The effect of removing a member, or of demoting it to a learner.
    pub(crate) fn of_removal(verdict: &Verdict<'_>, id: u64) -> Self {
        let faults = verdict.other_faults(id);
        let tolerance = verdict.tolerance(&[id]).unwrap_or(0);
        let has_quorum = verdict.commits(&[id]);
        let text = match has_quorum {
            true => format!("the group {}", can_lose(tolerance)),
            false => "the remaining voters do not form a quorum".to_owned(),
        };
        Self {
            allowed: has_quorum || !verdict.commits(&[]),
            tolerance,
            text: format!("without node {id}, {text}{faults}"),
        }
    }

    /// The effect of putting a working voter in the place of a member.
    pub(crate) fn of_replacement(verdict: &Verdict<'_>, nodes: &[NodeView], id: u64) -> Self {
        let mut leader = verdict.leader.clone();
        for voters in &mut leader.voter_sets {
            voters.retain(|voter| *voter != id);
            // A placeholder for the new voter. It is not a member, so it has no fault.
            voters.push(u64::MAX);
        }
        let tolerance = Verdict::new(&leader, nodes).tolerance(&[]).unwrap_or(0);
        let (can_lose, faults) = (can_lose(tolerance), verdict.other_faults(id));
        Self {
            allowed: true,
            tolerance,
            text: format!("once the new voter has caught up, the group {can_lose}{faults}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views_without_third};

    /// Three voters, of which node 1 has this role. Node 3 does not answer, and was heard so long ago.
    fn overview(role: &str, heard: u64) -> Overview {
        let mut first = leader([0, heard]);
        first.role = role.into();
        let nodes = views_without_third(&[first, follower(2)]);
        Overview::new(&ClusterReport::new(nodes))
    }

    #[test]
    fn a_node_is_down_if_nobody_reaches_it() {
        use Condition::{Down, Faulty, Up};
        for (role, heard, third) in [
            ("leader", 0, Faulty),
            ("leader", 9_000, Down),
            ("follower", 0, Down),
        ] {
            let nodes = overview(role, heard).nodes;
            let conditions: Vec<_> = nodes.iter().map(|it| it.condition).collect();
            assert_eq!(conditions, [Up, Up, third], "{role}, {heard}");
        }
    }

    #[test]
    fn with_a_dead_voter_only_its_own_removal_or_replacement_helps() {
        let nodes = overview("leader", 9_000).nodes;
        let effects = |at: usize| {
            let details = &nodes[at];
            [&details.if_removed, &details.if_replaced].map(|effect| {
                let effect = effect.as_ref().unwrap();
                (effect.allowed, effect.tolerance)
            })
        };
        assert_eq!(effects(1), [(false, 0), (true, 0)]);
        assert_eq!(effects(2), [(true, 0), (true, 1)]);
        assert_eq!(overview("follower", 0).nodes[0].if_removed, None);
    }
}
