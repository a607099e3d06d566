//! The dashboard, the alerts and their documentation name the metrics that a node really has.

#![cfg(all(feature = "certs", feature = "wal"))]

use std::collections::BTreeSet;

use raft_admin::backup::BackupConfig;
use raft_admin::certs::{make, section};
use raft_admin::http::{Credentials, HttpClient};
use raft_admin::server::{Access, AdminOptions, router};
use raft_backends::{StoreConfig, StoreKind};
use raft_core::memory::Network;
use raft_core::node::{Node, ReadMode};
use raft_test_support::cluster_test;

use crate::common::{Last, fetch, leader_of, serve, unhurried, until, voters};
use crate::group::{Group, route};

const ALERTS: &str = include_str!("../../alerts.yml");
const DASHBOARD: &str = include_str!("../../grafana/raft.json");
const PAGE: &str = include_str!("../../../docs/reference/metrics.md");

/// The metrics of a leader of three nodes, which has done everything once.
async fn metrics() -> String {
    let place = tempfile::tempdir().unwrap();
    let network = Network::new();
    let founders = voters(3);
    let mut nodes: Vec<Node> = Vec::new();
    for id in 1..=3_u64 {
        let directory = place.path().join(id.to_string());
        let stores = StoreConfig::new(StoreKind::Wal, directory).open().unwrap();
        let builder =
            Node::builder(id, stores, network.transport(id), Last::default()).config(unhurried());
        let started = builder.initial_membership(founders.clone()).start().await;
        nodes.push(started.unwrap());
    }
    let leader = leader_of(&nodes).await;
    leader.propose("a command").await.unwrap();
    leader.snapshot().await.unwrap();
    leader.read_barrier(ReadMode::Linearizable).await.unwrap();

    make("orders", &[1], place.path(), 20).unwrap();
    let credentials = Credentials::load(section(place.path(), 1)).unwrap();
    let options = AdminOptions::new(Access::Loopback).credentials(credentials);
    let mut backups = BackupConfig::default();
    backups.directory = Some(place.path().join("backups"));
    let options = options.backups(backups).cluster_name("or\"ders\\\n");
    let url = serve(router(leader.clone(), options)).await + "/metrics";
    scrape(&url).await
}

async fn scrape(url: &str) -> String {
    fetch(&HttpClient::new(), url).await.1
}

/// The names of metrics in a text.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    words.filter(|word| word.starts_with("raft_")).collect()
}

fn value(metrics: &str, name: &str) -> f64 {
    let mut lines = metrics.lines().filter(|line| line.starts_with(name));
    let line = lines
        .next()
        .unwrap_or_else(|| unreachable!("{name} is not in {metrics}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[tokio::test]
async fn every_metric_that_is_used_exists_and_measures() {
    let metrics = metrics().await;
    let samples = metrics.lines().filter(|line| !line.starts_with('#'));
    let existing: BTreeSet<&str> = samples.filter_map(|line| line.split('{').next()).collect();

    for text in [ALERTS, DASHBOARD] {
        let used = named(text);
        assert!(used.len() > 10, "{used:?}");
        // These nodes have no network, and the first backup may still be running.
        let absent = [
            "raft_peer_connections",
            "raft_backup_last_success_timestamp_seconds",
        ];
        let missing = used
            .difference(&existing)
            // The tests of a host check its metrics.
            .filter(|name| {
                !absent.contains(name)
                    && !name.starts_with("raft_host_")
                    && !name.starts_with("raft_cluster_")
            });
        assert_eq!(missing.collect::<Vec<_>>(), [&""; 0]);
    }

    let types = metrics.lines().filter_map(|it| it.strip_prefix("# TYPE "));
    for (name, kind) in types.map(|line| line.split_once(' ').unwrap()) {
        let row = format!("| `{name}` | {kind} |");
        assert!(PAGE.contains(&row), "docs/reference/metrics.md lacks {row}");
    }

    for measured in ["log_sync", "commit", "apply", "round_trip", "snapshot"] {
        let count = value(&metrics, &format!("raft_{measured}_seconds_count"));
        assert!(count >= 1.0, "{measured}: {metrics}");
    }

    let version = env!("CARGO_PKG_VERSION");
    let info = format!(r#",cluster_name="or\"ders\\\n",version="{version}"}} 1"#);
    assert!(metrics.contains(&info), "{metrics}");
    assert_eq!(value(&metrics, "raft_backup_interval_seconds"), 86_400.0);
    assert_eq!(value(&metrics, "raft_leader_changes_total"), 1.0);
    assert_eq!(value(&metrics, "raft_certificate_expires_soon"), 0.0);
    assert_eq!(value(&metrics, "raft_client_connections"), 1.0);
    assert_eq!(value(&metrics, "raft_client_streams_rejected_total"), 0.0);
    assert!(value(&metrics, "raft_store_bytes") >= 1.0);
}

#[cluster_test]
async fn the_commit_latency_includes_forwarded_proposals() {
    let group = Group::start(2, 0, &Access::Loopback).await;
    let forward = async || {
        let options = raft_core::node::ProposeOptions::new().forward();
        group.node(2).propose_with("a command", options).await
    };
    until(forward, Result::is_ok).await.unwrap();
    let metrics = scrape(&format!("{}/metrics", group.urls[0])).await;
    assert!(value(&metrics, "raft_commit_seconds_count") >= 1.0);
}

/// The leader's own report lacks this fault, as it lacks a full or stalled disk of a follower.
#[cluster_test(worker_threads = 2)]
async fn the_tolerance_counts_the_faults_that_the_status_counts() {
    let mut group = Group::start(3, 0, &Access::Loopback).await;
    let [url, cluster] = ["/metrics", "/cluster"].map(|path| route(&group.urls[0], path));
    let reaches = async |voters: u64| {
        let line = format!("raft_failure_tolerance{{node=\"1\",group=\"0\"}} {voters}\n");
        let look = async || {
            // The metrics use this survey.
            scrape(&cluster).await;
            scrape(&url).await
        };
        until(look, |metrics| metrics.contains(&line)).await;
    };
    reaches(1).await;
    group.close_api(3);
    reaches(0).await;
}

/// A fixed range holds too few samples at a long scrape interval, and the panel then stays empty.
#[test]
fn the_ranges_of_the_dashboard_follow_the_scrape_interval() {
    let rates: Vec<&str> = DASHBOARD.split("rate(").skip(1).collect();
    assert!(!rates.is_empty());
    for rate in rates {
        let (_, range) = rate.split_once('[').unwrap();
        assert!(range.starts_with("$__rate_interval]"), "{rate:.80}");
    }
}
