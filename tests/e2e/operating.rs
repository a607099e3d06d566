//! The operator's pages in `docs`: their shell examples run, and their tables match the code.

mod configuration;
mod host_openapi;
mod messages;
mod openapi;
mod procedures;
mod routes;
#[cfg(all(feature = "redb", feature = "quic"))]
mod swap_backends;
mod text;

use std::fs;
use std::process::Command;

use crate::cluster::Cluster;
use crate::common::{PATIENCE, raftctl_program, succeeds};

/// Runs `raftctl` on the cluster. It must succeed.
fn raftctl(cluster: &Cluster, arguments: &[&str]) {
    let nodes = cluster.ids().map(|id| format!("{}/raft", cluster.url(id)));
    let output = Command::new(raftctl_program())
        .args(arguments)
        .env("RAFT_NODES", nodes.collect::<Vec<_>>().join(","))
        .output();
    succeeds(&output.unwrap());
}

#[tokio::test]
async fn two_commands_bring_the_same_state_back_on_new_machines() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    for number in 0..50 {
        let key = format!("key {}", number % 40);
        let value = format!("value {number}");
        cluster.put(&key, value).await;
    }
    cluster.client.delete("key 7", PATIENCE).await.unwrap();
    let before = cluster.digest().await;
    let file = cluster.file("orders.backup");
    let file = file.to_str().unwrap();
    raftctl(&cluster, &["backup", file]);
    let backup = fs::read(file).unwrap();
    assert!(String::from_utf8_lossy(&backup).contains(r#""cluster_name":""#));

    for id in 1..=3 {
        cluster.kill(id);
        fs::remove_dir_all(cluster.data_directory(id)).unwrap();
    }
    cluster.start_all().unwrap();
    cluster.client = cluster.client();
    cluster.put("another", "value").await;
    assert_ne!(cluster.digest().await, before);
    raftctl(&cluster, &["restore", file, "--yes"]);
    assert_eq!(cluster.digest().await, before);
    cluster.stop_all().await.unwrap();
}
