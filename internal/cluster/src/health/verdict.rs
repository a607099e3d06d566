//! Decides which members a group can rely on, and from that its fault tolerance and which nodes are
//! safe to stop.
//!
//! The readiness probe, `raftctl`, the web UI, the metrics and the autopilot must agree on this, so
//! they all use this pure function of the nodes' reports. The rules for single members are in
//! `raft-core`, where a host applies them to each of its replicas.

use std::collections::BTreeMap;
use std::fmt;

use raft_base::erased::IntoTree as _;
use raft_core::internal::cluster::{Evidence, commits, serves, spare_voters};
pub use raft_core::internal::cluster::{Fault, SILENT_MILLIS};
use raft_core::node::RaftStatus;
use serde::{Deserialize, Serialize};

use super::foreign::{cluster_of, clusters, seen_by};
use super::unmigrated::Unmigrated;
use crate::api::{MemberFault, MemberReport, NodeReport, NodeView, ProgressState, ReplicationMode};

/// An assessment of each member of a group that has a leader.
#[derive(Debug)]
pub struct Verdict<'a> {
    /// The leader's report.
    pub leader: &'a NodeReport,
    evidence: BTreeMap<u64, Evidence>,
    /// The reason for each [`Evidence::is_unmigrated`], for messages.
    unmigrated: BTreeMap<u64, Unmigrated>,
}

/// The effect of stopping one node on a group that has a leader.
#[derive(Clone, Copy)]
pub(crate) enum StopEffect {
    /// The effect is unknown: a membership change may give the node a vote, take the vote of a
    /// working node, or be rolled back.
    Uncertain,
    /// The node is not a voter.
    Nothing,
    /// This many more voters may fail afterwards.
    Tolerance(u64),
    QuorumLost,
}

/// Whether a node can be stopped without an outage of its group. The answer covers one node at a
/// time: after stopping a node, ask again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StopVerdict {
    /// The node.
    pub node: u64,
    /// Whether the other voters are known to form a quorum. `false` if the leader's report is missing.
    pub safe: bool,
    /// The reason, in human-readable form.
    pub reason: String,
}

/// The report with the most current view of the group. `None` if the nodes belong to several
/// clusters, whose terms are unrelated.
pub(super) fn newest_report(nodes: &[NodeView]) -> Option<&NodeReport> {
    if clusters(nodes).is_some() {
        return None;
    }

    let reports = nodes.iter().filter_map(|node| node.report.as_ref());
    reports.max_by_key(|report| report.authority())
}

impl<'a> Verdict<'a> {
    /// Assesses the group from the views of its nodes. `None` if the newest leader has not
    /// answered, or if the nodes belong to several clusters.
    pub fn of(nodes: &'a [NodeView]) -> Option<Self> {
        let newest = newest_report(nodes)?;
        (newest.role == "leader").then(|| Self::new(newest, nodes))
    }

    /// Assesses the group from its leader's report, and the views of any number of nodes.
    pub fn new(leader: &'a NodeReport, nodes: &[NodeView]) -> Self {
        let evidence = leader.members.iter().filter_map(|member| {
            let view = nodes.iter().find(|node| node.id == member.id);
            Some((member.id, evidence_of(member, leader, view)?))
        });
        let unmigrated = nodes
            .iter()
            .filter_map(|node| Some((node.id, Unmigrated::of(node)?)));
        Self {
            leader,
            evidence: evidence.into_map(),
            unmigrated: unmigrated.into_map(),
        }
    }

    /// Lets the caller add facts about a member that are not in the reports. `None` if the node is
    /// not a member.
    pub(crate) fn evidence_mut(&mut self, id: u64) -> Option<&mut Evidence> {
        self.evidence.get_mut(&id)
    }

    /// The member's fault. `None` if the group can rely on it.
    pub fn fault(&self, id: u64) -> Option<Fault> {
        self.evidence.get(&id)?.fault()
    }

    /// The reason why a member without a fault answers no clients.
    pub(super) fn unmigrated(&self, id: u64) -> Option<Unmigrated> {
        self.unmigrated
            .get(&id)
            .copied()
            .filter(|_| self.fault(id).is_none())
    }

    /// The facts about a member. For a node that is not a member, they show no fault.
    pub fn evidence(&self, id: u64) -> Evidence {
        self.evidence.get(&id).copied().unwrap_or_default()
    }

    /// Whether this member serves no clients, but votes and stores entries like any other.
    pub fn only_votes(&self, id: u64) -> bool {
        self.fault(id).is_some_and(Fault::spares_quorum) || self.unmigrated(id).is_some()
    }

    /// Whether this member has the log and no fault, although its state machine may not have caught up yet.
    pub(crate) fn has_the_log(&self, id: u64) -> bool {
        matches!(self.fault(id), None | Some(Fault::Applying))
    }

    /// Whether a verification has found that the state of this member differs, without taking it out of service.
    pub fn is_disputed(&self, id: u64) -> bool {
        self.evidence.get(&id).is_some_and(|it| it.is_disputed)
    }

    /// The number of further voter failures that the group is sure to survive, once the nodes
    /// `removed` have left it. `None` if the reliable voters do not form a quorum.
    pub fn tolerance(&self, removed: &[u64]) -> Option<u64> {
        spare_voters(self.voter_sets(removed), |id| self.fault(id).is_none())
    }

    /// Whether the group can commit, once the nodes `removed` have left it. Unlike
    /// [`Self::tolerance`], this ignores faults that only delay a commit briefly.
    pub fn commits(&self, removed: &[u64]) -> bool {
        // Use the leader's `is_stalled`, because the state of a member that is being probed or sent
        // a snapshot does not show its lag.
        let stalls = removed.is_empty() && self.leader.is_stalled;
        !stalls && commits(self.voter_sets(removed), |id| self.evidence(id))
    }

    /// Whether the leader answers clients, or can hand over to a voter that does.
    pub(super) fn serves(&self) -> bool {
        let voters = self.voter_sets(&[]).flatten();
        serves(
            self.evidence(self.leader.id),
            voters.map(|id| self.evidence(id)),
        )
    }

    /// The effect of stopping `node`. A member that votes but serves no clients counts towards the
    /// quorum, unless `node` is the last one that serves. So such a member never blocks the rollout
    /// of the program that it needs.
    fn effect_of_stop(&self, node: u64) -> StopEffect {
        let leader = self.leader;
        let voters = || self.voter_sets(&[]).flatten();
        let works = |id| self.fault(id).is_none() && self.evidence(id).can_serve();
        let keeps_serving = self.only_votes(node) || voters().any(|id| id != node && works(id));
        // If the state machine of `node` is behind, count the others that are behind as reliable.
        // Several hung state machines must not block the rollout of their fix, and stopping a node
        // that cannot serve costs no service.
        let is_applying = |id| self.fault(id) == Some(Fault::Applying);
        let is_reliable = |id| {
            works(id)
                || (keeps_serving && self.only_votes(id))
                || (is_applying(node) && is_applying(id))
        };

        // A learner that needs an upgrade is always safe to stop. The membership change that adds
        // it may be waiting for that upgrade.
        let is_learner = voters().all(|id| id != node);
        if is_learner && self.evidence(node).is_outdated {
            return StopEffect::Nothing;
        }

        // A membership change may be waiting for the restart of a member that serves no clients.
        // The change may complete or abort, so both voter sets must keep their quorum.
        let is_committed = leader.membership_at.index.get() <= leader.committed;
        let may_be_awaited = is_learner || is_applying(node) || self.only_votes(node);
        if let Some(goal) = &leader.goal_voters
            && is_committed
            && may_be_awaited
        {
            let sets = leader.voter_sets.iter().chain([goal]);
            let sets = sets.map(|voters| voters.iter().copied());
            let spare = spare_voters(sets, |id| id != node && is_reliable(id));
            return spare.map_or(StopEffect::Uncertain, StopEffect::Tolerance);
        }

        let is_changing = leader.changing_to.is_some() || !is_committed;
        StopEffect::of(node, &leader.voter_sets, is_changing, is_reliable)
    }

    /// Whether the change in progress moves a working voter, and can still be superseded by a
    /// repair. Such a change has no deadline.
    pub fn is_moving(&self) -> bool {
        let goal = self.leader.goal_voters.as_ref();
        let (Some(goal), [voters]) = (goal, self.leader.voter_sets.as_slice()) else {
            return false;
        };

        let mut leaving = voters.iter().filter(|id| !goal.contains(id));
        leaving.any(|id| !matches!(self.fault(*id), Some(Fault::Silent(_))))
    }

    fn voter_sets(
        &self,
        removed: &[u64],
    ) -> impl Iterator<Item = impl Iterator<Item = u64>> + Clone {
        let sets = self.leader.voter_sets.iter();
        sets.map(|voters| voters.iter().copied().filter(|id| !removed.contains(id)))
    }

    /// The faults of all voters but `id`, in parentheses, to append to a message. Empty if there
    /// are none.
    pub fn other_faults(&self, id: u64) -> String {
        let voters = self.leader.members.iter();
        let voters = voters.filter(|member| member.voter && member.id != id);
        let each = voters.filter_map(|it| match self.fault(it.id) {
            Some(fault) => Some(format!("node {} {fault}", it.id)),
            None => Some(format!("node {} {}", it.id, self.unmigrated(it.id)?)),
        });
        match each.collect::<Vec<_>>().as_slice() {
            [] => String::new(),
            faults => format!(" ({})", faults.join("; ")),
        }
    }
}

fn evidence_of(
    member: &MemberReport,
    leader: &NodeReport,
    view: Option<&NodeView>,
) -> Option<Evidence> {
    let progress = member.progress.as_ref()?;
    let report = view.and_then(|view| view.report.as_ref());
    let own = report.map(|report| own_evidence(report, leader.recovery_epoch));
    let is_in = |mode| progress.state == ProgressState::Mode(mode);
    let has = |fault| progress.state == ProgressState::Fault(fault);

    let mut evidence = own.unwrap_or_default();
    evidence.silent_millis = progress.last_contact;
    evidence.has_old_disk = view.is_some_and(|view| has_old_disk(view, leader));
    evidence.is_probing = is_in(ReplicationMode::Probe);
    evidence.lacks_vote = member.voter && !progress.vote_counts;
    evidence.is_identified = progress.incarnation.is_some();
    evidence.lag = leader.last.saturating_sub(progress.matched);
    evidence.is_behind = has(MemberFault::Behind);
    evidence.must_catch_up = is_in(ReplicationMode::Snapshot);
    evidence.has_diverged = has(MemberFault::Diverged);
    evidence.is_disputed = has(MemberFault::Disputed);
    evidence.lacks_state = has(MemberFault::Stateless);
    evidence.is_corrupt = has(MemberFault::Corrupt) || evidence.lacks_state;
    evidence.is_outdated = has(MemberFault::Outdated);
    // The leader learns only with its next heartbeat that the member's state machine has caught up,
    // so prefer the member's own report.
    let has_applied = report.is_some_and(|it| it.applied >= leader.committed);
    evidence.has_backlog = has(MemberFault::Applying) && !has_applied;
    evidence.is_unmigrated = view.and_then(Unmigrated::of).is_some();
    evidence.api_is_silent = view.is_some_and(|view| view.url.is_some()) && report.is_none();
    let heard = progress.incarnation.zip(report);
    evidence.has_new_disk = heard.is_some_and(|(heard, report)| heard != report.incarnation);
    Some(evidence)
}

/// The facts in a node's own report. `epoch` is the newest known recovery epoch of its group.
fn own_evidence(report: &NodeReport, epoch: u64) -> Evidence {
    let mut evidence = Evidence::default();
    evidence.is_given_up = report.recovery_epoch < epoch;
    evidence.disk_is_full = report.disk_is_full;
    evidence.disk_is_stalled = report.disk_waits >= SILENT_MILLIS;
    evidence.is_repairing = report.rebuilding.is_some();
    evidence
}

/// Whether the node was started on an old disk. A node with a new disk also reports that another
/// incarnation has its vote, until it receives the entry that revokes that vote. Its `rebuilding`
/// event tells the two cases apart.
fn has_old_disk(view: &NodeView, leader: &NodeReport) -> bool {
    let kinds = view.events.iter().map(|event| event.kind.as_str());
    let mut repairs = kinds.filter(|kind| matches!(*kind, "rebuilding" | "rebuilt"));
    let is_repairing = repairs.next_back() == Some("rebuilding");
    view.report.as_ref().is_some_and(|report| {
        let is_current = report.membership_at == leader.membership_at;
        report.superseded_by.is_some() && is_current && !is_repairing
    })
}

/// Whether the membership of a node records its current incarnation.
pub fn has_vote(raft: &RaftStatus) -> bool {
    raft.membership.incarnation(raft.id) == Some(raft.incarnation)
}

/// Checks what a ready node needs besides a successful linearizable read. `epoch` is the newest
/// recovery epoch that it has heard of.
///
/// The other members' faults are ignored: if they made this node unready, one failure would take
/// the whole group out of service. The one exception is a leader that cannot commit.
///
/// # Errors
///
/// Returns a human-readable reason why the node is not ready.
pub fn readiness(report: &NodeReport, has_vote: bool, epoch: u64) -> Result<(), String> {
    let mut evidence = own_evidence(report, epoch);

    // Check the leader and the membership only if the node itself can serve, because its own fault
    // is the more useful reason.
    if evidence.can_serve() {
        let obstacle = report.obstacle.as_deref();
        report
            .leader
            .ok_or(obstacle.unwrap_or("no leader is known"))?;
        if let Some(stall) = report.stall() {
            return Err(stall.to_owned());
        }

        let member = report.members.iter().find(|member| member.id == report.id);
        let member = member.ok_or("this node is not a member of the group")?;
        evidence.lacks_vote = member.voter && !has_vote;
        evidence.lag = report.heard_commit.saturating_sub(report.applied);
    }
    match evidence.fault_in_service() {
        Some(fault) => Err(format!("this node {fault}")),
        None => Ok(()),
    }
}

impl StopEffect {
    pub(crate) fn of(
        node: u64,
        voter_sets: &[Vec<u64>],
        is_changing: bool,
        is_reliable: impl Fn(u64) -> bool,
    ) -> Self {
        if is_changing {
            return Self::Uncertain;
        }
        if !voter_sets.iter().any(|voters| voters.contains(&node)) {
            return Self::Nothing;
        }
        let sets = voter_sets.iter().map(|voters| voters.iter().copied());
        let spare = spare_voters(sets, |id| id != node && is_reliable(id));
        spare.map_or(Self::QuorumLost, Self::Tolerance)
    }

    pub(crate) fn is_safe(self) -> bool {
        matches!(self, Self::Nothing | Self::Tolerance(_))
    }
}

impl StopVerdict {
    pub(super) fn of(nodes: &[NodeView], node: u64) -> Self {
        let Some(clusters) = clusters(nodes) else {
            return Self::in_one_cluster(nodes, node);
        };

        // A node works only for the cluster that its disk belongs to, so ask that cluster. If it
        // has no leader, as with a single foreign disk, ask whether the other clusters can do
        // without this member.
        let is_own = |side: &[NodeView]| {
            side.iter()
                .any(|view| view.id == node && cluster_of(view).is_some())
        };
        let mut judges: Vec<_> = clusters
            .keys()
            .map(|bootstrap_id| seen_by(nodes, bootstrap_id, node))
            .filter(|side| Verdict::of(side).is_some())
            .collect();
        if judges.iter().any(|side| is_own(side)) {
            judges.retain(|side| is_own(side));
        }

        let mut verdict = judges
            .iter()
            .map(|side| Self::in_one_cluster(side, node))
            .min_by_key(|verdict| verdict.safe)
            .unwrap_or_else(|| Self::in_one_cluster(&[], node));
        verdict.reason += ". The nodes are of different clusters: see `status`";
        verdict
    }

    fn in_one_cluster(nodes: &[NodeView], node: u64) -> Self {
        let answer = |safe, reason| Self { node, safe, reason };
        let Some(verdict) = Verdict::of(nodes) else {
            let reason = "no leader answers, so the state of the other voters is not known";
            return answer(false, reason.into());
        };
        let mut members = verdict.leader.members.iter();
        if !members.any(|member| member.id == node) && nodes.iter().all(|view| view.id != node) {
            return answer(
                false,
                "the group does not know this node: check its id".into(),
            );
        }

        let effect = verdict.effect_of_stop(node);
        let reason = match effect {
            StopEffect::Uncertain => {
                "a membership change is in progress, so the voters are not certain: wait for it, or abort it".into()
            }
            StopEffect::Nothing => "it is not a voter".into(),
            StopEffect::Tolerance(spare) => format!("without it, the group {}", can_lose(spare)),
            StopEffect::QuorumLost => {
                let faults = verdict.other_faults(node);
                format!("the group would lose its quorum{faults}")
            }
        };
        answer(effect.is_safe(), reason)
    }
}

/// A tolerance in words.
pub fn can_lose(tolerance: u64) -> String {
    match tolerance {
        0 => "cannot lose another node".to_owned(),
        1 => "can lose 1 more node".to_owned(),
        more => format!("can lose {more} more nodes"),
    }
}

impl fmt::Display for StopVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, safe, reason } = self;
        match safe {
            true => write!(f, "node {node} can be stopped: {reason}"),
            false => write!(f, "do not stop node {node}: {reason}"),
        }
    }
}
