//! Routes, headers, JSON fields, codes of problems and metrics of running nodes, and the JSON of the commands for them.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use axum::body::Body;
use axum::extract::Request;
use raft_admin::server::{Access, Certificates, Problem, Right, Tokens};
use raft_core::id::ClusterId;
use raft_core::node::{ReadError, RestoreError, StopReason};
use serde_json::Value;

use super::{Offered, command, output};
use crate::cluster::Cluster;
use crate::common::{Killed, PATIENCE, free_address, local_authorization, unhurried};

/// Requests to the leader of `kv`, in their order: method, path, and perhaps a header and a body. Bodies have every
/// field, and unknown fields are refused.
const KV_REQUESTS: &str = r#"PUT /kv/a | if-none-match: * | 1
PUT /kv/a?again | if-none-match: * | 1
PUT /kv/a?stale | if-match: "1" | 1
GET /kv/a
GET /kv/a?read=linearizable
GET /kv/a?read=local
GET /kv/a?read=bounded=60s
GET /kv/missing
GET /kv?prefix=a&after=&limit=1
GET /kv?unknown=1
GET /kv?watch=0
POST /kv | | [{"key":"a","value":"2","if":"exists"},{"key":"b","value":"2","if":"absent"},{"key":"c","value":null,"if":"always"}]
POST /kv?stale | | [{"key":"a","value":"3","if":{"changed_by":1}}]
DELETE /kv/b
GET /digest
POST /commands
GET /raft
GET /raft/page
GET /raft/page.css
GET /raft/page.js
GET /raft/healthz
GET /raft/readyz
GET /raft/status
GET /raft/cluster
GET /raft/node
GET /raft/events
GET /raft/can-stop
GET /raft/can-stop?node=1
GET /raft/history
GET /raft/openapi.json
GET /raft/ui/api.js
GET /raft/settings
GET /raft/settings?node=1
POST /raft/settings | | {"reads_max":777}
POST /raft/verify?within=1m
POST /raft/snapshot
POST /raft/snapshot?foreign | origin: http://elsewhere.example |
GET /raft/backup
POST /raft/restore | | no backup
POST /raft/check-restore | | no backup
POST /raft/found
POST /raft/transfer | | {"to":9}
POST /raft/members | | {"set_priority":[[1,7]]}
POST /raft/members?all | | {"add":[{"id":4,"address":"127.0.0.1:4"}],"add_learners":[],"promote":[],"demote":[],"remove":[],"set_address":[],"set_priority":[],"abort":false,"unchanged_since":{"term":99,"index":99}}
POST /raft/nodes | | {"from":9,"cluster":"another","group":0,"known":{"9":{"url":"","since":1}}}"#;

const LOCKS_REQUESTS: &str = r#"POST /raft/found
PUT /locks/printer | | {"owner":"ann","lease":"10m"}
PUT /locks/printer?held | | {"owner":"bob","lease":"10m"}
GET /locks/printer
DELETE /locks/printer/1"#;

#[tokio::test]
async fn kv_and_raftctl_have_every_released_route_field_and_metric() {
    let mut cluster = Cluster::running(3, unhurried).await;
    let leader = cluster.client().leader(PATIENCE).await.unwrap();
    let mut offered = Offered::default();
    note_answers(&mut offered, &leader, KV_REQUESTS);
    let once = || exchange(&leader, "PUT /kv/once", "idempotency-key: 7", "1").1;
    assert_eq!(once(), once(), "Idempotency-Key is ignored");
    note_metrics(
        &mut offered,
        &exchange(&leader, "GET /raft/metrics", "", "").1,
    );
    let stopped = cluster.data_directory(cluster.id_at(&leader).unwrap());
    note_online_commands(&mut offered, &cluster, &leader);
    cluster.stop_all().await.unwrap();
    note_offline_commands(&mut offered, &stopped);
    offered.includes("kv.txt");
}

#[test]
fn locks_has_every_released_key_route_and_field() {
    let place = tempfile::tempdir().unwrap();
    let (http, raft) = (free_address(), free_address());
    let file = format!(
        "cluster = 'locks'\nid = 1\nhttp = '{http}'\nhttps = false\naccess = {{}}\nautopilot = {{}}\n\
         others = []\nfounders = ['{raft}']\nraft = {{ directory = 'data', transport = 'tcp', listen = '{raft}' }}"
    );
    std::fs::write(place.path().join("1.toml"), file).unwrap();
    let mut locks = command("locks 1.toml");
    let locks = locks.current_dir(place.path()).stdout(Stdio::piped());
    let mut server = Killed(locks.spawn().unwrap());
    let mut said = BufReader::new(server.0.stdout.take().unwrap()).lines();
    assert!(said.next().is_some(), "locks refuses a released file");
    let mut offered = Offered::default();
    note_answers(&mut offered, http.as_str(), LOCKS_REQUESTS);
    offered.includes("locks.txt");
}

/// The codes that a healthy group on this machine never gives.
#[test]
fn problems_have_their_released_codes() {
    let refusal = |access: Access| {
        let request = Request::builder().header("authorization", "Bearer reader");
        let request = request.body(Body::empty()).unwrap();
        access.check(Right::Operate, &request).unwrap_err()
    };
    let tokens = |read: &str| {
        let (read, write, operate) = (read.into(), "writer".into(), "operator".into());
        Access::Tokens(Tokens {
            read,
            write,
            operate,
        })
    };
    let certificates = Access::Certificates(Certificates {
        cluster: ClusterId::from_name("test"),
        writers: Vec::new(),
        operators: Vec::new(),
    });

    let end = Some(raft_core::id::LogId::default());
    for (problem, code) in [
        (refusal(Access::Loopback), "not_local"),
        (refusal(tokens("another")), "no_token"),
        (refusal(tokens("reader")), "no_right"),
        (refusal(certificates), "no_certificate"),
        (
            RestoreError::NotLeader { leader: None }.into(),
            "not_leader",
        ),
        (RestoreError::TimedOut { end }.into(), "unknown"),
        (ReadError::Stopped(StopReason::Shutdown).into(), "stopped"),
        (Problem::unavailable(&"no leader"), "unavailable"),
    ] {
        assert_eq!(problem.code, code);
    }
}

pub(super) fn note_answers(offered: &mut Offered, url: &str, requests: &str) {
    for request in requests.lines() {
        let mut parts = request.split('|').map(str::trim);
        let [route, header, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        // This query only tells two requests apart in the list, and a destructive route rejects it.
        let sent = route.trim_end_matches("?all");
        let (head, body) = exchange(url, sent, header, body);
        offered.note(format!(
            "{route} status {}",
            head.split(' ').nth(1).unwrap()
        ));
        // The layout of an OpenAPI document is not promised.
        let is_document = route.ends_with("/openapi.json");
        for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
            if name == "etag" || name.starts_with("raft-") {
                offered.note(format!("{route} header {name}"));
            } else if name == "content-type" && value.ends_with("json") && !is_document {
                offered.note_json(route, &body);
            }
        }
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        if let Some(code) = answer["code"].as_str() {
            offered.note(format!("{route} code {code}"));
        }
    }
}

/// The head and the body of an answer. Of an endless answer it reads only what is there at once.
pub(super) fn exchange(url: &str, route: &str, header: &str, body: &str) -> (String, String) {
    let address = url.trim_start_matches("http://");
    let (method, path) = route.split_once(' ').unwrap();
    let token = local_authorization(address, method, path);
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = body.len();
    // With HTTP/1.0 no answer comes in chunks.
    let head = format!(
        "{route} HTTP/1.0\r\nhost: {address}\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n{header}"
    );
    let request = format!("{}\r\n{token}\r\n{body}", head.trim_end());
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = BufReader::new(stream);
    let (mut head, mut body) = (String::new(), Vec::new());
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(answer.read_line(&mut head).unwrap(), 0, "{route}: {head}");
    }
    if route.contains("watch=") {
        answer.read_until(b'\n', &mut body).unwrap();
    } else if !route.ends_with("/events") {
        answer.read_to_end(&mut body).unwrap();
    }
    (head, String::from_utf8_lossy(&body).into_owned())
}

pub(super) fn note_metrics(offered: &mut Offered, text: &str) {
    for line in text.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            offered.note(format!("metric {name_and_type}"));
        } else if let Some((name, rest)) = line.split_once('{') {
            let labels = rest.split(',').filter_map(|label| label.split_once('='));
            for (label, _) in labels {
                offered.note(format!("metric {name} label {label}"));
            }
        }
    }
}

fn note_online_commands(offered: &mut Offered, cluster: &Cluster, leader: &str) {
    let mut status = command("kv status --json --config");
    offered.note_json("kv status", &output(status.arg(cluster.config_path(1))));
    for words in [
        "status",
        "wait",
        "can-stop 1",
        "events",
        "settings",
        "settings reads_max=778",
        "verify",
        "snapshot",
        "backup file",
        "restore file --yes",
        "priority 1 8",
        "transfer",
    ] {
        let source = format!("raftctl {words}");
        let mut raftctl = command(&format!("{source} --json"));
        raftctl.env("RAFT_NODES", format!("{leader}/raft"));
        offered.note_json(&source, &output(raftctl.current_dir(cluster.file(""))));
    }
}

fn note_offline_commands(offered: &mut Offered, directory: &Path) {
    let name = directory.file_name().unwrap().to_str().unwrap();
    for words in [
        "inspect DATA --verify",
        "inspect DATA --entries 1..3",
        "recover DATA",
        "migrate --from DATA --to moved --to-store wal",
    ] {
        let source = format!("raftctl {words}");
        let mut raftctl = command(&format!("{source} --json").replace("DATA", name));
        raftctl.current_dir(directory.parent().unwrap());
        offered.note_json(&source, &output(&mut raftctl));
    }
}
