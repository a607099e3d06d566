//! Processes that start under the id of a member: a copy of it, and its replacement with an empty disk.

#![cfg(any(feature = "wal", feature = "redb", feature = "rocksdb"))]

use std::fs;
use std::path::Path;

use raft_admin::server::NodeReport;
use raft_examples::config::{NodeName, ServerConfig};
use raft_examples::local::{NodeProcess, free_ports};

use crate::common::{KV, PATIENCE, http, image, kv, running, texts};

#[tokio::test]
async fn a_copy_of_a_running_node_is_reported_and_does_not_take_its_place() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 2, |_| {}).await;
    let client = cluster.client();
    client.put("city", b"Delft", PATIENCE).await.unwrap();
    cluster.stop(2).await.unwrap();
    let mut config = ServerConfig::read(&cluster.config_path(2)).unwrap();
    let original = config.own().raft.to_string();
    config.raft.directory = directory.path().join("copy");
    for (path, bytes) in image(&cluster.data_directory(2)) {
        let path = config
            .raft
            .directory
            .join(path.strip_prefix(cluster.data_directory(2)).unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    cluster.start(2).unwrap();
    client.put("city", b"Leiden", PATIENCE).await.unwrap();

    let ports = free_ports(2).unwrap();
    let own = config.peers.get_mut(&NodeName(2)).unwrap();
    [own.raft, own.http] = [0, 1].map(|at| format!("127.0.0.1:{}", ports[at]).parse().unwrap());
    (config.raft.listen, config.http) = (own.raft.clone(), own.http.clone());
    let path = directory.path().join("copy.toml");
    fs::write(&path, config.to_string()).unwrap();
    let _copy =
        NodeProcess::start(Path::new(KV), &path, directory.path().join("copy.log")).unwrap();
    let log = directory.path().join("node-1.log");
    let copy = config.raft.listen.to_string();
    let is_reported = |report: &NodeReport| {
        assert_eq!(report.members[1].address, original);
        let said = fs::read_to_string(&log).unwrap();
        let mut lines = said
            .lines()
            .filter(|line| line.contains("two processes claim"));
        lines.any(|line| line.contains(&original) && line.contains(&copy))
    };
    cluster
        .wait_for(1, &client, PATIENCE, is_reported)
        .await
        .unwrap();
    let index = client
        .put("city", b"Utrecht", PATIENCE)
        .await
        .unwrap()
        .index;
    let has_it =
        |report: &NodeReport| report.applied >= index && report.members[1].address == original;
    cluster
        .wait_for(2, &client, PATIENCE, has_it)
        .await
        .unwrap();
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn an_empty_disk_joins_a_cluster_that_was_recovered() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 2, |_| {}).await;
    let index = cluster
        .client()
        .put("city", b"Delft", PATIENCE)
        .await
        .unwrap()
        .index;
    cluster.stop_all().await.unwrap();
    fs::remove_dir_all(cluster.data_directory(2)).unwrap();
    let data = cluster.data_directory(1);
    let done = kv(&["recover", data.to_str().unwrap(), "--yes"]);
    assert!(done.status.success(), "{:?}", texts(&done));
    cluster.start_all().unwrap();
    let client = cluster.client();
    client.put("city", b"Leiden", PATIENCE).await.unwrap();
    let address = ServerConfig::read(&cluster.config_path(2))
        .unwrap()
        .own()
        .raft;
    let change = format!(r#"{{"add_learners": [{{"id": 2, "address": "{address}"}}]}}"#);
    let (status, _, body) = http(
        ("POST", &format!("{}/raft/members", cluster.url(1))),
        &[],
        &change,
    );
    assert_eq!(status, 200, "{body}");
    let has_joined = |report: &NodeReport| report.recovery_epoch > 0 && report.applied > index;
    cluster
        .wait_for(2, &client, PATIENCE, has_joined)
        .await
        .unwrap();
    cluster.stop_all().await.unwrap();
}
