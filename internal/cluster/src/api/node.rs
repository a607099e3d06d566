//! A node's report about itself and its group.

use std::time::{SystemTime, UNIX_EPOCH};

use raft_base::printable;
use raft_core::Identity;
use raft_core::id::{Incarnation, LogId, NodeId};
use raft_core::internal::cluster::{MemberLag, spare_voters};
use raft_core::membership::Membership;
use raft_core::node::{Healed, Latencies, PeerStatus, RaftStatus, Status};
use serde::{Deserialize, Serialize};

use super::conditions::{Backups, ConditionKind, NodeCondition};
use super::progress::{MemberFault, ProgressState, ReplicationMode};

/// The state of a node. Times are in milliseconds. A field that the JSON lacks has its default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, remote = "Self")] // `previous_release` implements the traits.
pub struct NodeReport {
    /// The id of the node.
    pub id: u64,
    /// The id of its cluster, as hexadecimal digits.
    pub cluster: String,
    /// The id of its group within the cluster.
    pub group: u64,
    /// The incarnation of the node. It changes when the disk is replaced.
    pub incarnation: u64,
    /// The recovery epoch, which grows with each recovery from the loss of a quorum. Zero if there was
    /// none.
    pub recovery_epoch: u64,
    /// The node's role: `follower`, `pre-candidate`, `candidate` or `leader`.
    pub role: String,
    /// The node's term.
    pub term: u64,
    /// The leader, if the node knows one.
    pub leader: Option<u64>,
    /// The reason for the last change of the leader.
    pub leadership_reason: String,
    /// The group's time in microseconds. On a leader this is the current time, and elsewhere the
    /// time of the last entry.
    pub time: u64,
    /// The index of the last entry in the log.
    pub last: u64,
    /// The index of the last entry that is durable on this node.
    pub durable: u64,
    /// The index of the last entry that the node knows to be committed.
    pub committed: u64,
    /// The highest commit index that the node has heard of. Its own log may be shorter.
    pub heard_commit: u64,
    /// The index of the last entry that the state machine has applied.
    pub applied: u64,
    /// The index of the last entry in the newest snapshot. `None` if there is no snapshot.
    pub snapshot: Option<u64>,
    /// The index of the last entry that was purged from the log.
    pub purged: u64,
    /// How long the oldest write has been waiting for the disk.
    pub disk_waits: u64,
    /// Whether the free space on the disk is below `disk_reserve`.
    pub disk_is_full: bool,
    /// The free space on the disk, in bytes. `None` if it is not known.
    pub disk_free: Option<u64>,
    /// The validity period of the API's certificate, as start and end in seconds since 1970. If an
    /// issuing CA expires first, the period is shifted back to end then. `None` without a
    /// certificate.
    pub certificate: Option<(u64, u64)>,
    /// How long the oldest committed entry has been waiting for the state machine.
    pub apply_lag: u64,
    /// Describes the corruption while the node is being repaired from its peers. `None` otherwise.
    pub rebuilding: Option<String>,
    /// The incarnation that holds this node's vote, if the node was started on an older disk.
    /// `None` if this incarnation votes.
    pub superseded_by: Option<u64>,
    /// Why the group has no leader and how to fix that, as far as this node can tell. In a leader's
    /// report: why the group cannot start or commit.
    pub obstacle: Option<String>,
    /// Whether the node is the leader but cannot commit, because too many voters are behind.
    /// `obstacle` has the details.
    pub is_stalled: bool,
    /// The target of the membership change in progress, in human-readable form. `None` if there is
    /// none.
    pub changing_to: Option<String>,
    /// The voters at the end of that change. `None` if there is none.
    pub goal_voters: Option<Vec<u64>>,
    /// The latencies of the node's operations since it started.
    pub latencies: Latencies,
    /// The voter sets that must each reach a majority. There are two during joint consensus, and
    /// otherwise one.
    pub voter_sets: Vec<Vec<u64>>,
    /// The log entry that contains the current membership.
    pub membership_at: LogId,
    /// All members of the group, including this node.
    pub members: Vec<MemberReport>,
    /// Distinguishes the node's group from a separately bootstrapped one with the same cluster name
    /// and group id. `None` until the group has had a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_id: Option<String>,
    /// The restore in which the node takes part. `None` if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreProgress>,
    /// The first and the latest time that each member's diverged state was replaced. Listed until a
    /// build changes or an operator dismisses them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub healed: Vec<Healed>,
    /// Whether the node's state has diverged and is being replaced.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_healing: bool,
    /// Why healing is blocked: the node has diverged, but cannot first save a copy of its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healing_obstacle: Option<String>,
    /// As [`Status::has_faulty_digest`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_faulty_digest: bool,
    /// Whether requests should avoid this replica. Only `GET /status` sets it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unfit: bool,
    /// The name of the cluster, if the service has set one.
    pub cluster_name: Option<String>,
    /// The version of the node's program.
    pub version: Option<String>,
    /// The name and version of the library that applies commands, such as SQLite, if the service
    /// reports one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// The reason why the replica's database cannot be migrated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration_failure: Option<String>,
    /// A migration that was edited in the node's program after the database had applied it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edited_migration: Option<String>,
}

/// A node's progress in a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RestoreProgress {
    /// `preparing`, `staging`, `trying` or `switching`.
    pub phase: String,
    /// The number of backup bytes that the node has received.
    pub staged_bytes: u64,
    /// The size of the backup in bytes.
    pub total_bytes: u64,
    /// On the leader: the members that have not finished their trial load of the backup.
    pub awaited: Vec<u64>,
}

/// A member of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// The id of the member.
    pub id: u64,
    /// The address where the other nodes reach it.
    pub address: String,
    /// Whether it is a voter. A learner only gets the log.
    pub voter: bool,
    /// How strongly it is preferred as leader, from 0 to 255. The default is 100.
    pub priority: u8,
    /// The member's replication progress. `None` unless this is the leader's report.
    pub progress: Option<ProgressReport>,
}

/// A member's replication progress, as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressReport {
    /// The highest index through which the member's durable log matches the leader's
    /// (`matchIndex`).
    pub matched: u64,
    /// How the leader sends entries to it, or its fault.
    pub state: ProgressState,
    /// The time since the leader last heard from the member, in milliseconds.
    pub last_contact: u64,
    /// The incarnation that the leader last heard from. `None` if it has not heard from the member.
    pub incarnation: Option<u64>,
    /// Whether the member's vote counts, which requires that the membership records this
    /// incarnation.
    pub vote_counts: bool,
}

/// The result of asking one node for its report. If the node does not answer, the fields from
/// `cluster_name` on have their last known values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")] // `previous_release` implements the traits.
pub struct NodeView {
    /// The node.
    pub id: u64,
    /// The address where the other nodes reach it. Empty if it is not known.
    pub address: String,
    /// The URL of its admin API. `None` if it has announced none.
    pub url: Option<String>,
    /// The state of the node. `None` if it does not answer.
    pub report: Option<NodeReport>,
    /// The reason why there is no report.
    pub error: Option<String>,
    /// The node's recent events, oldest first.
    pub events: Vec<EventReport>,
    /// The group id, if this is a replica on a host. `None` for a lone node, and if nothing is
    /// known about the node.
    pub group: Option<u64>,
    /// Whether placement currently manages the group's members, so that manual changes are
    /// rejected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_placed: bool,
    /// The node's ongoing problems.
    pub conditions: Vec<NodeCondition>,
    /// As [`NodeReport::restore`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreProgress>,
    /// Whether an operator's command has reserved the node, because it is about to discard the
    /// replica or to remove a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reserved: bool,
    /// The node's clock, in milliseconds since 1970. Only `GET /node` sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub now: Option<u64>,
    /// As [`NodeReport::cluster_name`].
    pub cluster_name: Option<String>,
    /// As [`NodeReport::version`].
    pub version: Option<String>,
    /// As [`NodeReport::engine`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// As [`NodeReport::migration_failure`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration_failure: Option<String>,
    /// As [`NodeReport::edited_migration`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edited_migration: Option<String>,
    /// As [`NodeReport::bootstrap_id`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_id: Option<String>,
    /// The state of the node's backup schedule. `None` on a host, whose verdict has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<Backups>,
    /// The interval of that schedule, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_interval: Option<u64>,
    /// The latest panic of a background task, if there was one in the last minute. `None` on a host, whose verdict has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_panic: Option<String>,
    /// How far the node's clock is ahead of the asking node's, in milliseconds. `None` if no
    /// difference was detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ahead: Option<i64>,
    /// The nodes of other clusters that answered when this node polled its known URLs. They get no
    /// view of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strangers: Vec<super::Stranger>,
}

/// The event kind for a failure of the final backup before a group is destroyed or overwritten by a
/// restore.
pub const LAST_BACKUP_FAILED: &str = "last_backup_failed";

/// An event in a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")] // `previous_release` implements the traits.
pub struct EventReport {
    /// The time of the event, in milliseconds since 1970 by the clock of the node's machine.
    pub at: u64,
    /// The node.
    pub node: u64,
    /// The machine-readable kind of the event, for example `leadership_changed`.
    pub kind: String,
    /// A human-readable description.
    pub text: String,
    /// Among the events of a host: the groups that this one is about.
    pub groups: Vec<u64>,
    /// For the kind `link_changed`: the new state, as in [`PeerReport::link`](super::PeerReport::link).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

#[expect(
    clippy::disallowed_methods,
    reason = "people compare it with their logs; the protocol does not use it"
)]
/// The current time in milliseconds since 1970.
pub fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    })
}

impl NodeReport {
    /// A sort key that is greatest for the report with the most current view of the group, normally
    /// the newest leader's.
    #[doc(hidden)]
    pub fn authority(&self) -> impl Ord + use<> {
        let leads = self.role == "leader";
        (self.recovery_epoch, leads, self.term, self.committed)
    }

    /// Builds the report from a node's status.
    pub fn of(status: &Status) -> Self {
        let restore = status.restore.as_ref().map(|restore| RestoreProgress {
            phase: restore.phase.as_str().to_owned(),
            staged_bytes: restore.staged_bytes,
            total_bytes: restore.total_bytes,
            awaited: restore.awaited.iter().map(|id| id.get()).collect(),
        });
        let mut report = Self {
            bootstrap_id: status.raft.membership.founding().map(|id| id.to_string()),
            restore,
            healed: status.healed.clone(),
            is_healing: status.is_healing,
            healing_obstacle: status.healing_obstacle.clone(),
            has_faulty_digest: status.has_faulty_digest,
            disk_free: status.disk_free,
            latencies: status.latencies.clone(),
            ..Self::of_core(status.identity, &status.raft)
        };

        for member in &mut report.members {
            if let Some(progress) = &mut member.progress
                && let Some(fault) = state_in_doubt(status, NodeId::new(member.id), progress)
            {
                progress.state = ProgressState::Fault(fault);
            }
        }
        report.note_backlogs(&status.catching_up);
        report.note_lags(&status.lagging);

        // The reason why the group cannot start takes precedence, because the advice for a stall
        // would not help.
        if let Some(obstacle) = &status.start_obstacle {
            report.obstacle = Some(obstacle.clone());
            report.is_stalled = false;
        }
        report
    }

    /// Marks the members that are behind, and records a stall if every quorum includes one of them.
    pub(crate) fn note_lags(&mut self, lagging: &[MemberLag]) {
        let lag_of = |id: u64| lagging.iter().find(|lag| lag.node.get() == id);
        for member in &mut self.members {
            if let Some(progress) = &mut member.progress
                && !progress.state.awaits_entries()
                && progress.state != ProgressState::Fault(MemberFault::Corrupt)
                && lag_of(member.id).is_some()
            {
                progress.state = ProgressState::Fault(MemberFault::Behind);
            }
        }

        let voter_sets = self.voter_sets.iter().map(|voters| voters.iter().copied());
        if lagging.is_empty() || spare_voters(voter_sets, |id| lag_of(id).is_none()).is_some() {
            return;
        }

        let voters = self.members.iter().filter(|member| member.voter);
        let each = voters.filter_map(|voter| lag_of(voter.id));
        let each = each.map(|lag| format!("node {} for {} s", lag.node, lag.lasts.as_secs()));
        self.note_stall(&Vec::from_iter(each).join(", "));
    }

    /// Records that the leader cannot commit. `lags` is a human-readable list of the voters that
    /// are behind.
    pub(crate) fn note_stall(&mut self, lags: &str) {
        self.is_stalled = true;
        self.obstacle = Some(format!(
            "no write commits, because too many voters lack entries ({lags}). If they run and their disks work, check the links from node {}: \
             they are too slow for the load or for a large entry, or they lose large packets, as with a wrong MTU",
            self.id
        ));
    }

    /// On a leader: why it cannot commit, if the cause is that too many voters are behind.
    pub(crate) fn stall(&self) -> Option<&str> {
        self.obstacle.as_deref().filter(|_| self.is_stalled)
    }

    /// Marks the members that are catching up, unless they have a different problem.
    pub(crate) fn note_backlogs(&mut self, catching_up: &[NodeId]) {
        for member in &mut self.members {
            if let Some(progress) = &mut member.progress
                && matches!(
                    progress.state,
                    ProgressState::Mode(ReplicationMode::Leader | ReplicationMode::Replicate)
                )
                && catching_up.contains(&NodeId::new(member.id))
            {
                progress.state = ProgressState::Fault(MemberFault::Applying);
            }
        }
    }

    /// Fills in the fields that follow from the consensus core's status.
    pub(crate) fn of_core(identity: Identity, raft: &RaftStatus) -> Self {
        let members = raft.membership.members().iter();
        let members = members.map(|(id, member)| MemberReport {
            id: id.get(),
            // A stored membership may have any text as an address.
            address: printable::line(&member.address),
            voter: raft.membership.is_voter(*id),
            priority: member.priority.get(),
            progress: progress(raft, *id),
        });
        let goal = raft.membership.goal();

        Self {
            id: identity.node.get(),
            cluster: identity.cluster.to_string(),
            group: identity.group.get(),
            incarnation: identity.incarnation.get(),
            recovery_epoch: identity.epoch.get(),
            role: raft.leadership.role.as_str().to_owned(),
            term: raft.leadership.term.get(),
            leader: raft.leadership.leader.map(NodeId::get),
            leadership_reason: raft.leadership.reason.to_string(),
            time: raft.time.as_micros(),
            last: raft.last.index.get(),
            durable: raft.durable.get(),
            committed: raft.committed.get(),
            heard_commit: raft.heard_commit.get(),
            applied: raft.applied.get(),
            snapshot: raft.snapshot.map(|id| id.index.get()),
            purged: raft.purged.get(),
            disk_waits: millis(raft.disk_waits),
            disk_is_full: raft.disk_is_full,
            apply_lag: millis(raft.apply_lag),
            rebuilding: raft.rebuilding.as_ref().map(|former| former.reason.clone()),
            superseded_by: raft.superseded_by.map(Incarnation::get),
            obstacle: raft.obstacle.as_ref().map(ToString::to_string),
            changing_to: goal.map(ToString::to_string),
            goal_voters: goal.map(|goal| goal.voters.iter().map(|id| id.get()).collect()),
            voter_sets: voter_sets(&raft.membership),
            membership_at: raft.membership_at,
            members: members.collect(),
            ..Self::default()
        }
    }
}

impl NodeView {
    /// The node's condition of this kind, if it has one.
    pub fn condition(&self, kind: ConditionKind) -> Option<&NodeCondition> {
        self.conditions
            .iter()
            .find(|condition| condition.kind == kind)
    }
}

/// The fault in a member's state machine, if any. A fault that leaves the member able to vote is
/// omitted while the member is being probed or sent a snapshot, so that it does not hide the
/// replication problem.
fn state_in_doubt(status: &Status, id: NodeId, progress: &ProgressReport) -> Option<MemberFault> {
    Some(match () {
        () if id == status.raft.id && status.lacks_state => MemberFault::Stateless,
        () if status.corrupt.contains(&id) => MemberFault::Corrupt,
        () if progress.state.awaits_entries() => return None,
        () if status.outdated.contains(&id) => MemberFault::Outdated,
        () if status.diverged.contains(&id) => MemberFault::Diverged,
        () if status.disputed.contains(&id) => MemberFault::Disputed,
        () => return None,
    })
}

fn voter_sets(membership: &Membership) -> Vec<Vec<u64>> {
    let sets = [membership.voters(), membership.outgoing()].into_iter();
    let sets = sets.filter(|voters| !voters.is_empty());
    sets.map(|voters| voters.iter().map(|id| id.get()).collect())
        .collect()
}

fn progress(raft: &RaftStatus, id: NodeId) -> Option<ProgressReport> {
    let of_peer = |peer: &PeerStatus| ProgressReport {
        matched: peer.matched.get(),
        state: peer.state.into(),
        last_contact: millis(peer.last_contact),
        incarnation: peer.incarnation.map(Incarnation::get),
        vote_counts: peer.counts,
    };
    if raft.leadership.leader == Some(raft.id) && id == raft.id {
        return Some(ProgressReport {
            matched: raft.durable.get(),
            state: ProgressState::Mode(ReplicationMode::Leader),
            last_contact: 0,
            incarnation: Some(raft.incarnation.get()),
            vote_counts: raft.membership.is_voter(id),
        });
    }
    raft.peers.iter().find(|peer| peer.id == id).map(of_peer)
}

pub(super) fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
