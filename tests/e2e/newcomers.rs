//! Processes that start under the id of a member: a copy of it, and its replacement with an empty disk.

#![cfg(any(feature = "wal", feature = "redb", feature = "rocksdb"))]

use std::fs;

use raft_admin::server::NodeReport;
use raft_service::config::NodeName;

use crate::cluster::Cluster;
use crate::common::{free_address, image, kv, start, succeeds};

#[tokio::test]
async fn a_copy_of_a_running_node_is_reported_and_does_not_take_its_place() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    cluster.put("city", "Delft").await;
    cluster.stop(2).await.unwrap();
    let mut config = cluster.config(2);
    let original = config.own().raft.to_string();
    config.raft.directory = cluster.file("copy");
    for (path, bytes) in image(&cluster.data_directory(2)) {
        let name = path.strip_prefix(cluster.data_directory(2)).unwrap();
        let path = config.raft.directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    cluster.start(2).unwrap();
    cluster.put("city", "Leiden").await;

    let own = config.peers.get_mut(&NodeName(2)).unwrap();
    (own.raft, own.http) = (free_address(), free_address());
    (config.raft.listen, config.http) = (own.raft.clone(), own.http.clone());
    let _copy = start(&config);
    let log = cluster.file("node-1.log");
    let copy = config.raft.listen.to_string();
    let is_reported = |report: &NodeReport| {
        assert_eq!(report.members[1].address, original);
        let said = fs::read_to_string(&log).unwrap();
        let mut lines = said
            .lines()
            .filter(|line| line.contains("two processes claim"));
        lines.any(|line| line.contains(&original) && line.contains(&copy))
    };
    cluster.until(1, is_reported).await;
    let index = cluster.put("city", "Utrecht").await.index;
    let has_it =
        |report: &NodeReport| report.applied >= index && report.members[1].address == original;
    cluster.until(2, has_it).await;
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn an_empty_disk_joins_a_cluster_that_was_recovered() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    let index = cluster.put("city", "Delft").await.index;
    cluster.stop_all().await.unwrap();
    fs::remove_dir_all(cluster.data_directory(2)).unwrap();
    let data = cluster.data_directory(1);
    succeeds(&kv(&["recover", data.to_str().unwrap(), "--yes"]));
    cluster.start_all().unwrap();
    cluster.client = cluster.client();
    cluster.put("city", "Leiden").await;
    let address = cluster.config(2).own().raft;
    let change = format!(r#"{{"add_learners": [{{"id": 2, "address": "{address}"}}]}}"#);
    let (status, _, body) = cluster.http(1, "POST /raft/members", &[], &change);
    assert_eq!(status, 200, "{body}");
    let has_joined = |report: &NodeReport| report.recovery_epoch > 0 && report.applied > index;
    cluster.until(2, has_joined).await;
    cluster.stop_all().await.unwrap();
}
