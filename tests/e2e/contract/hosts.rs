//! Routes, JSON fields, codes of problems and metrics of running hosts, and the JSON of the commands for them.

use std::path::Path;

use serde_json::Value;

use super::services::{exchange, note_answers, note_metrics};
use super::{Offered, command, output};
use crate::shards::processes::{HostProcesses, SHARDS};

/// Requests to host 1, which leads group 7.
const REQUESTS: &str = r#"GET /raft
GET /raft/page
GET /raft/healthz
GET /raft/readyz
GET /raft/openapi.json
GET /raft/host
GET /raft/host?node=2
GET /raft/hosts
GET /raft/search
GET /raft/search?order=label
GET /raft/history
GET /raft/usage
GET /raft/directory
GET /raft/directory/groups?after=1&limit=1
GET /raft/directory/groups/7
GET /raft/directory/moves?after=1&limit=1
POST /raft/directory/placement | | {"groups":[7],"replicas":null}
POST /raft/directory/hosts | | {"id":3,"weight":100}
POST /raft/directory/roster | | {"add":{"id":3,"weight":100},"remove":[],"moves_pinned":false,"are_lost":false}
POST /raft/directory/groups/7/forget | | {}
POST /raft/directory/rebuild
GET /raft/groups
GET /raft/groups?after=1&limit=1&state=leader&behind=false&label=group&member=2&leader=1
GET /raft/groups?order=label
GET /raft/groups?unknown=1
GET /raft/groups/7/status
GET /raft/groups/7/can-stop
GET /raft/groups/7/settings
GET /raft/groups/7/backup
GET /raft/groups/99/status
POST /raft/groups/7/snapshot
POST /raft/groups/7/members | | {"set_priority":[[1,7]]}
POST /raft/groups/7/restart?node=2
POST /raft/groups/99/restart
POST /raft/groups/8/discard?node=3
GET /raft/copies?node=3
POST /raft/groups/8/bring-back?copy=99
POST /raft/groups/8/drop-copy?copy=99&accept_loss=true
POST /raft/groups/9/destroy
POST /raft/directory/groups | | {"label":"acme","replicas":3}
POST /raft/directory/restores | | {"key":"key","command":"command","is_whole":false}
POST /raft/directory/restores/1 | | {"reserve":[{"subject":{"name":"globex"},"backup_time":1}]}
GET /raft/directory/restores
GET /raft/directory/restores/1?skip=0
POST /raft/directory/restores/99/prepare | | {"id":12,"label":"","replicas":3,"is_pinned":false}
POST /raft/drain?node=2
POST /raft/resume?node=2
POST /raft/rebalance?node=2"#;

#[tokio::test]
async fn hosts_and_raftctl_have_every_released_route_field_and_metric() {
    let hosts = HostProcesses::running(3, Path::new(SHARDS)).await;
    let url = hosts.url(1);
    let mut offered = Offered::default();
    for group in 7..=10 {
        let new = hosts.new_group(group, &[1, 2, 3]);
        note_answers(&mut offered, &url, &format!("POST /raft/groups | | {new}"));
    }
    await_health(&hosts, &[7, 8, 9, 10]).await;
    note_metrics(&mut offered, &exchange(&url, "GET /raft/metrics", "", "").1);
    note_online_commands(&mut offered, &hosts);
    await_health(&hosts, &[7, 8, 9, 10]).await;
    for (path, list) in [("/raft/history", "samples"), ("/raft/usage", "largest")] {
        hosts.until(1, path, |it| it[list][0].is_object()).await;
    }
    note_answers(&mut offered, &url, REQUESTS);

    hosts.stop(1).await;
    for options in ["--verify", "--group 7"] {
        let source = format!("raftctl inspect {options}");
        let mut raftctl = command(&format!("{source} --json"));
        offered.note_json(&source, &output(raftctl.arg(hosts.data_directory(1))));
    }

    // A replica that has just started may have no verdict yet.
    let starts = [
        "POST /raft/groups",
        "raftctl create-group",
        "raftctl restart-group",
    ];
    let is_start = |item: &str| starts.iter().any(|start| item.starts_with(start));
    offered
        .0
        .retain(|item| !(is_start(item) && item.contains(" .verdict")));
    offered.includes("hosts.txt");
}

async fn await_health(hosts: &HostProcesses, groups: &[u64]) {
    let is_healthy = |report: &Value| report["health"]["state"] == "healthy";
    for group in groups {
        let path = format!("/raft/groups/{group}/cluster");
        hosts.until(1, &path, is_healthy).await;
        let record = format!("/raft/directory/groups/{group}");
        hosts.until(1, &record, |_| true).await;
    }
    for id in 1..=3 {
        hosts.until(id, "/raft/readyz", |_| true).await;
        hosts.until(id, "/raft/hosts", is_healthy).await;
    }
}

fn note_online_commands(offered: &mut Offered, hosts: &HostProcesses) {
    for words in [
        "status",
        "hosts",
        "groups",
        "wait",
        "hosts plan",
        "pin --groups 7",
        "verify --groups 7 --dry-run",
        "backup folder --groups 7",
        "backups folder",
        "restore folder --groups 7 --dry-run",
        "can-stop 3",
        "drain 3",
        "resume 3",
        "create-group 11 1=ADDRESS --label orders",
        "restart-group 11 --host 1",
        "destroy-group 11 --yes",
        "discard-group 10 --host 3 --yes",
        "copies",
    ] {
        let source = format!("raftctl {words}");
        let line = format!("{source} --json").replace("ADDRESS", &hosts.raft_address(1));
        let mut raftctl = command(&line);
        raftctl.env("RAFT_NODES", hosts.url(1) + "/raft");
        raftctl.current_dir(hosts.data_directory(1).with_file_name(""));
        offered.note_json(&source, &output(&mut raftctl));
    }
}
