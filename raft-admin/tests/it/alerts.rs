//! Prometheus evaluates the alert rules: each fires for its fault, and none for a healthy cluster. Needs `promtool`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

const RULES: &str = include_str!("../../alerts.yml");

/// The series of a healthy lone leader, and of two healthy hosts. There is a sample each minute, for two hours.
const HEALTHY: &str = r#"
raft_has_leader{LONE} 1x120
raft_is_available{LONE} 1x120
raft_failure_tolerance{LONE} 1x120
raft_leader_changes_total{LONE} 1x120
raft_member_fault{LONE,member="2",fault="silent"} 0x120
raft_member_fault{LONE,member="2",fault="behind"} 0x120
raft_member_lag_entries{LONE,member="2"} 5x120
raft_disk_is_full{LONE} 0x120
raft_disk_free_bytes{LONE} 9000x120
raft_log_sync_seconds_bucket{LONE,le="0.1"} 0+9x120
raft_log_sync_seconds_bucket{LONE,le="1"} 0+9x120
raft_log_sync_seconds_bucket{LONE,le="+Inf"} 0+9x120
raft_apply_lag_seconds{LONE} 0x120
raft_proposals_refused_total{LONE} 7x120
raft_is_rebuilding{LONE} 0x120
raft_member_healed_index{LONE,member="2"} 0x120
raft_certificate_expires_soon{LONE} 0x120
raft_tls_files_are_rejected{LONE} 0x120
raft_backup_interval_seconds{LONE} 600x120
raft_backup_last_success_timestamp_seconds{LONE} 0+60x120
raft_backups_failed_total{LONE} 0x120
raft_leader_changes_total{HOST} 0+9x120
raft_snapshots_failed_total{HOST} 0x120
raft_host_is_draining{HOST} 0x120
raft_host_is_ready{HOST} 1x120
raft_host_replicas{HOST,state="leader"} 500x120
raft_host_replicas{HOST,state="leaderless"} 0x120
raft_host_replicas{HOST,state="stopped"} 0x120
raft_host_replicas_missing{HOST} 0x120
raft_host_replicas_given_up{HOST} 0x120
raft_host_has_unnamed_loss{HOST} 0x120
raft_host_findings{HOST,finding="unavailable"} 0x120
raft_host_findings{HOST,finding="no_tolerance"} 0x120
raft_host_findings{HOST,finding="unrepaired"} 0x120
raft_host_findings{HOST,finding="slow_machine"} 0x120
raft_host_member_faults{HOST,member="2",fault="no_vote"} 0x120
raft_host_peer_is_up{HOST,peer="2"} 1x120
raft_host_groups_without_backup{HOST} 0x120
raft_backup_interval_seconds{HOST} 600x120
raft_backup_last_success_timestamp_seconds{HOST} 0+60x120
raft_backup_interval_seconds{OTHER} 600x120
raft_backup_last_success_timestamp_seconds{OTHER} 0+60x120
raft_host_disk_is_stalled{HOST} 0x120
raft_disk_waits_seconds{LONE} 0x120
raft_host_groups_behind{HOST} 0x120
raft_host_findings{HOST,finding="conflict"} 0x120
raft_cluster_zones_are_unclear{HOST} 0x120
raft_cluster_groups_under_replicated{HOST} 0x120
raft_cluster_groups_unreachable{HOST} 0x120
raft_cluster_groups_in_conflict{HOST} 0x120
raft_cluster_hosts_silent{HOST} 0x120
raft_cluster_directory_is_ready{HOST} 1x120
raft_cluster_groups_needing_zone{HOST,zone="a"} 0x120
raft_cluster_moves_waiting{HOST} 0x120
"#;

/// The only alert that fires if one of the healthy series has these values. `1x9` ends early.
const FAULTS: &str = r#"
RaftHasNoLeader raft_has_leader{LONE} 0x120
RaftHasNoMetrics raft_has_leader{LONE} 1x9
RaftIsUnavailable raft_is_available{LONE} 0x120
RaftCannotLoseANode raft_failure_tolerance{LONE} 0x120
RaftLeaderChangesOften raft_leader_changes_total{LONE} 0+1x120
RaftMemberIsSilent raft_member_fault{LONE,member="2",fault="silent"} 1x120
RaftMemberLags raft_member_fault{LONE,member="2",fault="behind"} 1x120
RaftStatesDiffer raft_member_fault{LONE,member="2",fault="diverged"} 1x120
RaftStatesDiffer raft_host_member_faults{HOST,member="2",fault="corrupt"} 1x120
RaftStatesDiffer raft_host_member_faults{HOST,member="2",fault="diverged"} 1x120
RaftStatesAreDisputed raft_member_fault{LONE,member="2",fault="disputed"} 1x120
RaftStatesAreDisputed raft_host_findings{HOST,finding="disputed"} 1x120
RaftMemberWasHealed raft_member_healed_index{LONE,member="2"} 17x120
RaftHostHasHealedGroups raft_host_findings{HOST,finding="healed"} 1x120
RaftMemberWaitsForUpgrade raft_member_fault{LONE,member="2",fault="outdated"} 1x120
RaftMemberWaitsForUpgrade raft_host_findings{HOST,finding="outdated"} 1x120
RaftDiskIsFull raft_disk_is_full{LONE} 1x120
RaftDiskFillsUp raft_disk_free_bytes{LONE} 9000-10x120
RaftDiskIsSlow raft_log_sync_seconds_bucket{LONE,le="0.1"} 0x120
RaftStateMachineLags raft_apply_lag_seconds{LONE} 4x120
RaftRefusesProposals raft_proposals_refused_total{LONE} 0+90x120
RaftSnapshotFails raft_snapshots_failed_total{HOST} 0+1x120
RaftIsRebuilding raft_is_rebuilding{LONE} 1x120
RaftCertificateExpires raft_certificate_expires_soon{LONE} 1x120
RaftTlsFilesAreRejected raft_tls_files_are_rejected{LONE} 1x120
RaftBackupIsOld raft_backup_last_success_timestamp_seconds{LONE} 1x120
RaftBackupFails raft_backups_failed_total{LONE} 0+1x120
RaftHostHasLeaderlessGroups raft_host_replicas{HOST,state="leaderless"} 1x120
RaftHostsHaveNoMetrics raft_host_is_draining{HOST} 0x9
RaftHostHasStoppedReplicas raft_host_replicas{HOST,state="stopped"} 1x120
RaftHostLinkIsDown raft_host_peer_is_up{HOST,peer="2"} 0x120
RaftHostHasUnavailableGroups raft_host_findings{HOST,finding="unavailable"} 1x120
RaftHostGroupsCannotLoseAHost raft_host_findings{HOST,finding="no_tolerance"} 1x120
RaftHostIsUnreliable raft_host_member_faults{HOST,member="2",fault="no_vote"} 1x120
RaftHostIsNotReady raft_host_is_ready{HOST} 0x120
RaftHostLacksReplicas raft_host_replicas_missing{HOST} 1x120
RaftHostLacksReplicas raft_host_findings{HOST,finding="unrepaired"} 1x120
RaftHostMayHaveLostGroups raft_host_has_unnamed_loss{HOST} 1x120
RaftHostHasGivenUpReplicas raft_host_replicas_given_up{HOST} 1x120
RaftHostStateMachinesLag raft_host_findings{HOST,finding="slow_machine"} 1x120
RaftHostBackupIsOld raft_host_groups_without_backup{HOST} 1x120
RaftHostBackupIsOld raft_backup_last_success_timestamp_seconds{HOST} 1x120
RaftHostHasNoBackupSchedule raft_backup_interval_seconds{HOST} 600x9
RaftDiskIsStalled raft_host_disk_is_stalled{HOST} 1x120
RaftDiskIsStalled raft_disk_waits_seconds{LONE} 60x120
RaftHostMembersLag raft_host_groups_behind{HOST} 1x120
RaftHostHasConflictingGroups raft_host_findings{HOST,finding="conflict"} 1x120
RaftClusterZonesAreUnclear raft_cluster_zones_are_unclear{HOST} 1x120
RaftClusterHasUnderReplicatedGroups raft_cluster_groups_under_replicated{HOST} 1x120
RaftClusterHasUnreachableGroups raft_cluster_groups_unreachable{HOST} 1x120
RaftClusterHasConflictingGroups raft_cluster_groups_in_conflict{HOST} 1x120
RaftClusterHasSilentHosts raft_cluster_hosts_silent{HOST} 1x120
RaftClusterDirectoryIsNotReady raft_cluster_directory_is_ready{HOST} 0x120
RaftClusterCannotLoseAZone raft_cluster_groups_needing_zone{HOST,zone="a"} 1x120
RaftClusterMovesWait raft_cluster_moves_waiting{HOST} 1x120
"#;

/// The first word and the rest of each line.
fn rows(table: &str) -> impl Iterator<Item = (&str, &str)> {
    table.lines().filter_map(|line| line.split_once(' '))
}

/// A test of `promtool` in which exactly this alert fires after the change of one series.
fn test_of(alert: Option<&str>, change: &str) -> Value {
    let series: BTreeMap<_, _> = rows(HEALTHY).chain(rows(change)).collect();
    let series = series.into_iter().map(|(name, values)| {
        let name = name
            .replace("LONE", r#"job="lone",node="1",group="0""#)
            .replace("HOST", r#"job="hosts",node="1""#)
            .replace("OTHER", r#"job="hosts",node="2""#);
        json!({ "series": name, "values": values })
    });
    let labels = alert.map(|name| format!(r#"{{alertname="{name}"}}"#));
    let firing = labels.map(|labels| json!({ "labels": labels, "value": 1 }));
    json!({
        "interval": "1m",
        "input_series": Vec::from_iter(series),
        "promql_expr_test": [{
            "expr": r#"group by (alertname) (ALERTS{alertstate="firing"})"#,
            "eval_time": "2h",
            "exp_samples": Vec::from_iter(firing),
        }],
    })
}

#[test]
fn every_alert_has_a_fault_that_tests_it() {
    let rules = RULES.lines().filter_map(|it| it.split_once("- alert: "));
    let alerts: BTreeSet<&str> = rules.map(|(_, name)| name).collect();
    assert_eq!(alerts, rows(FAULTS).map(|(name, _)| name).collect());
}

#[test]
fn every_alert_has_a_severity_and_ends_with_its_action() {
    for rule in RULES.split("- alert: ").skip(1) {
        let severities = ["severity: critical", "severity: warning"];
        assert!(
            severities.iter().any(|label| rule.contains(label)),
            "{rule}"
        );

        let (before, action) = rule.split_once(" action: >-\n").expect(rule);
        assert!(before.contains(" summary: "), "{rule}");
        assert!(action.trim_end().ends_with('.'), "{rule}");
    }
}

#[test]
fn the_actions_name_pages_and_sections_that_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let links = RULES
        .split_whitespace()
        .filter(|word| word.starts_with("docs/"));
    let links = Vec::from_iter(links.map(|link| link.trim_end_matches('.')));
    assert!(links.len() > 5, "{links:?}");

    for link in links {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page = fs::read_to_string(root.join(path)).expect(link);

        let headings = page.lines().filter(|line| line.starts_with('#'));
        let mut anchors = headings.map(|line| {
            line.trim_start_matches(['#', ' '])
                .to_lowercase()
                .replace(' ', "-")
        });
        assert!(
            anchor.is_empty() || anchors.any(|other| other == anchor),
            "{link}"
        );
    }
}

#[test]
fn promtool_fires_each_alert_for_its_fault_alone() {
    let mut tests = vec![test_of(None, "")];
    // A member that is being healed is no alarm.
    for fault in ["diverged", "disputed"] {
        let series = format!(r#"raft_member_fault{{LONE,member="2",fault="{fault}"}} 0x115 1x5"#);
        tests.push(test_of(None, &series));
    }
    tests.extend(rows(FAULTS).map(|(alert, change)| test_of(Some(alert), change)));
    // JSON is valid YAML.
    let file = json!({ "rule_files": ["alerts.yml"], "evaluation_interval": "5m", "tests": tests });
    let place = tempfile::tempdir().unwrap();
    fs::write(place.path().join("alerts.yml"), RULES).unwrap();
    fs::write(place.path().join("tests.yml"), file.to_string()).unwrap();
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules", "tests.yml"]);
    let output = promtool.current_dir(place.path()).output();
    let output = output.expect("promtool is missing: install Prometheus, or skip this test");
    assert!(output.status.success(), "{output:?}");
}
