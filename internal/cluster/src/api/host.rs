//! A host's reports about itself and its groups, and the request that creates a group on it.

use raft_base::printable;
use raft_core::host::{
    GroupCounts, GroupPage, GroupState, GroupSummary, HostCounters, HostStatus, LinkState, PeerHost,
};
use raft_core::id::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::host_health::{GroupVerdict, HostVerdict, name};
use super::members::NewMember;
use super::migrations::MigrationFailure;
use super::node::{EventReport, MemberReport, millis};

/// The state of a host. Its size does not grow with the number of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostReport {
    /// The node id of the host.
    pub id: u64,
    /// The id of its cluster, as hexadecimal digits.
    pub cluster: String,
    /// The name of the cluster, if the service has set one.
    pub cluster_name: Option<String>,
    /// The version of the host's program.
    pub version: String,
    /// The name and version of the library that applies commands, such as SQLite, if the service
    /// reports one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// The groups whose database migration has failed, by reason. At most 8 reasons.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub migration_failures: Vec<MigrationFailure>,
    /// Whether migrations have failed for several databases and succeeded for none since the host
    /// started. That points to a bug in the program, not in the data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub migrates_no_database: bool,
    /// The groups whose database has applied a migration that has since been edited in the host's
    /// program, by migration. At most 8 migrations.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edited_migrations: Vec<MigrationFailure>,
    /// The address at which its transport listens, if it has one.
    pub address: Option<String>,
    /// The number of replicas in each state.
    pub groups: GroupCounts,
    /// Its health.
    pub verdict: HostVerdict,
    /// The group id of the cluster directory. `None` unless the directory is ready.
    pub directory: Option<u64>,
    /// The group id of the cluster directory while the directory is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unready_directory: Option<u64>,
    /// Describes a second cluster with the same name, if the host is in contact with one.
    pub second_cluster: Option<String>,
    /// The hosts that share a group with this one.
    pub peers: Vec<PeerReport>,
    /// Whether the host is drained.
    pub is_draining: bool,
    /// The free space on the disk, in bytes. `None` if it is not known.
    pub disk_free: Option<u64>,
    /// Whether the free space is below `disk_reserve`.
    pub disk_is_full: bool,
    /// Whether a commit has waited for an fsync for longer than `disk_stall_timeout`.
    pub disk_is_stalled: bool,
    /// The size of the entries in memory, in bytes.
    pub cached_bytes: usize,
    /// The size of the proposals that are not applied yet, in bytes.
    pub unapplied_bytes: usize,
    /// The number of elections, creations and transfers in progress.
    pub campaigns: usize,
    /// An upper bound on the number of elections, creations and transfers that are queued.
    pub campaigns_waiting: usize,
    /// As [`NodeReport::certificate`](super::NodeReport::certificate).
    pub certificate: Option<(u64, u64)>,
    /// Counters summed over all groups since the host started.
    pub counters: HostCounters,
    /// Recent link changes and replica failures, oldest first.
    pub events: Vec<EventReport>,
}

/// A peer host, as the reporting host sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PeerReport {
    /// Its node id.
    pub id: u64,
    /// The address at which it is dialed. Empty if only the transport knows it.
    pub address: String,
    /// The state of the link: `up`, `down`, or `lone` if the peer is a lone node.
    pub link: String,
    /// The time since the link last worked in both directions, in milliseconds. `None` if it never has.
    pub last_contact: Option<u64>,
    /// The number of groups that the peer shares with the reporting host.
    pub groups: usize,
    /// The number of shared groups that the peer leads.
    pub leaders: usize,
    /// Whether the peer has announced that it is drained.
    pub is_draining: bool,
}

/// The result of asking one host for its report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostView {
    /// Its node id.
    pub id: u64,
    /// The URL of its admin API. `None` if it has announced none.
    pub url: Option<String>,
    /// Its state. `None` if it does not answer.
    pub report: Option<HostReport>,
    /// The reason why there is no report.
    pub error: Option<String>,
    /// The hosts of other clusters that answered when this host polled its known URLs. They get no
    /// view of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strangers: Vec<super::Stranger>,
}

/// A summary of one replica, as an item of a [`GroupList`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupReport {
    /// The id of the group.
    pub id: u64,
    /// The label of the group, which may be empty.
    pub label: String,
    /// The state of the replica: `starting`, `leader`, `follower`, `leaderless`, `stopped` or `deleting`.
    pub state: String,
    /// Why the replica is stopped, why it ignores a member while it has no leader, or why its last
    /// snapshot failed.
    pub problem: Option<String>,
    /// The leader, if the replica knows one.
    pub leader: Option<u64>,
    /// The term. Zero unless the replica runs.
    pub term: u64,
    /// The commit index. Zero unless the replica runs.
    pub committed: u64,
    /// The last index that its state machine has applied. Zero unless the replica runs.
    pub applied: u64,
    /// The members, without their progress. Empty unless the replica runs.
    pub members: Vec<MemberReport>,
    /// The target of the membership change in progress. `None` if there is none.
    pub changing_to: Option<String>,
    /// On a leader: the members that do not answer, or that are catching up from the on-disk log or
    /// from a snapshot.
    pub behind: Vec<u64>,
    /// Its health. `None` for a group that only the cluster directory lists.
    pub verdict: Option<GroupVerdict>,
    /// Whether the replica belongs to a different group with the same id: its bootstrap id is not
    /// the one in the cluster directory. Such a replica does not serve.
    pub is_rival: bool,
}

/// A page of a host's replicas, in the order of their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupList {
    /// The replicas.
    pub groups: Vec<GroupReport>,
    /// The value of `after` for the next page, which may be empty. `None` on the last page.
    pub next: Option<u64>,
}

/// A group to create. The host that gets the request must be one of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewGroup {
    /// An id that was never used in the cluster.
    pub id: u64,
    /// At most 256 bytes, without control characters.
    #[serde(default)]
    pub label: String,
    /// The initial voters, all of which must run.
    pub voters: Vec<NewMember>,
    /// The initial learners.
    #[serde(default)]
    pub learners: Vec<NewMember>,
}

impl HostReport {
    /// Fills in the fields that follow from the host's status. The caller adds the rest.
    #[doc(hidden)]
    pub fn of(status: &HostStatus) -> Self {
        Self {
            id: status.identity.node.get(),
            cluster: status.identity.cluster.to_string(),
            groups: status.groups,
            peers: status.peers.iter().map(PeerReport::of).collect(),
            is_draining: status.is_draining,
            disk_free: status.disk_free,
            disk_is_full: status.disk_is_full,
            disk_is_stalled: status.disk_is_stalled,
            cached_bytes: status.cached_bytes,
            unapplied_bytes: status.unapplied_bytes,
            campaigns: status.campaigns,
            campaigns_waiting: status.campaigns_waiting,
            counters: status.counters,
            ..Self::default()
        }
    }
}

impl PeerReport {
    fn of(peer: &PeerHost) -> Self {
        Self {
            id: peer.id.get(),
            address: printable::line(&peer.address),
            link: link_name(peer.link),
            last_contact: peer.last_contact.map(millis),
            groups: peer.groups,
            leaders: peer.leaders,
            is_draining: peer.is_draining,
        }
    }
}

impl GroupReport {
    /// A sort key that is greatest for the replica with the most current view of the group. The
    /// term comes before the role, because a deposed leader may not have noticed yet.
    #[doc(hidden)]
    pub fn authority(&self) -> impl Ord + use<> {
        (
            !self.is_rival,
            self.term,
            self.state == "leader",
            self.committed,
        )
    }

    #[doc(hidden)]
    pub fn of(summary: &GroupSummary) -> Self {
        let (membership, leadership) = (summary.membership.as_deref(), summary.leadership);
        let members = membership.iter().flat_map(|all| {
            all.members().iter().map(|(id, member)| MemberReport {
                id: id.get(),
                address: printable::line(&member.address),
                voter: all.is_voter(*id),
                priority: member.priority.get(),
                progress: None,
            })
        });
        Self {
            id: summary.info.id.get(),
            label: summary.info.label.to_string(),
            state: state_name(summary.state),
            problem: summary.problem.clone(),
            leader: leadership.and_then(|it| it.leader).map(NodeId::get),
            term: leadership.map_or(0, |it| it.term.get()),
            committed: summary.committed.get(),
            applied: summary.applied.get(),
            members: members.collect(),
            changing_to: membership.and_then(|it| it.goal()).map(ToString::to_string),
            verdict: Some(GroupVerdict::of(&summary.health)),
            behind: summary.behind.iter().map(|id| id.get()).collect(),
            is_rival: false,
        }
    }
}

impl GroupList {
    #[doc(hidden)]
    pub fn of(page: &GroupPage) -> Self {
        Self {
            groups: page.groups.iter().map(GroupReport::of).collect(),
            next: page.next.map(GroupId::get),
        }
    }
}

/// The name of a replica's state in reports. Reports use strings, so that an older program can read
/// a state that it does not know.
pub fn state_name(state: GroupState) -> String {
    name(state)
}

/// The name of a link's state in reports.
pub fn link_name(link: LinkState) -> String {
    name(link)
}
