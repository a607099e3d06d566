//! Every disk of a cluster of real processes is replaced in turn under load, as a StatefulSet does it.

#[cfg(all(unix, feature = "wal", feature = "tcp"))]
mod hosts;

use std::cell::Cell;
use std::fs;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use raft_admin::http::HttpClient;
use tokio::time::{interval, timeout};

use crate::cluster::Cluster;
use crate::common::{PATIENCE, unhurried};

/// Whether a node answers its readiness probe with 200.
async fn is_ready(cluster: &Cluster, id: u64) -> bool {
    let probe = Request::get(cluster.url(id) + "/raft/readyz").body(Body::empty());
    let answer = HttpClient::new().send(probe.unwrap()).await;
    answer.is_ok_and(|answer| answer.status() == 200)
}

async fn await_readiness(cluster: &Cluster, id: u64) {
    let probing = async {
        let mut probes = interval(Duration::from_millis(10));
        while !is_ready(cluster, id).await {
            probes.tick().await;
        }
    };
    let ready = timeout(5 * PATIENCE, probing).await;
    assert!(ready.is_ok(), "node {id} does not become ready");
}

#[tokio::test]
#[ignore = "takes long; scripts/long.sh runs it"]
async fn replacing_every_disk_gated_on_readiness_loses_no_write_and_causes_no_outage() {
    let mut cluster = Cluster::running(3, |config| {
        unhurried(config);
        // An empty node needs a snapshot.
        let tuning = &mut config.raft.tuning;
        (tuning.snapshot_entries, tuning.trailing_entries) = (50, 10);
    })
    .await;
    let (client, other) = (cluster.client(), cluster.client());
    let value = |number: u64| number.to_string().repeat(1_000);
    let (written, is_over) = (Cell::new(0), Cell::new(false));

    let load = async {
        while !is_over.get() {
            let (key, value) = (format!("key-{}", written.get()), value(written.get()));
            client.put(&key, value.as_bytes(), PATIENCE).await.unwrap();
            written.set(written.get() + 1);
        }
    };

    let replacements = async {
        while written.get() < 200 {
            other.put("warm", b"up", PATIENCE).await.unwrap();
        }
        for id in 1..=3 {
            await_readiness(&cluster, id).await;
        }
        for id in [1, 2, 3, 3, 2, 1] {
            cluster.kill(id);
            // This needs both other nodes, so the one that has just become ready must have its vote.
            other.put("without", b"one", PATIENCE).await.unwrap();
            fs::remove_dir_all(cluster.data_directory(id)).unwrap();
            cluster.start(id).unwrap();
            await_readiness(&cluster, id).await;
        }
        is_over.set(true);
    };

    tokio::join!(load, replacements);
    for number in 0..written.get() {
        assert_eq!(
            cluster.get(1, &format!("key-{number}")).await,
            value(number)
        );
    }
    cluster.stop_all().await.unwrap();
}
