//! The health of a cluster of hosts, from the sums of its groups' verdicts that each host keeps.

use std::fmt;

use raft_core::host::Finding;
use serde::{Deserialize, Serialize};

use super::advice::HealthState;
use super::host_advice::{as_member, counted, faults_of, troubles_of, without_leader};
use crate::api::{HostReport, HostView};

/// The response to `GET /hosts`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HostsReport {
    pub(crate) health: HostHealth,
    /// By id.
    pub(crate) hosts: Vec<HostView>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HostHealth {
    /// Unavailable if any group cannot commit, or any running replica knows no leader and is not about to be repaired.
    pub(crate) state: HealthState,
    /// How many more hosts every group can lose. `None` without groups, and if a host of an older release leads some.
    pub(crate) tolerance: Option<u64>,
    pub(crate) summary: String,
    /// Each problem, with its remedy.
    pub(crate) troubles: Vec<String>,
}

impl HostsReport {
    /// Puts views together. Of several views of one host, the first one with a report counts.
    pub(crate) fn new(mut hosts: Vec<HostView>) -> Self {
        hosts.sort_by_key(|host| (host.id, host.report.is_none()));
        hosts.dedup_by_key(|host| host.id);
        let peers = hosts
            .iter()
            .flat_map(|it| &it.report)
            .flat_map(|it| &it.peers);
        let peers: Vec<u64> = peers.map(|peer| peer.id).collect();
        // A host that was replaced and stopped is no longer of interest.
        hosts.retain(|host| host.report.is_some() || peers.contains(&host.id));
        let health = HostHealth::of(&hosts);
        Self { health, hosts }
    }

    /// The first reason why some group cannot rely on this host. `None` if all can.
    #[cfg(feature = "client")]
    pub(crate) fn fault(&self, id: u64) -> Option<String> {
        let reports = reports_of(&self.hosts);
        let Some(host) = reports.iter().find(|it| it.id == id) else {
            return Some(format!("host {id} does not answer"));
        };
        let Some(verdict) = &host.verdict else {
            return Some(format!(
                "host {id} runs an older release, and has no verdict: add --group"
            ));
        };
        let not_running = verdict
            .missing
            .max(host.groups.stopped)
            .max(host.groups.starting);
        let unready = verdict.count(Finding::Unready).max(verdict.given_up);
        match &verdict.unready {
            Some(reason) => Some(format!("host {id} is not ready: {reason}")),
            None if not_running > 0 || unready > 0 => {
                Some(format!("not all replicas of host {id} are ready"))
            }
            None => as_member(id, &reports).into_iter().next(),
        }
    }
}

impl HostHealth {
    fn of(hosts: &[HostView]) -> Self {
        let reports = reports_of(hosts);
        let silent = hosts.iter().filter(|host| host.report.is_none());
        // These may lead groups, or may have died a moment ago.
        let uncertain = silent
            .filter(|it| has_link(it.id, "up", &reports) || has_link(it.id, "lone", &reports));
        let uncertain = uncertain.count() as u64;
        let knows_all_leaders = uncertain == 0 && reports.iter().all(|it| it.verdict.is_some());
        let has_outage = reports.iter().any(|host| {
            has_outage(host, &reports) || (knows_all_leaders && has_stopped_group(host, &reports))
        });
        let mut troubles = Vec::new();
        for host in hosts {
            let id = host.id;
            match &host.report {
                Some(report) => troubles.extend(troubles_of(report, &reports)),
                None if has_link(id, "lone", &reports) => troubles.push(format!(
                    "node {id} is still a lone node: see `status --group ID`, and turn it into a host"
                )),
                None => {
                    let error = host.error.as_deref().unwrap_or_default();
                    let remedy = match has_outage {
                        true => "start it, because a group without a quorum cannot replace it".to_owned(),
                        false => format!("start it, or use `replace {id} NEW`"),
                    };
                    troubles.push(format!(
                        "host {id} does not answer ({error}): {remedy}"
                    ));
                    troubles.extend(as_member(id, &reports));
                }
            }
        }
        let (state, word) = match () {
            () if has_outage => (HealthState::Unavailable, "PARTLY UNAVAILABLE"),
            () if troubles.is_empty() => (HealthState::Healthy, "healthy"),
            () => (HealthState::Degraded, "works"),
        };
        let tolerance = match has_outage {
            true => Some(0),
            false => least_tolerance(&reports).map(|it| it.saturating_sub(uncertain)),
        };
        let can_lose = match tolerance.filter(|_| !has_outage) {
            None => String::new(),
            Some(0) => "; not every group can lose another host".to_owned(),
            Some(1) => "; every group can lose 1 more host".to_owned(),
            Some(more) => format!("; every group can lose {more} more hosts"),
        };
        let led = reports.iter().copied().map(groups_led);
        let led = counted(led.fold(0, usize::saturating_add), "group");
        let summary = format!(
            "{word}: {} of {} hosts answer, and lead {led}{can_lose}",
            reports.len(),
            hosts.len()
        );
        Self {
            state,
            tolerance,
            summary,
            troubles,
        }
    }

    #[cfg(feature = "client")]
    pub(crate) fn is_available(&self) -> bool {
        self.state != HealthState::Unavailable
    }
}

fn reports_of(hosts: &[HostView]) -> Vec<&HostReport> {
    hosts.iter().flat_map(|host| &host.report).collect()
}

/// Whether any host has a link in this state with the node `id`.
fn has_link(id: u64, state: &str, all: &[&HostReport]) -> bool {
    let mut peers = all.iter().flat_map(|it| &it.peers);
    peers.any(|peer| peer.id == id && peer.link == state)
}

fn has_outage(host: &HostReport, all: &[&HostReport]) -> bool {
    let verdict = host.verdict.as_ref();
    without_leader(host, all) > 0 || verdict.is_some_and(|it| it.count(Finding::Unavailable) > 0)
}

/// Whether the host has a stopped replica that no leader misses. Its group then has none.
fn has_stopped_group(host: &HostReport, all: &[&HostReport]) -> bool {
    let missed = faults_of(host.id, all).into_values();
    host.groups.stopped > missed.fold(0, usize::saturating_add)
}

/// A leader that a recovery has given up would count its group a second time.
fn groups_led(host: &HostReport) -> usize {
    let given_up = host.verdict.as_ref().map_or(0, |it| it.given_up_leaders);
    host.groups.leader.saturating_sub(given_up)
}

fn least_tolerance(all: &[&HostReport]) -> Option<u64> {
    let leading = all.iter().filter(|host| host.groups.leader > 0);
    leading.map(|host| host.verdict.as_ref()?.tolerance).min()?
}

impl fmt::Display for HostHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)?;
        (self.troubles.iter()).try_for_each(|trouble| write!(f, "\n  {trouble}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{FaultCount, HostVerdict, PeerReport};

    #[test]
    fn a_lone_node_is_not_taken_for_a_dead_host() {
        let peers = [(2, "lone"), (3, "down")].map(|(id, link)| PeerReport {
            id,
            link: link.into(),
            ..PeerReport::default()
        });
        let mut hosts = [1, 2, 3].map(|id| HostView {
            id,
            ..HostView::default()
        });
        hosts[0].report = Some(HostReport {
            id: 1,
            peers: peers.into(),
            ..HostReport::default()
        });
        let troubles = HostsReport::new(hosts.into()).health.troubles;
        assert!(
            troubles[0].starts_with("node 2 is still a lone node"),
            "{troubles:?}"
        );
        assert!(
            troubles[1].starts_with("host 3 does not answer"),
            "{troubles:?}"
        );
    }

    /// Only the writes of running replicas show that a disk is stalled.
    #[test]
    fn replicas_that_do_not_finish_their_start_point_to_the_disk() {
        let mut report = HostReport::default();
        report.groups.starting = 2;
        let troubles = troubles_of(&report, &[&report]);
        assert!(troubles[0].contains("check its disk"), "{troubles:?}");
    }

    /// Host 2 has a replica without a leader, and these findings. Host 1 leads a group in which host 2 has this fault.
    fn health_with(findings: &[&str], fault: &str) -> HostHealth {
        let mut leading = HostReport {
            id: 1,
            ..HostReport::default()
        };
        leading.groups.leader = 1;
        leading.verdict = Some(HostVerdict {
            faults: vec![FaultCount {
                member: 2,
                fault: fault.into(),
                groups: 1,
            }],
            ..HostVerdict::default()
        });
        let mut emptied = HostReport {
            id: 2,
            ..HostReport::default()
        };
        emptied.groups.leaderless = 1;
        emptied.verdict = Some(HostVerdict {
            findings: findings
                .iter()
                .map(|name| ((*name).to_owned(), 1))
                .collect(),
            ..HostVerdict::default()
        });
        HostHealth::of(&[leading, emptied].map(|report| HostView {
            id: report.id,
            report: Some(report),
            ..HostView::default()
        }))
    }

    #[test]
    fn an_empty_replica_is_an_outage_only_if_no_leader_waits_for_it() {
        for fault in ["silent", "probing", "no_vote"] {
            let health = health_with(&["unrepaired"], fault);
            assert_eq!(health.state, HealthState::Degraded, "{health}");
            assert!(!health.to_string().contains("recover"), "{health}");
        }
        for health in [
            health_with(&["unrepaired"], "disk_full"),
            health_with(&["unrepaired", "catching_up"], "no_vote"),
            health_with(&[], "silent"),
        ] {
            assert_eq!(health.state, HealthState::Unavailable, "{health}");
        }
    }
}
