//! The data of release 0.1.2, and members that may still run it.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::cluster::{SQLITE, all_ready, ask, start, succeed};
use crate::processes::Processes;

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../tests/fixtures/d76ded8-sqlite.tar.gz"
);

#[tokio::test]
async fn the_database_log_and_backup_of_the_release_give_the_same_rows() {
    let cluster = Processes::unstarted(1);
    let ports = [cluster.http_ports[&1]];
    let data = cluster.data_directory(1);
    let root = data.parent().unwrap();
    let unpacked = Command::new("tar")
        .args(["-xzf", FIXTURE])
        .current_dir(root)
        .status();
    assert!(unpacked.unwrap().success());
    let http = format!("127.0.0.1:{}", ports[0]);
    let raft = cluster.raft_address(1);
    let config = format!(
        "cluster = 'fixture'\nid = 1\nhttp = '{http}'\npeers.1 = {{ raft = '{raft}', http = '{http}' }}\n\
         [raft]\ndirectory = '1'\ntransport = 'tcp'\nlisten = '{raft}'\ntuning.disk_reserve = '1MiB'"
    );
    cluster.spawn(1, Command::new(SQLITE), &config);

    let expected = fs::read(root.join("rows")).unwrap();
    let rows = async || succeed(&ports, "POST /query", br#"["SELECT * FROM t"]"#).await;
    let named = json!(["INSERT INTO t VALUES ('once') RETURNING rowid"]);
    assert_eq!(
        ask(&ports, "POST /execute", "once", &named).await,
        (200, json!([[[1]]]))
    );
    assert_eq!(rows().await, expected);
    succeed(&ports, "POST /execute", br#"["DROP TABLE t"]"#).await;
    succeed(
        &ports,
        "POST /raft/restore",
        &fs::read(root.join("backup")).unwrap(),
    )
    .await;
    assert_eq!(rows().await, expected);
}

#[tokio::test]
async fn writes_continue_while_the_version_of_a_member_is_unknown() {
    let cluster = Processes::unstarted(3);
    let ports = Vec::from_iter(cluster.http_ports.values().copied());
    start(&cluster, 1..=3);
    all_ready(&ports).await;
    cluster.kill_all();
    start(&cluster, 1..=2);
    let create = json!(["CREATE TABLE t(a)"]);
    assert_eq!(ask(&ports, "POST /execute", "create", &create).await.0, 200);

    start(&cluster, [3]);
    let blob = json!([["SELECT typeof(?)", { "$blob": [1] }]]);
    assert_eq!(
        ask(&ports, "POST /execute", "blob", &blob).await.1,
        json!([[["blob"]]])
    );
    assert_eq!(ask(&ports, "POST /execute", "create", &create).await.0, 200);
}

#[tokio::test]
async fn a_blob_in_the_form_of_a_result_is_not_stored_as_text() {
    let cluster = Processes::unstarted(3);
    let ports = Vec::from_iter(cluster.http_ports.values().copied());
    start(&cluster, 1..=3);

    for (key, parameter, status) in [
        ("a", json!([0, 255]), 400),
        ("b", json!([]), 400),
        ("c", json!([256]), 200),
    ] {
        let request = json!([["SELECT ?", parameter]]);
        assert_eq!(
            ask(&ports, "POST /execute", key, &request).await.0,
            status,
            "{request}"
        );
    }
}
