//! Stores the health *verdicts* of a host's replicas (the findings of the health check for each),
//! and their totals. `health` makes the verdicts.

use std::collections::{BTreeMap, BTreeSet};

use crate::consensus::health::verdict::Fault;
use crate::host::health::{Finding, GroupHealth, HealthSums};
use crate::host::link::notice::HostCondition;
use crate::id::{GroupId, NodeId};

/// The part of a verdict that every running replica has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplicaVerdict {
    /// `false` until the end of the turn in which the replica has started.
    pub(super) is_known: bool,
    /// A bit for each [`Finding`].
    findings: u32,
    /// How many more voters may fail before the group loses its quorum. `None` unless the replica
    /// leads.
    pub(super) tolerance: Option<u8>,
    /// Whether the replica has had its leader's committed entries at any time since it started.
    pub(super) has_the_log: bool,
    /// Whether the replica answers clients.
    pub(super) can_serve: bool,
}

/// The totals over all verdicts, and the details of the groups that have a problem. A healthy group
/// needs no memory here.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    /// The number of replicas that have a verdict.
    known: usize,
    /// The number of replicas that answer clients.
    serving: usize,
    findings: BTreeMap<Finding, usize>,
    /// For each `ReplicaVerdict::tolerance`, the number of leaders that have it.
    tolerances: BTreeMap<u8, usize>,
    /// For a member and the name of a fault, the number of groups in which the member has it.
    fault_sums: BTreeMap<(NodeId, &'static str), usize>,
    faults: BTreeMap<GroupId, Vec<(NodeId, Fault)>>,
    /// The groups with the finding [`Finding::Healed`].
    pub(super) healed: BTreeSet<GroupId>,
    /// The groups with the finding [`Finding::FailedSnapshot`].
    pub(super) failed_snapshots: BTreeSet<GroupId>,
    /// For unready replicas: the members that have said that they run no replica. Each has the
    /// value of `Neighbor::changed` at that time, because the statement is valid only until the
    /// link changes.
    pub(super) absent: BTreeMap<GroupId, BTreeMap<NodeId, u64>>,
    /// The last condition of each host whose link is up.
    pub(super) peers: BTreeMap<NodeId, HostCondition>,
    /// Whether one of those has a full or stalled disk.
    pub(super) has_faulty_peer: bool,
    /// Whether this host's disk counts as stalled in the verdicts.
    pub(super) disk_is_stalled: bool,
}

impl ReplicaVerdict {
    pub(super) fn has(self, finding: Finding) -> bool {
        self.findings & (1 << finding as u32) != 0
    }

    pub(super) fn note(&mut self, finding: Finding, is_found: bool) {
        self.findings |= u32::from(is_found) << finding as u32;
    }

    fn findings(self) -> impl Iterator<Item = Finding> {
        Finding::ALL
            .iter()
            .copied()
            .filter(move |finding| self.has(*finding))
    }
}

impl Verdicts {
    /// Replaces a replica's share of the sums. A replica that stops has the default verdict.
    pub(super) fn replace(&mut self, group: GroupId, former: ReplicaVerdict, now: ReplicaVerdict) {
        self.known = self.known + usize::from(now.is_known) - usize::from(former.is_known);
        self.serving = self.serving + usize::from(now.can_serve) - usize::from(former.can_serve);
        recount(&mut self.findings, former.findings(), now.findings());
        recount(&mut self.tolerances, former.tolerance, now.tolerance);
        if !now.has(Finding::Degraded) {
            self.set_faults(group, Vec::new());
        }
        if !now.has(Finding::Unready) {
            self.absent.remove(&group);
        }
        for (finding, groups) in [
            (Finding::Healed, &mut self.healed),
            (Finding::FailedSnapshot, &mut self.failed_snapshots),
        ] {
            if now.has(finding) {
                groups.insert(group);
            } else if former.has(finding) {
                groups.remove(&group);
            }
        }
    }

    pub(super) fn set_faults(&mut self, group: GroupId, faults: Vec<(NodeId, Fault)>) {
        let former = self.faults.remove(&group).unwrap_or_default();
        recount(&mut self.fault_sums, named(&former), named(&faults));
        if !faults.is_empty() {
            self.faults.insert(group, faults);
        }
    }

    /// The faulty members of a group that this host leads.
    pub(super) fn faults(&self, group: GroupId) -> &[(NodeId, Fault)] {
        self.faults.get(&group).map_or(&[], Vec::as_slice)
    }

    /// This host's condition, for the heartbeat to a host that shares `shared_groups` groups with
    /// it.
    pub(super) fn condition(&self, shared_groups: usize, disk_is_full: bool) -> HostCondition {
        HostCondition {
            shared_groups: u32::try_from(shared_groups).unwrap_or(u32::MAX),
            is_electing: self.findings.contains_key(&Finding::Electing),
            disk_is_full,
            disk_is_stalled: self.disk_is_stalled,
        }
    }

    pub(super) fn of_group(&self, group: GroupId, judged: ReplicaVerdict) -> GroupHealth {
        GroupHealth {
            findings: judged.findings().collect(),
            tolerance: judged.tolerance.map(u64::from),
            faults: named(self.faults(group)).collect(),
        }
    }

    /// The sums for this many running replicas, without the state of the disk.
    pub(super) fn sums(&self, running: usize) -> HealthSums {
        let mut findings = self.findings.clone();
        // A replica that has started in this turn may be empty, and must not pass for one without
        // findings.
        let unknown = running.saturating_sub(self.known);
        if unknown > 0 {
            *findings.entry(Finding::Unready).or_default() += unknown;
            *findings.entry(Finding::CatchingUp).or_default() += unknown;
        }
        let expected = self.peers.iter();
        let expected = expected.map(|(peer, condition)| (*peer, condition.shared_groups as usize));
        HealthSums {
            findings,
            not_serving: running.saturating_sub(self.serving),
            tolerance: self.tolerances.keys().next().copied().map(u64::from),
            faults: self.fault_sums.clone(),
            expected: expected.collect(),
            peers_are_electing: self.peers.values().any(|peer| peer.is_electing),
            ..HealthSums::default()
        }
    }
}

fn named(faults: &[(NodeId, Fault)]) -> impl Iterator<Item = (NodeId, &'static str)> {
    faults.iter().map(|(id, fault)| (*id, fault.label()))
}

/// Counts `added` in place of `removed`, and keeps no count of zero.
fn recount<K: Ord>(
    counts: &mut BTreeMap<K, usize>,
    removed: impl IntoIterator<Item = K>,
    added: impl IntoIterator<Item = K>,
) {
    for key in added {
        *counts.entry(key).or_default() += 1;
    }
    for key in removed {
        match counts.get_mut(&key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_without_a_verdict_is_not_ready() {
        let mut verdicts = Verdicts::default();
        assert_eq!(verdicts.sums(1).findings[&Finding::CatchingUp], 1);
        let healthy = ReplicaVerdict {
            is_known: true,
            ..ReplicaVerdict::default()
        };
        verdicts.replace(GroupId::new(7), ReplicaVerdict::default(), healthy);
        assert_eq!(verdicts.sums(1).findings, BTreeMap::new());
        assert_eq!(verdicts.sums(3).findings[&Finding::Unready], 2);
    }
}
