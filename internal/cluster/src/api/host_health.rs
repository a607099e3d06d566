//! The health verdicts in a host's reports.
//!
//! Findings and faults are strings, not enums, so that an older program can read one that it does
//! not know.

use std::collections::BTreeMap;

use raft_base::erased::IntoTree as _;
use raft_base::printable;
use raft_core::host::{Finding, GroupHealth, HostStatus};
use raft_core::id::NodeId;
use raft_core::internal::cluster::Fault;
use raft_core::node::Healed;
use serde::{Deserialize, Serialize};

use super::node::millis;

/// A host's health: totals over the verdicts of its replicas, and the problems of the host itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostVerdict {
    /// The reason why the readiness probe fails. `None` if the host is ready.
    pub unready: Option<String>,
    /// The number of further voter failures that every group led by this host can survive. `None`
    /// if the host leads no group.
    pub tolerance: Option<u64>,
    /// The number of replicas with each [`Finding`], by its name in snake case. Counts of zero are left out.
    pub findings: BTreeMap<String, usize>,
    /// The number of running replicas that cannot serve clients. A full disk alone does not count.
    pub not_serving: usize,
    /// The faults of members in the groups that the host leads.
    pub faults: Vec<FaultCount>,
    /// A lower bound on the number of replicas that other hosts expect here, but that do not exist.
    pub missing: usize,
    /// The number of running replicas that were left out when their group was recovered from quorum
    /// loss.
    pub given_up: usize,
    /// The groups of the first ten of those replicas.
    pub given_up_groups: Vec<u64>,
    /// The number of those replicas that still act as leader for other replicas that were left out.
    pub given_up_leaders: usize,
    /// The last group for which the host declined to create a replica. `None` if there is none, or
    /// if the host has created that replica since.
    pub declined_group: Option<u64>,
    /// Why the host declined to create that replica.
    pub decline_reason: Option<String>,
    /// The path from [`Host::unnamed_loss`](raft_core::host::Host::unnamed_loss), while that file
    /// exists. The host may have lost whole groups to corruption.
    pub unnamed_loss: Option<String>,
    /// How long a write has been pending without the disk completing any, in milliseconds.
    pub disk_waits: u64,
    /// A lower bound on the number of groups that the host leads and whose scheduled backup has
    /// failed or is overdue. `None` if the host has no backup schedule.
    pub without_backup: Option<usize>,
    /// An upper bound on the age of the latest backup of any group that the host leads, in seconds.
    /// The backup of an unchanged group counts as new. `None` without a schedule, and until a
    /// backup round has succeeded.
    pub backup_age: Option<u64>,
    /// The hosts' marker files that this host last saw in its backup destination. Hosts that share
    /// a destination see at least one marker in common. Empty if this host has written none.
    pub destination_marks: Vec<String>,
    /// Whether the host's program takes part in a cluster directory.
    pub keeps_directory: bool,
    /// Why the host cannot use the directory, or has no vote in it.
    pub directory_problem: Option<String>,
    /// The number of leaderless replicas whose group the directory has marked as forgotten.
    pub forgotten: usize,
    /// Whether the host has reached `groups_max`, so that the directory can place no more replicas
    /// on it.
    pub has_groups_max: bool,
    /// Why the host rejected its changed TLS files. `None` if it uses them.
    pub tls_rejection: Option<String>,
    /// The latest panic of a background task, if there was one in the last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task_panic: Option<String>,
    /// The number of replicas that the host has set aside: taken out of service, with a copy kept
    /// on disk.
    pub copies: usize,
    /// The size of those copies in bytes.
    pub copy_bytes: u64,
    /// The number of those copies that have expired, but are kept because their group is not known
    /// to work.
    pub overdue_copies: usize,
    /// Up to ten groups that have a copy, and that the host does not know to work.
    pub copy_groups: Vec<u64>,
    /// The healed members of the first three groups that the host leads and that have the finding
    /// `healed`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub healed: Vec<HealedMember>,
    /// The first group with the finding `failed_snapshot`, and its error, in human-readable form.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_failure: Option<String>,
    /// The hosts that the cluster directory has retired. Only set on the host that produces this
    /// verdict.
    #[serde(skip)]
    pub(crate) retired_hosts: Vec<u64>,
}

/// A member of one group whose diverged state was replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealedMember {
    /// The group.
    pub group: u64,
    /// The member, and the copy of its former state.
    pub healing: Healed,
}

/// The number of groups in which a given member has a given fault.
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

/// The health of one replica. Empty unless the replica is running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupVerdict {
    /// The name of each [`Finding`], in snake case.
    pub findings: Vec<String>,
    /// On a leader: the number of further voter failures that the group is sure to survive.
    pub tolerance: Option<u64>,
    /// On a leader: the members that the group cannot rely on.
    pub unreliable: Vec<u64>,
    /// The unreliable members that still vote and store entries, but serve no clients because they
    /// have diverged or need an upgrade.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub only_voting: Vec<u64>,
}

impl HostVerdict {
    /// Fills in the fields that follow from the host's status. The caller adds the rest.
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

    /// Sets `missing`. Ignores what retired hosts expect, because they may still have replicas of
    /// groups that are gone.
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

/// A lower bound on the number of replicas that this host lacks. `expected` has, for each peer, the
/// number of that peer's groups that list this host as a member.
fn missing_replicas(status: &HostStatus, expected: &BTreeMap<NodeId, usize>) -> usize {
    let shared = status.peers.iter().map(|it| (it.id, it.groups)).into_map();
    let each = expected.iter();
    let each = each.map(|(peer, groups)| groups.saturating_sub(*shared.get(peer).unwrap_or(&0)));
    // These replicas exist, but `shared` omits them, because their members are unknown.
    let not_running = status.groups.starting + status.groups.stopped;
    each.max().unwrap_or(0).saturating_sub(not_running)
}

/// The name of an enum's variant in JSON.
pub fn name(variant: impl Serialize) -> String {
    let name = serde_json::to_value(variant).unwrap_or_default();
    name.as_str().unwrap_or_default().to_owned()
}
