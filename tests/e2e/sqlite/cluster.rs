//! Clusters of `sqlite` processes.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};

use futures_util::future::join_all;
use raft_sqlite::rusqlite::Connection;
use raft_test_support::sampled;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::common::{free_decades, texts};
use crate::processes::Processes;
use crate::wrong_majority::printed_restore;

pub(super) const SQLITE: &str = env!("CARGO_BIN_EXE_sqlite");
/// The initial members.
pub(super) const THREE: [u64; 3] = [1, 2, 3];
const FOUR: [u64; 4] = [1, 2, 3, 4];

/// A process that gets this signal when it is dropped.
struct Process(Child, Signal);

impl Drop for Process {
    fn drop(&mut self) {
        // Fails if the process has ended.
        let _ = kill_process(Pid::from_child(&self.0), self.1);
        let _ = self.0.wait();
    }
}

/// Starts nodes that purge their logs often.
///
/// Nodes 1 to 3 are the initial members, and node 4 joins. The long election timeout lets a leader outlast a restore on a
/// loaded machine.
pub(super) fn start(cluster: &Processes, ids: impl IntoIterator<Item = u64>) {
    for id in ids {
        let members = match id {
            4 => format!("join = ['{}']", cluster.http_address(1)),
            _ => cluster.peers(THREE),
        };
        let keys = format!(
            "{members}
             raft.transport = 'tcp'
             [raft.tuning]
             disk_reserve = '1MiB'
             election_timeout = '1500ms'
             snapshot_entries = 20
             trailing_entries = 0"
        );
        cluster.serve(id, Command::new(SQLITE), &keys);
    }
}

/// Executes a transaction with this idempotency key, at the first of these nodes that is available.
pub(super) async fn execute(
    cluster: &Processes,
    ids: &[u64],
    key: &str,
    statements: &Value,
) -> (u16, Value) {
    let headers = [("idempotency-key", key)];
    cluster
        .ask_with(ids, "POST /execute", &headers, statements)
        .await
}

pub(super) async fn all_ready(cluster: &Processes, ids: &[u64]) {
    for id in ids {
        cluster.until(*id, "/raft/readyz", |_| true).await;
    }
}

/// One transaction of two statements. Returns the row that it has inserted, with the total after it.
async fn pay(cluster: &Processes, ids: &[u64], key: &str) -> Value {
    let insert = json!([
        "INSERT INTO payments SELECT ?, n FROM total RETURNING *",
        key
    ]);
    let transaction = json!(["UPDATE total SET n = n + 1", insert]);
    let (status, rows) = execute(cluster, ids, key, &transaction).await;
    assert_eq!(status, 200, "{rows}");
    rows[1][0].clone()
}

/// Checks that every node has exactly these payments, and their total.
async fn all_have(cluster: &Processes, paid: &[Value]) {
    let mut paid = paid.to_vec();
    paid.sort_by_key(|row| row[1].as_u64());
    let query = json!(["SELECT * FROM payments", "SELECT n FROM total"]);
    for id in FOUR {
        let found = cluster.ask(&[id], "POST /query", &query).await;
        assert_eq!(found, (200, json!([paid, [[paid.len()]]])), "at node {id}");
    }
}

#[tokio::test]
async fn every_acknowledged_transaction_is_there_exactly_once() {
    let cluster = Processes::unstarted(4);
    start(&cluster, 1..=3);
    all_ready(&cluster, &THREE).await;
    let schema = json!([
        "CREATE TABLE payments(key, n)",
        "CREATE TABLE total AS SELECT 0 AS n"
    ]);
    assert_eq!(execute(&cluster, &THREE, "schema", &schema).await.0, 200);

    // The clients pay until there are as many payments as wanted, and a few more meanwhile.
    let (paid, wanted) = (watch::Sender::new(Vec::new()), watch::Sender::new(Some(0)));
    let client = async |client: usize| {
        let mut ids = THREE;
        for number in 0.. {
            let is_due = |wanted: &Option<usize>| {
                wanted.is_none_or(|count| paid.borrow().len() < count + 20)
            };
            if wanted.subscribe().wait_for(is_due).await.unwrap().is_none() {
                return;
            }
            let key = format!("{client}-{number}");
            let row = pay(&cluster, &ids, &key).await;
            ids.rotate_left(1);
            if number % 3 == 0 {
                assert_eq!(
                    pay(&cluster, &ids, &key).await,
                    row,
                    "a retry at a different node"
                );
            }
            paid.send_modify(|paid| paid.push(row));
        }
    };
    let progress = async || {
        let count = paid.borrow().len() + sampled(10, 100);
        wanted.send_replace(Some(count));
        drop(paid.subscribe().wait_for(|paid| paid.len() >= count).await);
    };
    let faults = async {
        for _ in 0..sampled(1, 20) {
            let leader = cluster.leader(1).await;
            progress().await;
            cluster.kill(leader);
            progress().await;
            start(&cluster, [leader]);
            progress().await;
            cluster.kill_all();
            start(&cluster, 1..=3);
            progress().await;
        }
        start(&cluster, [4]);
        progress().await;
        all_ready(&cluster, &FOUR).await;
        wanted.send_replace(None);
    };
    tokio::join!(join_all((0..3).map(client)), Box::pin(faults));
    let mut paid = paid.borrow().clone();
    all_have(&cluster, &paid).await;

    let backup = cluster.succeed(&FOUR, "GET /raft/backup", b"").await;
    pay(&cluster, &FOUR, "after the backup").await;
    cluster.succeed(&FOUR, "POST /raft/restore", &backup).await;
    all_have(&cluster, &paid).await;
    cluster.kill_all();
    start(&cluster, 1..=4);
    let last = paid.last().unwrap();
    assert_eq!(pay(&cluster, &[4], last[0].as_str().unwrap()).await, *last);
    paid.push(pay(&cluster, &FOUR, "after the backup").await);
    all_have(&cluster, &paid).await;

    let delete = json!(["DELETE FROM payments"]);
    assert_eq!(
        execute(&cluster, &FOUR, "after the backup", &delete)
            .await
            .0,
        422
    );
    assert_eq!(cluster.ask(&FOUR, "POST /query", &delete).await.0, 400);
    // A repetition within the node may lose the first response too.
    let large = json!(["SELECT zeroblob(2000)"]);
    execute(&cluster, &FOUR, "large", &large).await;
    assert_eq!(execute(&cluster, &FOUR, "large", &large).await.0, 410);
}

#[tokio::test]
async fn a_node_whose_query_or_start_finds_a_corrupt_page_is_repaired() {
    for page in [50, 0] {
        let cluster = Processes::unstarted(3);
        start(&cluster, 1..=3);
        all_ready(&cluster, &THREE).await;
        let fill = json!(["CREATE TABLE t AS SELECT zeroblob(500000) AS a"]);
        assert_eq!(execute(&cluster, &THREE, "fill", &fill).await.0, 200);
        let query = json!(["SELECT length(hex(a)) FROM t"]);
        let intact = cluster.ask(&[1], "POST /query", &query).await;
        assert_eq!(intact.0, 200);

        cluster.kill(1);
        let file = cluster.data_directory(1).join("sqlite.db");
        Connection::open(&file)
            .unwrap()
            .execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")
            .unwrap();
        let mut bytes = fs::read(&file).unwrap();
        bytes[page * 4096..][..4096].fill(0);
        fs::write(&file, bytes).unwrap();
        start(&cluster, [1]);
        assert_eq!(cluster.ask(&[1], "POST /query", &query).await, intact);
        assert!(file.with_extension("db.damaged-1").exists());
    }
}

#[tokio::test]
async fn a_database_that_differs_is_healed_by_itself_and_its_copy_can_be_brought_back() {
    let cluster = Processes::unstarted(3);
    start(&cluster, 1..=3);
    all_ready(&cluster, &THREE).await;
    let fill = json!(["CREATE TABLE t AS SELECT 'agreed' AS a"]);
    assert_eq!(execute(&cluster, &THREE, "fill", &fill).await.0, 200);
    let query = json!(["SELECT a FROM t"]);
    let all_read = async |value: &str| {
        for id in THREE {
            let found = cluster.ask(&[id], "POST /query", &query).await;
            assert_eq!(found, (200, json!([[[value]]])), "at node {id}");
        }
    };
    all_read("agreed").await;

    cluster.kill(3);
    Connection::open(cluster.data_directory(3).join("sqlite.db"))
        .unwrap()
        .execute_batch("UPDATE t SET a = 'edited'")
        .unwrap();
    start(&cluster, [3]);
    let write = json!(["CREATE TABLE u(a)"]);
    assert_eq!(execute(&cluster, &THREE, "write", &write).await.0, 200);

    let healed = async || {
        let (status, _) = texts(&cluster.raftctl_command(1, "status").output().unwrap());
        if status.starts_with("healed") {
            Ok(status)
        } else {
            Err(status)
        }
    };
    let status = cluster.repeat(healed).await;
    assert!(status.contains("node 3 was healed"), "{status}");
    all_read("agreed").await;

    let restore = printed_restore(&status);
    cluster.raftctl(restore).await;
    all_read("agreed").await;

    cluster.raftctl(&format!("{restore} --yes")).await;
    all_read("edited").await;
    let write = json!(["UPDATE t SET a = 'later'"]);
    assert_eq!(execute(&cluster, &THREE, "later", &write).await.0, 200);
    all_read("later").await;
    cluster.raftctl("verify").await;
}

#[tokio::test]
async fn the_documented_commands_run_three_nodes() {
    let page = include_str!("../../../examples/state-on-disk.md");
    let mut blocks = page
        .split("```sh\n")
        .map(|rest| rest.split("\n```").next().unwrap());
    let (script, requests) = (blocks.nth(1).unwrap(), blocks.next().unwrap());

    let (raft, http) = free_decades();
    let mut cluster = Processes::unstarted(0);
    cluster.http_ports = (1..)
        .zip([1, 2, 3].map(|digit| http * 10 + digit))
        .collect();
    let nodes = Command::new(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .join(script),
    )
    .arg(cluster.root())
    .env("PROGRAM", SQLITE)
    .envs([
        ("RAFT_PORTS", raft.to_string()),
        ("HTTP_PORTS", http.to_string()),
    ])
    .spawn();
    let _nodes = Process(nodes.unwrap(), Signal::TERM);
    all_ready(&cluster, &THREE).await;

    let mut bash = Command::new("bash");
    bash.args(["-euc", &requests.replace("800", &http.to_string())]);
    let (said, errors) = texts(&bash.env("no_proxy", "127.0.0.1").output().unwrap());
    assert_eq!(said, r#"[[]][[[1]]][[[1]]][[[1,"tea"]]]"#, "{errors}");
}
