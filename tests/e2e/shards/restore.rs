//! `raftctl restore` on hosts whose groups are idle.

use std::path::Path;

use serde_json::{Value, json};

use super::processes::{HostProcesses, SHARDS};
use crate::common::Killed;

const STATUS: &str = "/raft/groups/0/status";
const RESTORE: &str = "restore backup --group 0 --yes";

#[tokio::test]
async fn a_restore_needs_no_traffic_and_an_interrupted_one_erases_no_later_write() {
    let hosts = HostProcesses::running(3, Path::new(SHARDS)).await;
    let post = async |path: &str, body: Value| {
        hosts
            .repeat(async || hosts.send(1, path, Some(&body)).await)
            .await
    };
    let get = json!({ "get": { "key": 1 } });
    post("/raft/groups", hosts.new_group(0, &[1, 2, 3])).await;
    let activate = json!({ "range": 0, "command": { "Activate": { "last": 9 } } });
    post("/request", json!({ "propose": activate })).await;
    let is_healthy = |report: &Value| report["health"]["state"] == "healthy";
    hosts.until(2, "/raft/groups/0/cluster", is_healthy).await;
    hosts.raftctl("backup backup --group 0").await;

    for id in [1, 2] {
        let before = hosts.send(1, STATUS, None).await.unwrap();
        let chunk = before["last"].as_u64().unwrap() + 2;
        let restore = Killed(hosts.raftctl_command(id, RESTORE).spawn().unwrap());
        hosts
            .until(1, STATUS, |now| now["last"].as_u64() >= Some(chunk))
            .await;
        drop(restore);
        post("/request", json!({ "put": { "key": 1, "value": "later" } })).await;
        // A snapshot is rejected until the restore is over.
        post("/raft/groups/0/snapshot", json!({})).await;
        assert_eq!(post("/request", get.clone()).await["Ok"]["value"], "later");
    }

    hosts.raftctl(RESTORE).await;
    assert_eq!(post("/request", get).await["Ok"], json!({ "value": null }));
}
