//! Clusters of `sqlite` processes.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use futures_util::future::join_all;
use raft_conformance::directory;
use raft_sqlite::rusqlite::Connection;
use raft_test_support::sampled;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{interval, timeout};

use crate::common::{PATIENCE, free_decades, texts};
use crate::processes::Processes;

pub(super) const SQLITE: &str = env!("CARGO_BIN_EXE_sqlite");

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
    let http = |id| format!("127.0.0.1:{}", cluster.http_ports[&id]);
    let peer = |id| {
        let raft = cluster.raft_address(id);
        format!(
            "peers.{id} = {{ raft = '{raft}', http = '{}' }}\n",
            http(id)
        )
    };
    for id in ids {
        let members = match id {
            4 => format!("join = ['{}']", http(1)),
            _ => (1..=3).map(peer).collect(),
        };
        let http = http(id);
        let raft = cluster.raft_address(id);
        let config = format!(
            "cluster = 'test'\nid = {id}\nhttp = '{http}'\n{members}\n\
             [raft]\ndirectory = '{id}'\ntransport = 'tcp'\nlisten = '{raft}'\n\
             [raft.tuning]\ndisk_reserve = '1MiB'\nelection_timeout = '1500ms'\n\
             snapshot_entries = 20\ntrailing_entries = 0"
        );
        cluster.spawn(id, Command::new(SQLITE), &config);
    }
}

/// Sends a request such as `GET /path`, with an `Idempotency-Key` unless `key` is empty. Returns the status and the body.
async fn send(port: u16, request: &str, key: &str, body: &[u8]) -> Option<(u16, Vec<u8>)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let key_header = match key {
        "" => String::new(),
        key => format!("idempotency-key: {key}\r\n"),
    };
    // The response to HTTP/1.0 is never chunked.
    let head = format!(
        "{request} HTTP/1.0\r\nhost: 127.0.0.1:{port}\r\n{key_header}content-length: {}\r\n\r\n",
        body.len()
    );
    stream
        .write_all(&[head.as_bytes(), body].concat())
        .await
        .ok()?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.ok()?;
    let status = str::from_utf8(answer.get(9..12)?).ok()?.parse().ok()?;
    let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    Some((status, answer.split_off(end + 4)))
}

/// Repeats an attempt, which gets its number, until it has a result.
async fn until<T>(what: &str, mut attempt: impl AsyncFnMut(usize) -> Option<T>) -> T {
    let attempts = async {
        let mut pace = interval(Duration::from_millis(50));
        for number in 0.. {
            pace.tick().await;
            if let Some(result) = attempt(number).await {
                return result;
            }
        }
        unreachable!("the time ends first")
    };
    timeout(PATIENCE, attempts).await.expect(what)
}

/// Sends a request to one node after the other, until the status is not 503.
pub(super) async fn ask(ports: &[u16], request: &str, key: &str, body: &Value) -> (u16, Value) {
    until(request, async |number| {
        let sent = send(
            ports[number % ports.len()],
            request,
            key,
            body.to_string().as_bytes(),
        )
        .await;
        let (status, body) = sent.filter(|(status, _)| *status != 503)?;
        Some((status, serde_json::from_slice(&body).ok()?))
    })
    .await
}

/// Sends a request to one node after the other, until it succeeds.
pub(super) async fn succeed(ports: &[u16], request: &str, body: &[u8]) -> Vec<u8> {
    until(request, async |number| {
        let (status, body) = send(ports[number % ports.len()], request, "", body).await?;
        (status == 200).then_some(body)
    })
    .await
}

async fn leader(ports: &[u16]) -> u64 {
    until("a leader", async |_| {
        let (_, status) = ask(ports, "GET /raft/status", "", &Value::Null).await;
        status["leader"].as_u64()
    })
    .await
}

pub(super) async fn all_ready(ports: &[u16]) {
    for port in ports {
        succeed(&[*port], "GET /raft/readyz", b"").await;
    }
}

/// One transaction of two statements. Returns the row that it has inserted, with the total after it.
async fn pay(ports: &[u16], key: &str) -> Value {
    let insert = json!([
        "INSERT INTO payments SELECT ?, n FROM total RETURNING *",
        key
    ]);
    let transaction = json!(["UPDATE total SET n = n + 1", insert]);
    let (status, rows) = ask(ports, "POST /execute", key, &transaction).await;
    assert_eq!(status, 200, "{rows}");
    rows[1][0].clone()
}

/// Checks that every node has exactly these payments, and their total.
async fn all_have(ports: &[u16], paid: &[Value]) {
    let mut paid = paid.to_vec();
    paid.sort_by_key(|row| row[1].as_u64());
    let query = json!(["SELECT * FROM payments", "SELECT n FROM total"]);
    for port in ports {
        let found = ask(&[*port], "POST /query", "", &query).await;
        assert_eq!(found, (200, json!([paid, [[paid.len()]]])), "at {port}");
    }
}

#[tokio::test]
async fn every_acknowledged_transaction_is_there_exactly_once() {
    let cluster = Processes::unstarted(4);
    let ports = Vec::from_iter(cluster.http_ports.values().copied());
    start(&cluster, 1..=3);
    all_ready(&ports[..3]).await;
    let schema = json!([
        "CREATE TABLE payments(key, n)",
        "CREATE TABLE total AS SELECT 0 AS n"
    ]);
    assert_eq!(
        ask(&ports[..3], "POST /execute", "schema", &schema).await.0,
        200
    );

    // The clients pay until there are as many payments as wanted, and a few more meanwhile.
    let (paid, wanted) = (watch::Sender::new(Vec::new()), watch::Sender::new(Some(0)));
    let client = async |client: usize| {
        let mut ports = ports[..3].to_vec();
        for number in 0.. {
            let is_due = |wanted: &Option<usize>| {
                wanted.is_none_or(|count| paid.borrow().len() < count + 20)
            };
            if wanted.subscribe().wait_for(is_due).await.unwrap().is_none() {
                return;
            }
            let key = format!("{client}-{number}");
            let row = pay(&ports, &key).await;
            ports.rotate_left(1);
            if number % 3 == 0 {
                assert_eq!(pay(&ports, &key).await, row, "a retry at a different node");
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
            let leader = leader(&ports[..3]).await;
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
        all_ready(&ports).await;
        wanted.send_replace(None);
    };
    tokio::join!(join_all((0..3).map(client)), Box::pin(faults));
    let mut paid = paid.borrow().clone();
    all_have(&ports, &paid).await;

    let backup = succeed(&ports, "GET /raft/backup", b"").await;
    pay(&ports, "after the backup").await;
    succeed(&ports, "POST /raft/restore", &backup).await;
    all_have(&ports, &paid).await;
    cluster.kill_all();
    start(&cluster, 1..=4);
    let last = paid.last().unwrap();
    assert_eq!(pay(&ports[3..], last[0].as_str().unwrap()).await, *last);
    paid.push(pay(&ports, "after the backup").await);
    all_have(&ports, &paid).await;

    let delete = json!(["DELETE FROM payments"]);
    assert_eq!(
        ask(&ports, "POST /execute", "after the backup", &delete)
            .await
            .0,
        422
    );
    assert_eq!(ask(&ports, "POST /query", "", &delete).await.0, 400);
    // A repetition within the node may lose the first response too.
    let large = json!(["SELECT zeroblob(2000)"]);
    ask(&ports, "POST /execute", "large", &large).await;
    assert_eq!(ask(&ports, "POST /execute", "large", &large).await.0, 410);
}

#[tokio::test]
async fn a_node_whose_query_or_start_finds_a_corrupt_page_is_repaired() {
    for page in [50, 0] {
        let cluster = Processes::unstarted(3);
        let ports = Vec::from_iter(cluster.http_ports.values().copied());
        start(&cluster, 1..=3);
        all_ready(&ports).await;
        let fill = json!(["CREATE TABLE t AS SELECT zeroblob(500000) AS a"]);
        assert_eq!(ask(&ports, "POST /execute", "fill", &fill).await.0, 200);
        let query = json!(["SELECT length(hex(a)) FROM t"]);
        let intact = ask(&ports[..1], "POST /query", "", &query).await;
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
        assert_eq!(ask(&ports[..1], "POST /query", "", &query).await, intact);
        assert!(file.with_extension("db.damaged-1").exists());
    }
}

#[tokio::test]
async fn the_documented_commands_run_three_nodes() {
    let page = include_str!("../../../examples/state-on-disk.md");
    let mut blocks = page
        .split("```sh\n")
        .map(|rest| rest.split("\n```").next().unwrap());
    let (script, requests) = (blocks.nth(1).unwrap(), blocks.next().unwrap());
    let (place, (raft, http)) = (directory(), free_decades());
    let nodes = Command::new(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .join(script),
    )
    .arg(place.path())
    .env("PROGRAM", SQLITE)
    .envs([
        ("RAFT_PORTS", raft.to_string()),
        ("HTTP_PORTS", http.to_string()),
    ])
    .spawn();
    let _nodes = Process(nodes.unwrap(), Signal::TERM);
    all_ready(&[1, 2, 3].map(|id| http * 10 + id)).await;
    let mut bash = Command::new("bash");
    bash.args(["-euc", &requests.replace("800", &http.to_string())]);
    let (said, errors) = texts(&bash.env("no_proxy", "127.0.0.1").output().unwrap());
    assert_eq!(said, r#"[[]][[[1]]][[[1]]][[[1,"tea"]]]"#, "{errors}");
}
