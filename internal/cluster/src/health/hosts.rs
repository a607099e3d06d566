//! Assesses the health of a cluster of hosts.
//!
//! Asking thousands of groups would be too slow. So each host keeps totals of its replicas'
//! verdicts, and this module combines those totals with the directory's report.

use std::fmt;

use raft_base::erased::sort_by_key;
use raft_core::host::Finding;
use serde::{Deserialize, Serialize};

use super::conflicts::second_cluster;
use super::connectivity::{broken_links, down_zones, has_link, silences};
use super::destinations;
use super::group::HealthState;
use super::healings::{self, HEALED};
use super::host_advice::{
    as_member, counted, faults_of, last_copies, of_machine, some, troubles_of, without_leader,
};
use super::migrations;
use super::placement::{Placement, expected_hosts};
use super::restores;
use super::strangers;
use super::verdict::Fault;
use super::zones::has_unclear_zones;
use crate::api::directory::{DirectoryReport, DirectoryState, HostState};
use crate::api::{HostReport, HostView};

/// The response to `GET /hosts`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostsReport {
    /// The verdict on the whole cluster.
    pub health: HostHealth,
    /// The view of each host, in the order of their ids.
    pub hosts: Vec<HostView>,
    /// `None` if the host keeps no directory.
    pub directory: Option<DirectoryReport>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostHealth {
    /// Unavailable if any group cannot commit or is in conflict, or if any running replica has no
    /// leader and is not about to be repaired.
    pub state: HealthState,
    /// How many more hosts every group can lose. `None` without groups.
    pub tolerance: Option<u64>,
    /// Whether every group keeps its quorum without any one zone. `None` without zones or without groups.
    can_lose_zone: Option<bool>,
    /// The zones without which some group is not known to keep its quorum.
    #[serde(default)]
    needed_zones: Vec<String>,
    /// The zones in which no host answers.
    #[serde(default)]
    down_zones: Vec<String>,
    /// A lower bound on the number of groups that cannot commit or have a leaderless replica.
    #[serde(default)]
    unavailable_groups: usize,
    /// A lower bound on the number of groups that commit, but have a missing or unreliable member.
    #[serde(default)]
    under_replicated_groups: usize,
    /// Whether a leader reports that a member's diverged state was replaced. That does not affect
    /// `state`.
    #[serde(default)]
    was_healed: bool,
    pub summary: String,
    /// Each problem, with its remedy. Causes come before their effects. A line that begins with `warning:` does not affect
    /// the state.
    pub troubles: Vec<String>,
}

impl HostsReport {
    /// Merges the views. Among several views of one host, it takes the first with a report. Among
    /// several reports of the directory, it takes that of the best connected host.
    pub fn new(
        mut hosts: Vec<HostView>,
        directories: impl IntoIterator<Item = DirectoryReport>,
    ) -> Self {
        let directory = directories.into_iter().min_by_key(|it| {
            let silent = it.hosts.iter().filter(|host| host.is_silent).count();
            (
                it.hosts.is_empty(),
                it.state != DirectoryState::Ready,
                silent,
            )
        });

        // Look for a second cluster before removing duplicates, because the hosts of two clusters
        // may have the same ids.
        let split = second_cluster(&hosts);
        let warnings = strangers::warnings("host", hosts.iter().flat_map(|host| &host.strangers));

        sort_by_key(&mut hosts, |host| (host.id, host.report.is_none()));
        hosts.dedup_by_key(|host| host.id);

        let peers = hosts
            .iter()
            .flat_map(|it| &it.report)
            .flat_map(|it| &it.peers);
        let mut expected: Vec<u64> = peers.map(|peer| peer.id).collect();
        expected.extend(
            directory
                .iter()
                .flat_map(expected_hosts)
                .map(|host| host.id),
        );
        // A host that was replaced or retired, and then stopped, is no longer of interest.
        hosts.retain(|host| host.report.is_some() || expected.contains(&host.id));

        let mut health = HostHealth::of(
            &hosts,
            directory.as_ref().unwrap_or(&DirectoryReport::default()),
        );
        health.troubles.extend(warnings);
        if let Some(trouble) = split {
            // Any other advice would judge the hosts of one cluster by the records of the other.
            health.troubles = vec![trouble];
            health.down_zones.clear();
            health.state = HealthState::Unavailable;
            health.tolerance = Some(0);
            health.summary = "PARTLY UNAVAILABLE: the hosts do not form one cluster".to_owned();
        }

        Self {
            health,
            hosts,
            directory,
        }
    }

    /// The first reason why a replica on this host is not ready or has not caught up. A full disk
    /// does not count.
    pub fn fault(&self, id: u64) -> Option<String> {
        let reports = reports_of(&self.hosts);
        let Some(host) = reports.iter().find(|it| it.id == id) else {
            return Some(format!("host {id} does not answer"));
        };
        if let Some(fault) = migrations::fault_of_host(host) {
            return Some(fault);
        }

        let verdict = &host.verdict;
        let not_running = verdict
            .missing
            .max(host.groups.stopped)
            .max(host.groups.starting);
        let unready = verdict.not_serving.max(verdict.given_up);
        match &verdict.unready {
            Some(reason) => Some(format!("host {id} is not ready: {reason}")),
            None if not_running > 0 || unready > 0 => {
                Some(format!("not all replicas of host {id} are ready"))
            }
            None => as_member(id, &reports, |fault| fault != Fault::DiskFull.label())
                .into_iter()
                .next(),
        }
    }

    /// Why a rolling upgrade must not proceed to this host: another host has failed to migrate
    /// every database that it has tried. A host finds that out only when it gets requests, which
    /// may be after the rollout has waited for it.
    pub fn failed_rollout(&self, id: u64) -> Option<String> {
        let reports = reports_of(&self.hosts);
        if reports
            .iter()
            .any(|it| it.id == id && it.migrates_no_database)
        {
            return None;
        }
        reports.into_iter().find_map(migrations::fault_of_host)
    }
}

impl HostHealth {
    fn of(hosts: &[HostView], directory: &DirectoryReport) -> Self {
        let hosts = &without_retired(hosts, directory);
        let reports = reports_of(hosts);
        let led = reports
            .iter()
            .copied()
            .map(groups_led)
            .fold(0, usize::saturating_add);
        let placement = Placement {
            directory,
            reports: &reports,
            led,
        };

        let silent = hosts.iter().filter(|host| host.report.is_none());
        // A host whose admin API is silent but whose link is up may still lead groups, or may have
        // just died.
        let uncertain = silent
            .filter(|it| has_link(it.id, "up", &reports) || has_link(it.id, "lone", &reports));
        let uncertain = uncertain.count() as u64;
        let knows_all_leaders = uncertain == 0;

        let has_outage = placement.unreachable() > 0
            || reports.iter().any(|host| {
                has_outage(host, &reports)
                    || (knows_all_leaders && has_stopped_group(host, &reports))
            });
        // Two groups have the same id or name, so clients may read and write two different states.
        let has_conflict =
            directory.conflicts.count > 0 || reports.iter().copied().any(leads_conflict);
        let reserved = restores::reserved_groups(directory);
        let is_unavailable =
            has_outage || has_conflict || reserved > 0 || placement.serves_nothing();

        let cannot_commit = sum_of(Finding::Unavailable, &reports);
        let all_are_down = has_outage && knows_all_leaders && led <= cannot_commit;

        let mut troubles = troubles(hosts, &placement, has_outage);
        let was_healed = sum_of(Finding::Healed, &reports) > 0;
        let (state, word) = match () {
            () if all_are_down || (placement.serves_nothing() && !has_outage) => {
                (HealthState::Unavailable, "UNAVAILABLE")
            }
            () if is_unavailable => (HealthState::Unavailable, "PARTLY UNAVAILABLE"),
            () if troubles.is_empty() && was_healed => (HealthState::Healthy, HEALED),
            () if troubles.is_empty() => (HealthState::Healthy, "healthy"),
            () => (HealthState::Degraded, "works"),
        };
        troubles.extend(warnings(&reports));

        let tolerance = match is_unavailable {
            true => Some(0),
            false => least_tolerance(&reports).map(|it| it.saturating_sub(uncertain)),
        };
        let can_lose = match tolerance.filter(|_| !is_unavailable) {
            None => String::new(),
            Some(0) => "; not every group can lose another host".to_owned(),
            Some(1) => "; every group can lose 1 more host".to_owned(),
            Some(more) => format!("; every group can lose {more} more hosts"),
        };

        let needed_zones = placement.needed_zones(tolerance.unwrap_or(0));
        let can_lose_zone = tolerance
            .filter(|_| !directory.zones.is_empty())
            .map(|hosts| hosts > 0 && needed_zones.is_empty());
        let of_zones = match can_lose_zone.filter(|_| tolerance > Some(0)) {
            None => String::new(),
            Some(true) => ", or any zone".to_owned(),
            Some(false) if has_unclear_zones(&directory.hosts) => {
                ", but the zones are unclear".to_owned()
            }
            Some(false) => {
                let names = Vec::from_iter(needed_zones.iter().map(|name| format!("{name:?}")));
                format!(", but not zone {}", names.join(" or "))
            }
        };

        let remarks = remarks(&placement);
        let summary = format!(
            "{word}: {} of {} hosts answer, and lead {}{can_lose}{of_zones}{remarks}",
            reports.len(),
            hosts.len(),
            counted(led, "group")
        );

        let leaderless = reports
            .iter()
            .map(|host| without_leader(host, &reports))
            .max();
        let degraded = sum_of(Finding::Degraded, &reports).saturating_sub(cannot_commit);
        Self {
            state,
            tolerance,
            can_lose_zone,
            needed_zones,
            down_zones: down_zones(hosts, &placement)
                .iter()
                .map(|zone| zone.name.clone())
                .collect(),
            unavailable_groups: placement
                .unreachable()
                .max(reserved)
                .max(cannot_commit.saturating_add(leaderless.unwrap_or(0))),
            under_replicated_groups: degraded.max(directory.under_replicated.count),
            was_healed,
            summary,
            troubles,
        }
    }

    pub fn is_available(&self) -> bool {
        self.state != HealthState::Unavailable
    }
}

/// A retired host serves no client, so it counts only while it still leads a group.
fn without_retired(hosts: &[HostView], directory: &DirectoryReport) -> Vec<HostView> {
    let is_retired = |id| {
        directory
            .hosts
            .iter()
            .any(|it| it.id == id && it.state == HostState::Retired)
    };
    let leads = |host: &HostView| host.report.as_ref().is_some_and(|it| it.groups.leader > 0);

    hosts
        .iter()
        .filter(|host| !is_retired(host.id) || leads(host))
        .cloned()
        .collect()
}

/// All problems, the causes before their effects.
fn troubles(hosts: &[HostView], placement: &Placement<'_>, has_outage: bool) -> Vec<String> {
    let reports = placement.reports;

    let mut troubles = placement.urgent_troubles();
    troubles.extend(restores::troubles(placement.directory));
    troubles.extend(silences(hosts, placement, has_outage));
    troubles.extend(broken_links(reports));
    troubles.extend(reports.iter().copied().flat_map(of_machine));

    if has_outage {
        troubles.extend(reports.iter().copied().filter_map(last_copies));
    }
    troubles.extend(placement.outage());
    let unreachable = placement.unreachable();
    for host in reports {
        troubles.extend(troubles_of(host, reports, unreachable));
    }
    troubles.extend(placement.troubles());

    if troubles.is_empty() {
        troubles = placement.symptoms();
    }
    troubles.extend(migrations::troubles(reports));
    troubles
}

/// The problems that do not affect the state.
fn warnings(reports: &[&HostReport]) -> Vec<String> {
    let mut warnings =
        healings::of_hosts(reports, |finding| some(sum_of(finding, reports), "group"));
    warnings.extend(migrations::warnings(reports));
    warnings.extend(destinations::warning(reports));
    warnings
}

/// The end of the summary line, with the facts that need no action.
fn remarks(placement: &Placement<'_>) -> String {
    let mut verdicts = placement.reports.iter().map(|host| &host.verdict);

    let mut remarks = String::new();
    if verdicts.any(|it| !it.copy_groups.is_empty()) {
        remarks += "; replicas are set aside, see `copies`";
    }
    if placement.awaits_upgrade() && placement.directory.problem.is_some() {
        remarks += "; no group is created by name until all hosts are upgraded";
    }
    remarks
}

fn sum_of(finding: Finding, all: &[&HostReport]) -> usize {
    all.iter()
        .map(|host| host.verdict.count(finding))
        .fold(0, usize::saturating_add)
}

fn reports_of(hosts: &[HostView]) -> Vec<&HostReport> {
    hosts.iter().flat_map(|host| &host.report).collect()
}

fn has_outage(host: &HostReport, all: &[&HostReport]) -> bool {
    without_leader(host, all) > 0 || host.verdict.count(Finding::Unavailable) > 0
}

/// Whether a group that this host leads shares its id with a different group on one of its members.
/// A follower's report of such a conflict may be outdated. A leader's report can be told apart,
/// because the leader ignores that member, and so also finds the group degraded.
fn leads_conflict(host: &HostReport) -> bool {
    host.verdict.count(Finding::Conflict) > 0 && host.verdict.count(Finding::Degraded) > 0
}

/// Whether the host has a stopped replica that no leader reports as faulty, which means that its
/// group has no leader.
fn has_stopped_group(host: &HostReport, all: &[&HostReport]) -> bool {
    let missed = faults_of(host.id, all).into_values();
    host.groups.stopped > missed.fold(0, usize::saturating_add)
}

/// The number of groups that the host leads. Omits leaders that a recovery has left out, which
/// would count their group twice.
fn groups_led(host: &HostReport) -> usize {
    let given_up = host.verdict.given_up_leaders;
    host.groups.leader.saturating_sub(given_up)
}

fn least_tolerance(all: &[&HostReport]) -> Option<u64> {
    let leading = all.iter().filter(|host| host.groups.leader > 0);
    leading.map(|host| host.verdict.tolerance).min()?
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
    use crate::api::directory::{HostRecord, WaitReport, ZoneReport};
    use crate::api::{FaultCount, HostVerdict, PeerReport};

    /// Six hosts in the zones `a`, `b` and `c`. Each leads one group, which can lose one host.
    fn in_zones() -> (Vec<HostView>, DirectoryReport) {
        let mut directory = DirectoryReport {
            state: DirectoryState::Ready,
            groups: 6,
            ..DirectoryReport::default()
        };
        for (name, hosts) in [("a", [1, 2]), ("b", [3, 4]), ("c", [5, 6])] {
            directory
                .hosts
                .extend(hosts.map(|id| HostRecord::active(id, name, 100)));
            directory.zones.push(ZoneReport {
                name: name.into(),
                hosts: hosts.into(),
                ..ZoneReport::default()
            });
        }

        let hosts = (1..=6).map(|id| {
            let mut report = HostReport {
                id,
                ..HostReport::default()
            };
            report.groups.leader = 1;
            report.verdict.tolerance = Some(1);
            HostView {
                id,
                report: Some(report),
                ..HostView::default()
            }
        });

        (hosts.collect(), directory)
    }

    #[test]
    fn a_fault_that_only_a_leader_knows_makes_the_other_zones_indispensable() {
        let (mut hosts, directory) = in_zones();
        let health = HostHealth::of(&hosts, &directory);
        assert!(
            health.summary.ends_with("1 more host, or any zone"),
            "{health}"
        );
        let verdict = verdict_of(&mut hosts[0]);
        verdict.faults.push(FaultCount {
            member: 3,
            fault: "disk_full".into(),
            groups: 1,
        });
        let health = HostHealth::of(&hosts, &directory);
        assert!(
            health.summary.ends_with(r#"but not zone "a" or "c""#),
            "{health}"
        );
    }

    #[test]
    fn a_host_that_is_cut_off_from_working_groups_reports_its_link_and_no_outage() {
        let (hosts, connected) = in_zones();
        let mut cut_off = connected.clone();
        cut_off.hosts[5].is_silent = true;
        cut_off.unreachable.add(6);
        let health = HostHealth::of(&hosts, &cut_off);
        assert_eq!(health.state, HealthState::Degraded, "{health}");
        assert!(
            health.troubles[0].starts_with("host 6 answers, but"),
            "{health}"
        );
        let all = [DirectoryReport::default(), cut_off, connected.clone()];
        assert_eq!(HostsReport::new(hosts, all).directory, Some(connected));
    }

    #[test]
    fn the_lack_of_a_directory_is_healthy_during_an_upgrade_and_the_loss_of_its_quorum_is_not_an_outage()
     {
        let (hosts, mut directory) = in_zones();
        directory.problem = Some("a reason".into());
        for (state, health) in [
            (DirectoryState::Absent, HealthState::Healthy),
            (DirectoryState::NoQuorum, HealthState::Degraded),
        ] {
            directory.state = state;
            assert_eq!(HostHealth::of(&hosts, &directory).state, health);
        }
    }

    #[test]
    fn a_zone_that_is_down_is_one_problem() {
        let (mut hosts, directory) = in_zones();
        hosts[0].report = None;
        hosts[1].report = None;
        verdict_of(&mut hosts[2]).faults.push(FaultCount {
            member: 1,
            fault: "silent".into(),
            groups: 1,
        });

        let HostHealth {
            troubles,
            down_zones,
            ..
        } = HostHealth::of(&hosts, &directory);
        assert_eq!(down_zones, ["a"]);
        assert_eq!(troubles.len(), 1, "{troubles:?}");
        assert!(troubles[0].starts_with("zone a is down: hosts 1, 2 do not answer"));
    }

    #[test]
    fn no_zone_is_promised_while_that_of_a_host_is_unclear() {
        for (zone, trouble) in [
            ("", "no zone is set on host 2"),
            ("A ", "several spellings"),
        ] {
            let (hosts, mut directory) = in_zones();
            directory.hosts[1].zone = zone.into();

            let health = HostHealth::of(&hosts, &directory);
            assert_eq!(health.can_lose_zone, Some(false));
            assert!(health.troubles[0].contains(trouble), "{health}");
        }
    }

    #[test]
    fn a_host_without_the_directory_is_a_problem_until_it_is_retired() {
        let (mut hosts, mut directory) = in_zones();
        directory.groups = 5;
        hosts[5].report.as_mut().unwrap().groups.leader = 0;
        verdict_of(&mut hosts[5]).directory_problem = Some("a reason".into());
        let health = HostHealth::of(&hosts, &directory);
        assert!(health.troubles[0].ends_with("a reason"), "{health}");

        directory.hosts[5].state = HostState::Retired;
        let health = HostHealth::of(&hosts, &directory);
        assert!(health.summary.starts_with("healthy: 5 of 5"), "{health}");
    }

    #[test]
    fn a_recorded_group_that_no_host_leads_is_a_problem() {
        let (hosts, mut directory) = in_zones();
        directory.groups += 1;
        let health = HostHealth::of(&hosts, &directory);
        assert!(health.troubles[0].starts_with("no host leads 1 group"));
    }

    #[test]
    fn an_outage_is_partial_only_while_some_group_commits() {
        let (mut hosts, directory) = in_zones();
        for (down, word) in [(5, "PARTLY UNAVAILABLE"), (6, "UNAVAILABLE")] {
            for host in &mut hosts[..down] {
                verdict_of(host).findings.insert("unavailable".into(), 1);
            }
            let health = HostHealth::of(&hosts, &directory);
            assert!(health.summary.starts_with(word), "{health}");
        }
    }

    fn verdict_of(host: &mut HostView) -> &mut HostVerdict {
        &mut host.report.as_mut().unwrap().verdict
    }

    #[test]
    fn a_conflict_fails_the_status_unless_only_a_follower_reports_it() {
        let (mut hosts, directory) = in_zones();
        for (finding, state) in [
            ("conflict", HealthState::Degraded),
            ("degraded", HealthState::Unavailable),
        ] {
            let verdict = verdict_of(&mut hosts[0]);
            verdict.findings.insert(finding.into(), 1);
            assert_eq!(HostHealth::of(&hosts, &directory).state, state);
        }
    }

    #[test]
    fn each_move_is_reported_as_waiting_or_as_under_way() {
        let (hosts, mut directory) = in_zones();
        directory.moves = 3;
        directory.waits.push(WaitReport {
            reason: "no space".into(),
            groups: 2,
            example: 7,
        });
        let troubles = HostHealth::of(&hosts, &directory).troubles;
        assert_eq!(troubles[0], "a move waits in 2 groups, such as 7: no space");
        assert!(troubles[1].contains("moved in 1 group:"), "{troubles:?}");
        directory.state = DirectoryState::NoQuorum;
        let troubles = HostHealth::of(&hosts, &directory).troubles;
        assert_eq!(
            troubles[1],
            "a move waits in 1 group: the directory is not ready"
        );
    }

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
        let troubles = HostsReport::new(hosts.into(), None).health.troubles;
        assert!(
            troubles[0].starts_with("node 2 is still a lone node"),
            "{troubles:?}"
        );
        assert!(
            troubles[1].starts_with("host 3 does not answer"),
            "{troubles:?}"
        );
    }

    #[test]
    fn replicas_that_do_not_finish_their_start_point_to_the_disk() {
        let mut report = HostReport::default();
        report.groups.starting = 2;
        let troubles = troubles_of(&report, &[&report], 0);
        assert!(troubles[0].contains("check its disk"), "{troubles:?}");
    }

    /// Host 2 has a replica without a leader, and these findings. Host 1 leads a group in which host 2 has this fault.
    fn health_with(findings: &[&str], fault: &str) -> HostHealth {
        let mut leading = HostReport {
            id: 1,
            ..HostReport::default()
        };
        leading.groups.leader = 1;
        leading.verdict = HostVerdict {
            faults: vec![FaultCount {
                member: 2,
                fault: fault.into(),
                groups: 1,
            }],
            ..HostVerdict::default()
        };

        let mut emptied = HostReport {
            id: 2,
            ..HostReport::default()
        };
        emptied.groups.leaderless = 1;
        emptied.verdict = HostVerdict {
            findings: findings
                .iter()
                .map(|name| ((*name).to_owned(), 1))
                .collect(),
            ..HostVerdict::default()
        };

        let hosts = [leading, emptied].map(|report| HostView {
            id: report.id,
            report: Some(report),
            ..HostView::default()
        });
        HostsReport::new(hosts.into(), None).health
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
