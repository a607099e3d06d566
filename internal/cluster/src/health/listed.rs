//! Merges the replica lists of several hosts into one entry for each group.
//!
//! That is enough to decide for most groups whether a host can be stopped, without a request for
//! each group.

use std::collections::BTreeMap;

use raft_core::host::Finding;

use super::verdict::StopEffect;
use crate::api::GroupReport;

/// A group, as the replica lists of its hosts show it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Listed {
    /// The report with the most current view of the group.
    pub report: GroupReport,
    /// The hosts that have listed it, beginning with that of the report.
    pub hosts: Vec<u64>,
    /// The hosts whose replica reports itself as ready.
    pub ready: Vec<u64>,
}

impl Listed {
    /// Merges the lists, each of which comes with its host's id. The result is keyed by group id.
    pub fn merge(lists: Vec<(u64, Vec<GroupReport>)>) -> BTreeMap<u64, Self> {
        let mut groups = BTreeMap::<u64, Self>::new();
        for (host, list) in lists {
            for report in list {
                match groups.get_mut(&report.id) {
                    Some(known) => known.add(host, report),
                    None => {
                        groups.insert(report.id, Self::new(host, report));
                    }
                }
            }
        }
        groups
    }

    /// Whether the group keeps its quorum without the host `id`. `None` if that takes the group's
    /// full verdict: a member votes but does not serve, or a membership change may be waiting for
    /// the host.
    pub fn can_stop(&self, id: u64) -> Option<bool> {
        let leader = &self.report;
        if leader.state != "leader" {
            return Some(false);
        }
        let verdict = leader
            .verdict
            .as_ref()
            .filter(|it| it.only_voting.is_empty())?;
        let ready = &self.ready;
        let voters = leader.members.iter().filter(|it| it.voter).map(|it| it.id);
        // Check both the replica's own report and the leader's: a replica knows of its new disk
        // before its leader does, and a host that has just died lists nothing.
        let is_reliable = |host| ready.contains(&host) && !verdict.unreliable.contains(&host);
        let is_changing = verdict.has(Finding::Changing);
        let is_voter = voters.clone().any(|voter| voter == id);
        if is_changing && !(is_voter && is_reliable(id)) {
            return None;
        }

        Some(StopEffect::of(id, &[voters.collect()], is_changing, is_reliable).is_safe())
    }

    /// Whether stopping the host `id` costs the group nothing, because its replica is among the
    /// `stopped` ones or those already leave no quorum. Such a group must not block the rollout of
    /// the program that fixes it.
    pub fn loses_nothing_without(&self, id: u64, stopped: &[u64]) -> bool {
        let (lost, left): (Vec<_>, Vec<_>) = self
            .report
            .members
            .iter()
            .filter(|member| member.voter)
            .partition(|voter| stopped.contains(&voter.id));

        // During a membership change, the report does not distinguish the two voter sets.
        let lacks_quorum = self.report.changing_to.is_none() && left.len() <= lost.len();
        stopped.contains(&id) || lacks_quorum
    }

    fn new(host: u64, report: GroupReport) -> Self {
        Self {
            hosts: vec![host],
            ready: Vec::from_iter(is_ready(&report).then_some(host)),
            report,
        }
    }

    fn add(&mut self, host: u64, report: GroupReport) {
        // A rival belongs to a different group with the same id. So it is listed only if no replica
        // of the recorded group is.
        if report.is_rival != self.report.is_rival {
            if self.report.is_rival {
                *self = Self::new(host, report);
            }
            return;
        }

        self.ready.extend(is_ready(&report).then_some(host));
        if report.authority() > self.report.authority() {
            self.report = report;
            self.hosts.insert(0, host);
        } else {
            self.hosts.push(host);
        }
    }
}

fn is_ready(report: &GroupReport) -> bool {
    let verdict = report.verdict.as_ref();
    report.leader.is_some() && verdict.is_some_and(|verdict| !verdict.has(Finding::Unready))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::follower;

    #[test]
    fn a_rival_does_not_count_although_it_has_the_latest_term() {
        let rival = GroupReport {
            term: 9,
            is_rival: true,
            ..GroupReport::default()
        };
        let lists = vec![
            (1, vec![rival.clone()]),
            (2, vec![GroupReport::default()]),
            (3, vec![rival]),
        ];

        assert_eq!(Listed::merge(lists)[&0].hosts, [2]);
    }

    #[test]
    fn a_running_replica_is_needed_unless_the_stopped_ones_leave_no_quorum() {
        let report = GroupReport {
            members: follower(1).members,
            ..GroupReport::default()
        };
        let mut group = Listed::new(1, report);

        assert!(group.loses_nothing_without(3, &[3]));
        assert!(!group.loses_nothing_without(1, &[3]));
        assert!(group.loses_nothing_without(1, &[2, 3]));

        group.report.changing_to = Some("voters 1".into());
        assert!(!group.loses_nothing_without(1, &[2, 3]));
    }
}
