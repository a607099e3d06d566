//! The data of release 0.1.2, and members that may still run it.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::cluster::{SQLITE, THREE, all_ready, execute, start};
use crate::processes::Processes;

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../tests/fixtures/d76ded8-sqlite.tar.gz"
);

#[tokio::test]
async fn the_database_log_and_backup_of_the_release_give_the_same_rows() {
    let cluster = Processes::unstarted(1);
    let root = cluster.root();
    let unpacked = Command::new("tar")
        .args(["-xzf", FIXTURE])
        .current_dir(root)
        .status();
    assert!(unpacked.unwrap().success());
    let http = cluster.http_address(1);
    let raft = cluster.raft_address(1);
    let config = format!(
        "cluster = 'fixture'\nid = 1\nhttp = '{http}'\npeers.1 = {{ raft = '{raft}', http = '{http}' }}\n\
         [raft]\ndirectory = '1'\ntransport = 'tcp'\nlisten = '{raft}'\ntuning.disk_reserve = '1MiB'"
    );
    cluster.spawn(1, Command::new(SQLITE), &config);

    let expected = fs::read(root.join("rows")).unwrap();
    let rows = async || {
        cluster
            .succeed(&[1], "POST /query", br#"["SELECT * FROM t"]"#)
            .await
    };
    let named = json!(["INSERT INTO t VALUES ('once') RETURNING rowid"]);
    assert_eq!(
        execute(&cluster, &[1], "once", &named).await,
        (200, json!([[[1]]]))
    );
    assert_eq!(rows().await, expected);
    cluster
        .succeed(&[1], "POST /execute", br#"["DROP TABLE t"]"#)
        .await;
    let backup = fs::read(root.join("backup")).unwrap();
    cluster.succeed(&[1], "POST /raft/restore", &backup).await;
    assert_eq!(rows().await, expected);
}

#[tokio::test]
async fn writes_continue_while_the_version_of_a_member_is_unknown() {
    let cluster = Processes::unstarted(3);
    start(&cluster, 1..=3);
    all_ready(&cluster, &THREE).await;
    cluster.kill_all();
    start(&cluster, 1..=2);
    let create = json!(["CREATE TABLE t(a)"]);
    assert_eq!(execute(&cluster, &THREE, "create", &create).await.0, 200);

    start(&cluster, [3]);
    let blob = json!([["SELECT typeof(?)", { "$blob": [1] }]]);
    assert_eq!(
        execute(&cluster, &THREE, "blob", &blob).await.1,
        json!([[["blob"]]])
    );
    assert_eq!(execute(&cluster, &THREE, "create", &create).await.0, 200);
}

#[tokio::test]
async fn a_blob_in_the_form_of_a_result_is_not_stored_as_text() {
    let cluster = Processes::unstarted(3);
    start(&cluster, 1..=3);

    for (key, parameter, status) in [
        ("a", json!([0, 255]), 400),
        ("b", json!([]), 400),
        ("c", json!([256]), 200),
    ] {
        let request = json!([["SELECT ?", parameter]]);
        assert_eq!(
            execute(&cluster, &THREE, key, &request).await.0,
            status,
            "{request}"
        );
    }
}
