//! The one judgement of a group: which members the group can rely on, and what follows from that.
//!
//! It is a pure function of the nodes' reports. The readiness probe, `raftctl`, the web UI, the metrics and the
//! autopilot all read it.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::consensus::RaftStatus;
use serde::{Deserialize, Serialize};

use crate::api::{MemberReport, NodeReport, NodeView};

/// A member that has not been heard for this many milliseconds counts as failed.
pub(crate) const SILENT_MILLIS: u64 = 3_000;
/// A member that lacks more entries than this cannot take the place of one that fails. Under load, every member lacks a
/// few. The alert `RaftMemberLags` repeats this limit for leaders that publish no verdict.
pub(super) const LAG_MAX: u64 = 100_000;

/// The reason why a group cannot rely on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The leader has not heard it for this many milliseconds.
    Silent(u64),
    /// A recovery has continued the group without it.
    GivenUp,
    DiskFull,
    DiskStalled,
    Repairing,
    /// A different incarnation has its vote, and only an operator can change that.
    OldDisk,
    /// It has acknowledged nothing since the leader last reached it.
    Probing,
    NoVote,
    /// It lacks this many entries.
    Behind(u64),
    /// The leader has heard it recently, but its admin API does not answer. It may have ended a moment ago.
    ApiSilent,
    /// It has started with an empty disk, and the leader has not heard it since.
    NewDisk,
}

/// The state of a group that has a leader.
pub(crate) struct Verdict<'a> {
    pub(crate) leader: &'a NodeReport,
    faults: BTreeMap<u64, Fault>,
    /// The nodes whose disks complete no writes, whatever other fault they have.
    stalled: Vec<u64>,
}

/// Whether a node can be stopped without an outage of its group. It holds for one node at a time: after a node was
/// stopped, ask again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StopVerdict {
    /// The node.
    pub node: u64,
    /// Whether the other voters are known to form a quorum. `false` if the leader's report is missing.
    pub safe: bool,
    /// The reason, for people.
    pub reason: String,
}

impl<'a> Verdict<'a> {
    /// Judges by everything that is known about the nodes. `None` without a report of the newest leader.
    pub(crate) fn of(nodes: &'a [NodeView]) -> Option<Self> {
        let reports = nodes.iter().filter_map(|node| node.report.as_ref());
        let newest = reports.max_by_key(|report| report.authority())?;
        (newest.role == "leader").then(|| Self::new(newest, nodes))
    }

    /// Judges by the report of a leader, and by the views of any number of nodes.
    pub(crate) fn new(leader: &'a NodeReport, nodes: &[NodeView]) -> Self {
        let faults = leader.members.iter().filter_map(|member| {
            let view = nodes.iter().find(|node| node.id == member.id);
            Some((member.id, fault_of(member, leader, view)?))
        });
        let reports = nodes.iter().filter_map(|node| node.report.as_ref());
        let stalled = reports.filter(|report| report.disk_waits >= SILENT_MILLIS);
        Self {
            leader,
            faults: faults.collect(),
            stalled: stalled.map(|report| report.id).collect(),
        }
    }

    /// `None` if the group can rely on this member.
    pub(crate) fn fault(&self, id: u64) -> Option<Fault> {
        self.faults.get(&id).copied()
    }

    /// How many more voters may fail, whichever they are, once the nodes `removed` have left the group. `None` if the
    /// reliable voters do not form a quorum.
    pub(crate) fn tolerance(&self, removed: &[u64]) -> Option<u64> {
        self.spare_voters(removed, |id| self.fault(id).is_none())
    }

    /// Whether a quorum stores commands, once the nodes `removed` have left the group. Unlike [`Self::tolerance`], it
    /// overlooks the faults that only delay a commit.
    pub(crate) fn commits(&self, removed: &[u64]) -> bool {
        let counts = |id| {
            let member = self.leader.members.iter().find(|member| member.id == id);
            let progress = member.and_then(|member| member.progress.as_ref());
            // A new leader has not heard any incarnation yet.
            let has_no_vote =
                progress.is_some_and(|it| it.incarnation.is_some() && !it.vote_counts);
            !has_no_vote && !matches!(self.fault(id), Some(Fault::Silent(_) | Fault::GivenUp))
        };
        // The leader accepts a command if a quorum has room. Then a nearly full disk stores it, too.
        let has_room = |id| counts(id) && self.fault(id) != Some(Fault::DiskFull);
        let stores = |id| counts(id) && !self.stalled.contains(&id);
        self.spare_voters(removed, has_room).is_some()
            && self.spare_voters(removed, stores).is_some()
    }

    /// How many more voters work than a quorum needs. During a joint membership, each set needs its own.
    fn spare_voters(&self, removed: &[u64], works: impl Fn(u64) -> bool) -> Option<u64> {
        let each = self.leader.voter_sets.iter().map(|voters| {
            let voters = || voters.iter().filter(|id| !removed.contains(id));
            let working = voters().filter(|id| works(**id)).count();
            working.checked_sub(voters().count() / 2 + 1)
        });
        each.min().flatten().map(|spare| spare as u64)
    }

    /// The unreliable voters except `id`, in words. Empty if there are none.
    pub(crate) fn other_faults(&self, id: u64) -> String {
        let voters = self.leader.members.iter();
        let voters = voters.filter(|member| member.voter && member.id != id);
        let each = voters.filter_map(|it| Some(format!("node {} {}", it.id, self.fault(it.id)?)));
        match each.collect::<Vec<_>>().as_slice() {
            [] => String::new(),
            faults => format!(" ({})", faults.join("; ")),
        }
    }
}

fn fault_of(member: &MemberReport, leader: &NodeReport, view: Option<&NodeView>) -> Option<Fault> {
    let progress = member.progress.as_ref()?;
    if progress.last_contact >= SILENT_MILLIS {
        return Some(Fault::Silent(progress.last_contact));
    }
    let report = view.and_then(|view| view.report.as_ref());
    if let Some(fault) = report.and_then(|report| own_fault(report, leader.recovery_epoch)) {
        return Some(fault);
    }
    let lag = leader.last.saturating_sub(progress.matched);
    let has_new_disk = |report: &NodeReport| {
        let heard = progress.incarnation;
        heard.is_some_and(|heard| heard != report.incarnation)
    };
    Some(match view {
        Some(view) if has_old_disk(view, leader) => Fault::OldDisk,
        _ if progress.state == "probe" => Fault::Probing,
        _ if member.voter && !progress.vote_counts => Fault::NoVote,
        _ if lag > LAG_MAX || progress.state == "snapshot" => Fault::Behind(lag),
        Some(view) if view.url.is_some() && report.is_none() => Fault::ApiSilent,
        _ if report.is_some_and(has_new_disk) => Fault::NewDisk,
        _ => return None,
    })
}

/// The fault that a node's own report shows. `epoch` is the newest known recovery epoch of its group.
fn own_fault(report: &NodeReport, epoch: u64) -> Option<Fault> {
    Some(match () {
        () if report.recovery_epoch < epoch => Fault::GivenUp,
        () if report.disk_is_full => Fault::DiskFull,
        () if report.disk_waits >= SILENT_MILLIS => Fault::DiskStalled,
        () if report.rebuilding.is_some() => Fault::Repairing,
        () => return None,
    })
}

/// A node with a new disk also reports that a different incarnation has its vote: until the leader has taken the vote
/// from that one, and the node has got that entry. It announces its repair by an event.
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
pub(crate) fn has_vote(raft: &RaftStatus) -> bool {
    raft.membership.incarnation(raft.id) == Some(raft.incarnation)
}

/// Checks what a ready node needs besides a successful linearizable read. `epoch` is the newest recovery epoch that it
/// has heard of.
///
/// The other members do not matter here: if their faults made a node unready, one failure would take the whole group
/// out of service.
pub(crate) fn readiness(report: &NodeReport, has_vote: bool, epoch: u64) -> Result<(), String> {
    let member = report.members.iter().find(|member| member.id == report.id);
    let lag = report.heard_commit.saturating_sub(report.applied);
    let fault = match (own_fault(report, epoch), member) {
        (Some(fault), _) => fault,
        _ if report.leader.is_none() => return Err("no leader is known".into()),
        (None, None) => return Err("this node is not a member of the group".into()),
        (None, Some(member)) if member.voter && !has_vote => Fault::NoVote,
        _ if lag > LAG_MAX => Fault::Behind(lag),
        _ => return Ok(()),
    };
    Err(format!("this node {fault}"))
}

impl StopVerdict {
    pub(super) fn of(nodes: &[NodeView], node: u64) -> Self {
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
        // The change may give this node a vote, take that of a working node, or be rolled back.
        let leader = verdict.leader;
        if leader.changing_to.is_some() || leader.membership_at.index.get() > leader.committed {
            let reason = "a membership change is in progress, so the voters are not certain";
            return answer(false, reason.into());
        }
        if !leader.voter_sets.concat().contains(&node) {
            return answer(true, "it is not a voter".into());
        }
        match verdict.spare_voters(&[], |id| id != node && verdict.fault(id).is_none()) {
            Some(spare) => {
                let reason = format!("without it, the group {}", can_lose(spare));
                answer(true, reason)
            }
            None => {
                let faults = verdict.other_faults(node);
                answer(false, format!("the group would lose its quorum{faults}"))
            }
        }
    }
}

/// A tolerance in words.
pub(super) fn can_lose(tolerance: u64) -> String {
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

impl Fault {
    /// The values of the label `fault` in the metrics.
    pub(crate) const LABELS: [&str; 10] = [
        "silent",
        "given_up",
        "disk_full",
        "disk_stalled",
        "repairing",
        "old_disk",
        "probing",
        "no_vote",
        "behind",
        "api_silent",
    ];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Silent(_) => "silent",
            Self::GivenUp => "given_up",
            Self::DiskFull => "disk_full",
            Self::DiskStalled => "disk_stalled",
            Self::Repairing => "repairing",
            Self::OldDisk => "old_disk",
            Self::Probing => "probing",
            Self::NoVote | Self::NewDisk => "no_vote",
            Self::Behind(_) => "behind",
            Self::ApiSilent => "api_silent",
        }
    }
}

/// The rest of a sentence that begins with the node.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent(millis) => write!(f, "was not heard for {} s", millis / 1000),
            Self::GivenUp => f.write_str("was given up by a recovery of the group"),
            Self::DiskFull => f.write_str("has a nearly full disk"),
            Self::DiskStalled => f.write_str("has a disk that completes no writes"),
            Self::Repairing => f.write_str("is repairing its data from the other nodes"),
            Self::OldDisk => f.write_str("runs on an old disk, whose data no longer counts"),
            Self::Probing => f.write_str("has acknowledged nothing since it was last reached"),
            Self::NoVote | Self::NewDisk => f.write_str("has no vote yet"),
            Self::Behind(lag) => write!(f, "is {lag} entries behind"),
            Self::ApiSilent => f.write_str("does not answer at its admin API"),
        }
    }
}
