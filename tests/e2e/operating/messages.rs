//! The messages, error codes and metrics that the pages quote are those of the code.

use std::collections::BTreeSet;

use raft_admin::health::Health;
use raft_admin::server::{
    ConditionKind, MemberReport, NodeCondition, NodeReport, NodeView, ProgressReport,
};
use serde_json::{from_value, json};

use super::text::{code, page, quoted, rows, section};

/// The code in the first column of all tables.
fn first_column(text: &str) -> Vec<&str> {
    let cells: Vec<&str> = rows(text).flat_map(|row| quoted(row[0])).collect();
    assert!(cells.len() > 5, "{text}");
    cells
}

/// Whether `text` contains `quote`, in which `...` stands for anything.
fn has(text: &str, quote: &str) -> bool {
    let mut parts = quote.split("...");
    let rest = parts.try_fold(text, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some()
}

#[test]
fn every_quoted_message_and_error_code_exists() {
    let code = code(".");
    let strings: Vec<&str> = code.lines().filter(|line| line.contains('"')).collect();
    let (messages, api) = (
        page("reference/troubleshooting.md"),
        page("reference/admin-api.md"),
    );
    let codes = first_column(section(&api, "Errors")).into_iter();
    let mut quotes: Vec<String> = codes.map(|code| format!("\"{code}\"")).collect();
    quotes.extend(first_column(&messages).into_iter().map(str::to_owned));
    quotes.retain(|quote| !strings.iter().any(|line| has(line, quote)));
    assert_eq!(quotes, [""; 0], "not in the sources");
}

/// A test in `raft-admin` checks the types of the metrics, and the alerts.
#[test]
fn the_names_of_the_metrics_match() {
    let (page, code) = (page("reference/metrics.md"), code("raft-admin"));
    let is_name = |text: &&str| text.chars().all(|it| it == '_' || it.is_ascii_lowercase());
    let strings = code.split('"').filter(|text| text.starts_with("raft_"));
    let names: BTreeSet<&str> = strings.filter(is_name).collect();
    let documented = first_column(section(&page, "Metrics"));
    assert_eq!(BTreeSet::from_iter(documented), names);
}

/// The report of a node in a healthy group of three that node 1 leads, after a change.
fn node(id: u64, change: impl FnOnce(&mut NodeReport)) -> NodeView {
    let member = |id| MemberReport {
        id,
        voter: true,
        progress: Some(ProgressReport {
            state: "replicate".into(),
            incarnation: Some(0),
            vote_counts: true,
            ..ProgressReport::default()
        }),
        ..MemberReport::default()
    };
    let mut report = NodeReport {
        id,
        role: if id == 1 { "leader" } else { "follower" }.into(),
        voter_sets: vec![vec![1, 2, 3]],
        members: [1, 2, 3].map(member).into(),
        ..NodeReport::default()
    };
    change(&mut report);
    NodeView {
        id,
        report: Some(report),
        ..NodeView::default()
    }
}

fn progress(leader: &mut NodeReport, id: usize) -> &mut ProgressReport {
    leader.members[id - 1].progress.as_mut().unwrap()
}

/// One of each that can occur.
fn troubles() -> Vec<String> {
    let leader = || node(1, |_| {});
    let sick = node(1, |it| {
        (it.disk_waits, it.disk_is_full, it.apply_lag) = (9_000, true, 9_000);
        it.certificate = Some((0, 9_000));
        it.changing_to = Some("voters 1,2".into());
        it.rebuilding = Some("a flipped bit".into());
        progress(it, 2).vote_counts = false;
        progress(it, 3).last_contact = 9_000;
    });
    let ahead = node(1, |it| {
        (it.last, it.members[2].voter) = (500_000, false);
        progress(it, 2).state = "probe".into();
        progress(it, 3).last_contact = 9_000;
    });
    let differing = node(1, |it| {
        progress(it, 1).state = "diverged".into();
        progress(it, 2).state = "disputed".into();
        progress(it, 3).state = "corrupt".into();
    });
    let healed = node(1, |report| {
        let healing = json!({"index": 8, "node": 3, "copy": "/copy", "copied_at": 11});
        report.healed = vec![from_value(healing).unwrap()];
        report.has_faulty_digest = true;
        report.healing_obstacle = Some("the disk is full".into());
        progress(report, 1).state = "disputed".into();
    });
    let outdated = node(1, |it| progress(it, 2).state = "outdated".into());
    let applying = node(1, |it| progress(it, 2).state = "applying".into());

    let silent = NodeView {
        id: 3,
        url: Some("http://127.0.0.1:8003/raft".into()),
        ..NodeView::default()
    };
    let with_condition = |kind, text: &str| NodeView {
        conditions: vec![NodeCondition::new(kind, text.into())],
        ..leader()
    };
    let rejects_files = with_condition(ConditionKind::TlsRejected, "revoked.pem is invalid");
    let error = raft_core::StateMachineError::unloadable("missing field `paused`");
    let unloadable = with_condition(ConditionKind::SnapshotUnloadable, &error.to_string());
    let unheard = node(1, |it| progress(it, 2).last_contact = 9_000);
    let of_cluster =
        |id, bootstrap_id: &str| node(id, |report| report.bootstrap_id = Some(bootstrap_id.into()));

    let obstructed = |obstacle: &str| node(1, |report| report.obstacle = Some(obstacle.into()));

    let groups = [
        vec![unheard],
        vec![obstructed("no write commits")],
        vec![obstructed("the databases of its voters differ")],
        vec![obstructed("waits for the database of")],
        vec![of_cluster(1, "a"), of_cluster(2, "b")],
        vec![rejects_files],
        vec![unloadable],
        vec![with_condition(ConditionKind::SnapshotFailed, "no file")],
        vec![with_condition(ConditionKind::MigrationPending, "")],
        vec![with_condition(ConditionKind::MigrationFailed, "")],
        vec![sick],
        vec![ahead],
        vec![differing],
        vec![healed],
        vec![outdated],
        vec![applying],
        vec![leader(), node(2, |it| it.incarnation = 8), silent],
        vec![leader(), node(2, |it| it.superseded_by = Some(9))],
        vec![leader(), node(8, |_| {})],
        vec![node(1, |it| it.recovery_epoch = 7), node(2, |_| {})],
        vec![node(2, |it| it.leader = Some(1))],
        vec![node(2, |it| it.members.retain(|member| member.id == 2))],
        vec![node(2, |_| {})],
        vec![],
    ];
    groups.map(|nodes| Health::of(&nodes).troubles).concat()
}

#[test]
fn the_page_has_every_trouble_of_status_and_no_other() {
    let page = page("reference/troubleshooting.md");
    let quotes = first_column(section(&page, "`raftctl status`"));
    let troubles = troubles();
    for trouble in &troubles {
        assert!(quotes.iter().any(|it| has(trouble, it)), "{trouble}");
    }
    for quote in quotes {
        assert!(troubles.iter().any(|it| has(it, quote)), "{quote}");
    }
}
