//! The health verdicts in the reports of a host. They have names in place of enums, so that a program can read a
//! finding that it does not know.

use std::collections::BTreeMap;

use raft_base::erased::IntoTree as _;
use raft_base::printable;
use raft_core::host::{Finding, GroupHealth, HostStatus};
use raft_core::id::NodeId;
use raft_core::internal::cluster::Fault;
use raft_core::node::Healed;
use serde::{Deserialize, Serialize};

use super::node::millis;

/// The sums of the verdicts of a host's replicas, and the problems of the host itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostVerdict {
    /// The reason why the readiness probe fails. `None` if the host is ready.
    pub unready: Option<String>,
    /// How many more voters each group that the host leads can lose. `None` if it leads none.
    pub tolerance: Option<u64>,
    /// The number of replicas with each [`Finding`], by its name in snake case. Counts of zero are left out.
    pub findings: BTreeMap<String, usize>,
    /// The number of running replicas that answer no clients. A full disk is no reason for that.
    pub not_serving: usize,
    /// The faults of members in the groups that the host leads.
    pub faults: Vec<FaultCount>,
    /// The number of replicas that other hosts expect here and that do not exist, at least.
    pub missing: usize,
    /// The number of running replicas whose group a recovery has continued without them.
    pub given_up: usize,
    /// The groups of the first ten of those replicas.
    pub given_up_groups: Vec<u64>,
    /// The number of those replicas that lead others which were given up.
    pub given_up_leaders: usize,
    /// The last group whose replica the host has declined to create. `None` if there is none, or it has created that since.
    pub declined_group: Option<u64>,
    /// The reason why it has declined that replica.
    pub decline_reason: Option<String>,
    /// The file of [`Host::unnamed_loss`](raft_core::host::Host::unnamed_loss), while it exists.
    pub unnamed_loss: Option<String>,
    /// The time for which the disk has completed no write although one waits, in milliseconds.
    pub disk_waits: u64,
    /// The number of groups that the host leads and whose scheduled backup has failed or is overdue, at least. `None` if the
    /// host has no schedule.
    pub without_backup: Option<usize>,
    /// The greatest possible age of the newest backup of a group that the host leads, in seconds. The backup of an unchanged
    /// group counts as new. `None` without a schedule, and until a round has succeeded.
    pub backup_age: Option<u64>,
    /// The marks of hosts that this one has last seen in its backup destination. Hosts that share a destination have one in common.
    /// Empty if it has written none.
    pub destination_marks: Vec<String>,
    /// Whether the host's program takes part in a cluster directory.
    pub keeps_directory: bool,
    /// The reason why the host cannot use that directory, or lacks its vote there.
    pub directory_problem: Option<String>,
    /// The number of replicas without a leader whose group that directory has forgotten.
    pub forgotten: usize,
    /// Whether that directory can place no further replica on the host, because of `groups_max`.
    pub has_groups_max: bool,
    /// The reason why the host rejects its changed TLS files. `None` if it uses them.
    pub tls_rejection: Option<String>,
    /// The latest panic of a background task, if there was one in the last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_panic: Option<String>,
    /// The number of replicas that the host has set aside.
    pub copies: usize,
    /// The size of those copies in bytes.
    pub copy_bytes: u64,
    /// The number of those that have expired, and stay because their group is not known to work.
    pub overdue_copies: usize,
    /// Up to ten groups that have a copy, and that the host does not know to work.
    pub copy_groups: Vec<u64>,
    /// The healings in the first three groups that the host leads, and that have the finding `healed`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub healed: Vec<HealedMember>,
    /// The first group with the finding `failed_snapshot`, and its error, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_failure: Option<String>,
    /// The hosts that the cluster directory has retired. Only the host that makes this verdict knows them.
    #[serde(skip)]
    pub(crate) retired_hosts: Vec<u64>,
}

/// A healing in one group of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealedMember {
    /// The group.
    pub group: u64,
    /// The member and its copy.
    pub healing: Healed,
}

/// The number of groups in which one member has one fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct FaultCount {
    /// The node id of the member.
    pub member: u64,
    /// The name of the fault, as in the metrics: for example `silent` or `no_vote`.
    pub fault: String,
    /// The number of groups.
    pub groups: usize,
}

/// The verdict of one replica. It is empty unless the replica runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupVerdict {
    /// The name of each [`Finding`], in snake case.
    pub findings: Vec<String>,
    /// On a leader: how many more voters may fail, whichever they are.
    pub tolerance: Option<u64>,
    /// On a leader: the members that the group cannot rely on.
    pub unreliable: Vec<u64>,
    /// Those of them that only answer no clients, because they have diverged or wait for an upgrade.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub only_voting: Vec<u64>,
}

impl HostVerdict {
    /// The part of the verdict that the host itself knows.
    #[doc(hidden)]
    pub fn of(status: &HostStatus) -> Self {
        let sums = &status.health;
        let findings = sums.findings.iter();
        let faults = sums
            .faults
            .iter()
            .map(|((member, fault), groups)| FaultCount {
                member: member.get(),
                fault: (*fault).to_owned(),
                groups: *groups,
            });
        let healed = sums.healed.iter().map(|(group, healing)| HealedMember {
            group: group.get(),
            healing: healing.clone(),
        });

        Self {
            healed: healed.collect(),
            snapshot_failure: sums
                .snapshot_failure
                .as_ref()
                .map(|(group, error)| format!("group {group}: {}", printable::line(error))),
            tolerance: sums.tolerance,
            findings: findings.map(|(it, count)| (name(it), *count)).into_map(),
            not_serving: sums.not_serving,
            faults: faults.collect(),
            missing: missing_replicas(status, &sums.expected),
            declined_group: sums.declined.as_ref().map(|(group, _)| group.get()),
            decline_reason: sums
                .declined
                .as_ref()
                .map(|(_, reason)| printable::line(reason)),
            copies: sums.copies.count,
            copy_bytes: sums.copies.bytes,
            overdue_copies: sums.copies.overdue,
            copy_groups: sums.copies.groups.iter().map(|it| it.get()).collect(),
            disk_waits: millis(sums.disk_waits),
            ..Self::default()
        }
    }

    /// Sets `missing`. A retired host may keep a replica of a group that is gone, so its expectation does not count.
    pub(crate) fn count_missing(
        &mut self,
        status: &HostStatus,
        mut expected: BTreeMap<NodeId, usize>,
    ) {
        expected.retain(|peer, _| !self.retired_hosts.contains(&peer.get()));
        self.missing = missing_replicas(status, &expected);
    }

    #[doc(hidden)]
    pub fn count(&self, finding: Finding) -> usize {
        self.findings.get(&name(finding)).copied().unwrap_or(0)
    }
}

impl GroupVerdict {
    pub(crate) fn of(health: &GroupHealth) -> Self {
        let sparing = [Fault::Diverged, Fault::Outdated].map(Fault::label);
        let only_voting = health.faults.iter().filter(|(_, it)| sparing.contains(it));

        Self {
            findings: health.findings.iter().map(name).collect(),
            tolerance: health.tolerance,
            unreliable: health.faults.iter().map(|(id, _)| id.get()).collect(),
            only_voting: only_voting.map(|(id, _)| id.get()).collect(),
        }
    }

    #[doc(hidden)]
    pub fn has(&self, finding: Finding) -> bool {
        self.findings.contains(&name(finding))
    }
}

/// The least number of replicas that a host lacks, if each peer has it as a member of the `expected` number of groups.
fn missing_replicas(status: &HostStatus, expected: &BTreeMap<NodeId, usize>) -> usize {
    let shared = status.peers.iter().map(|it| (it.id, it.groups)).into_map();
    let each = expected.iter();
    let each = each.map(|(peer, groups)| groups.saturating_sub(*shared.get(peer).unwrap_or(&0)));
    // These exist, but their members are not known.
    let not_running = status.groups.starting + status.groups.stopped;
    each.max().unwrap_or(0).saturating_sub(not_running)
}

/// The name of an enum's variant in JSON.
pub fn name(variant: impl Serialize) -> String {
    let name = serde_json::to_value(variant).unwrap_or_default();
    name.as_str().unwrap_or_default().to_owned()
}
