//! The HTTP API on nodes in this process.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::{join, join_all, join3};
use futures_util::{FutureExt as _, StreamExt as _};
use raft_admin::server::{Access, CurrentAccess, Tokens};
use raft_core::change::MembershipChange;
use raft_core::codec::{self, CONTROL_BYTES_MAX};
use raft_core::config::Config;
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, ProposeError, ProposeOptions, ReadMode};
use raft_core::sessions::Sessions;
use raft_service::Replica;
use serde_json::{Value, json};
use tokio::time::timeout;
use tower_service::Service as _;

use super::service::Service;
use crate::api::{CommandAnswer, join_commands};
use crate::kv::{Change, Command, KvMachine};

const TIMEOUT: Duration = Duration::from_secs(60);
const JSON: &str = "content-type: application/json";

struct Server {
    node: Node,
    api: Router,
}

impl Server {
    async fn start(network: &Network, stores: &MemoryStores, (id, voters): (u64, u64)) -> Self {
        let mut config = Config::default();
        config.entry_bytes_max = 2 << 20;
        Self::start_with(config, network, stores, (id, voters)).await
    }

    async fn start_with(
        config: Config,
        network: &Network,
        stores: &MemoryStores,
        (id, voters): (u64, u64),
    ) -> Self {
        let (machine, state) = KvMachine::new();
        let members = Membership::of_voters((1..=voters).map(|id| (id, format!("node-{id}"))));
        let node = Node::builder(
            id,
            stores.open(),
            network.transport(id),
            Sessions::new(machine),
        )
        .config(config)
        .initial_membership(members.unwrap());
        let node = node.start().await.unwrap();
        let replica = Replica::new(node.clone()).with_timeout(TIMEOUT);
        let api = Service::on(replica, state).router(None);
        Self { node, api }
    }

    async fn alone() -> Self {
        let server = Self::start(&Network::new(), &MemoryStores::new(), (1, 1)).await;
        server.node.found().await.unwrap();
        server
    }

    async fn group(network: &Network) -> Vec<Self> {
        let start = async |id| Self::start(network, &MemoryStores::new(), (id, 3)).await;
        join_all([1, 2, 3].map(start)).await
    }

    /// Sends a request: its first line and its headers are separated by `|`.
    async fn send(&self, head: &str, body: impl Into<Body>) -> Response {
        let mut lines = head.split('|').map(str::trim);
        let (method, path) = lines.next().unwrap().split_once(' ').unwrap();
        let headers = lines.map(|line| line.split_once(':').unwrap());
        let request = Request::builder().method(method).uri(path);
        let request = headers.fold(request, |builder, (name, value)| {
            builder.header(name, value.trim())
        });
        let response = self.api.clone().call(request.body(body.into()).unwrap());
        response.await.unwrap()
    }

    async fn ask(&self, head: &str, body: impl Into<Body>) -> (u16, String) {
        let response = self.send(head, body).await;
        let status = response.status().as_u16();
        let body = timeout(TIMEOUT, to_bytes(response.into_body(), usize::MAX)).await;
        (
            status,
            String::from_utf8_lossy(&body.unwrap().unwrap()).into(),
        )
    }

    /// The `index` of a successful response.
    async fn index(&self, head: &str, body: impl Into<Body>) -> u64 {
        let (status, body) = self.ask(head, body).await;
        assert_eq!(status, 200, "{head}: {body}");
        parsed(body.as_bytes())["index"].as_u64().unwrap()
    }

    async fn post(&self, batch: Value) -> (u16, String) {
        self.ask(&format!("POST /kv | {JSON}"), batch.to_string())
            .await
    }
}

/// Asks all nodes for a change, since any may lead, until one reports that it is complete or
/// `is_done`.
async fn change_members(
    nodes: &[&Node],
    change: &MembershipChange,
    is_done: fn(&Membership) -> bool,
) {
    for node in nodes.iter().cycle() {
        let replica = Replica::new((*node).clone()).with_timeout(Duration::from_secs(1));
        let is_current = replica.read_point(ReadMode::Linearizable).await.is_ok();
        if is_current && is_done(&node.status().await.unwrap().raft.membership)
            || node.change_membership(change.clone()).await.is_ok()
        {
            return;
        }
    }
}

fn parsed(json: &[u8]) -> Value {
    serde_json::from_slice(json).unwrap()
}

#[tokio::test]
async fn a_batch_entry_without_a_value_is_a_guard_and_only_null_deletes() {
    let server = Server::alone().await;
    let version = server.index("PUT /kv/keep", "precious").await;
    let guarded = |guard: Value| server.post(json!([guard, {"key": "other", "value": "1"}]));
    let (status, text) = guarded(json!({"key": "keep", "if": "absent"})).await;
    assert!(status == 412 && text.contains("keep"), "{text}");
    let (status, text) = guarded(json!({"key": "keep"})).await;
    assert!(status == 422 && text.contains("null"), "{text}");
    assert_eq!(server.ask("GET /kv/other", ()).await.0, 404);

    let (status, text) = guarded(json!({"key": "keep", "if": {"changed_by": version}})).await;
    assert_eq!(status, 200, "{text}");
    let index = &parsed(text.as_bytes())["index"];
    let entries = json!([
        {"key": "keep", "value": "precious", "changed_by": version},
        {"key": "other", "value": "1", "changed_by": index},
    ]);
    assert_eq!(
        parsed(server.ask("GET /kv", ()).await.1.as_bytes())["entries"],
        entries
    );
    let watch = server.send(&format!("GET /kv?watch={version}"), ()).await;
    let line = watch.into_body().into_data_stream().next().await.unwrap();
    let changes = json!([{"key": "other", "value": "1", "exists": true}]);
    assert_eq!(parsed(&line.unwrap())["changes"], changes);

    let with_mark = "\u{feff}[{\"key\": \"keep\", \"value\": null}]";
    server.index(&format!("POST /kv | {JSON}"), with_mark).await;
    assert_eq!(server.ask("GET /kv/keep", ()).await.0, 404);
}

#[tokio::test]
async fn only_a_guard_raises_the_command_version_of_the_log() {
    let server = Server::alone().await;
    let version = async || server.node.status().await.unwrap().raft.command_version;
    server.index("PUT /kv/a | if-none-match: *", ()).await;
    let batch = json!([{"key": "a", "value": null, "if": "exists"}]);
    assert_eq!((server.post(batch).await.0, version().await), (200, 0));
    let batch = json!([{"key": "a", "if": "absent"}]);
    assert_eq!((server.post(batch).await.0, version().await), (200, 1));
    let later = server
        .node
        .propose_with(Bytes::from("\x05"), ProposeOptions::new());
    assert!(matches!(later.await, Err(ProposeError::UnknownCommand)));
}

#[tokio::test]
async fn conditional_requests_follow_rfc_9110() {
    let server = Server::alone().await;
    // N stands for the current version of the key k.
    for (status, head) in [
        (304, r#"GET /kv/k | if-none-match: "N""#),
        (304, r#"HEAD /kv/k | if-none-match: "a,b", W/"N""#),
        (304, "GET /kv/k | if-none-match: *"),
        (200, r#"GET /kv/k | if-none-match: "0N""#),
        (200, r#"GET /kv/k | if-match: "N""#),
        (412, r#"GET /kv/k | if-match: "0" | if-none-match: "N""#),
        (404, r#"GET /kv/missing | if-match: "N""#),
        (200, r#"PUT /kv/k | if-match: "0", "N""#),
        (200, r#"PUT /kv/k | if-match: "0" | if-match: "N""#),
        (412, r#"PUT /kv/k | if-match: "0", "other""#),
        (412, r#"PUT /kv/k | if-match: W/"N""#),
        (412, r#"PUT /kv/k | if-match: "+N""#),
        (200, r#"PUT /kv/k | if-match: * | if-none-match: "0""#),
        (412, r#"PUT /kv/k | if-match: * | if-none-match: W/"N""#),
        (412, r#"DELETE /kv/k | if-none-match: "N""#),
        (412, "DELETE /kv/missing | if-match: *"),
        (400, "PUT /kv/k | if-match: N"),
        (400, "PUT /kv/k | if-none-match:"),
        (400, "PUT /kv/k | content-range: bytes 0-1/9"),
        (412, r#"POST /kv | if-match: "N""#),
        (412, "POST /kv | if-none-match: *"),
        (200, "POST /kv | if-match: *"),
        (412, r#"GET /kv | if-match: "N""#),
        (304, "GET /digest | if-none-match: *"),
    ] {
        let version = server.index("PUT /kv/k", "old").await;
        let head = format!("{} | {JSON}", head.replace('N', &version.to_string()));

        let response = server
            .send(&head, r#"[{"key": "k", "value": "new"}]"#)
            .await;
        assert_eq!(response.status(), status, "{head}");
        if status == 304 && head.contains("/kv/k") {
            assert_eq!(response.headers()["etag"], format!("\"{version}\""));
        }

        let is_written = status == 200 && head.starts_with('P');
        assert_eq!(
            server.ask("GET /kv/k", ()).await.1 != "old",
            is_written,
            "{head}"
        );
    }
}

#[tokio::test]
async fn input_past_a_limit_is_rejected_with_that_limit_even_without_a_leader() {
    let server = Server::start(&Network::new(), &MemoryStores::new(), (1, 3)).await;
    let key = "k".repeat(4096);
    let many = |entry: Value| Value::Array(vec![entry; 256]).to_string();
    let (post, put) = (&*format!("POST /kv | {JSON}"), "PUT /kv/k");
    let long_key = &*format!("PUT /kv/{key}k");
    let long_body = "PUT /kv/k | content-length: 9999999";
    let guards = |key: &str| many(json!({"key": key, "if": "absent"}));
    let commands = "\0".repeat(4 * 2049);
    for (status, limit, head, body) in [
        (400, "4096 bytes", long_key, String::new()),
        (400, "4096 bytes", post, guards("")),
        (413, "1 MiB", post, many(json!({"key": key, "value": ""}))),
        (413, "1 MiB", post, guards(&key)),
        (413, "entry_bytes_max", put, "v".repeat(2 << 20)),
        (413, "entry_bytes_max", put, "v".repeat(5 << 20)),
        (413, "entry_bytes_max", long_body, String::new()),
        (413, "2048 commands", "POST /commands", commands),
    ] {
        let (answered, text) = server.ask(head, body).await;
        assert!(
            answered == status && text.contains(limit),
            "{limit}: {answered} {text}"
        );
    }
}

#[tokio::test]
async fn the_largest_batch_is_applied() {
    let server = Server::alone().await;
    // The list takes 8 bytes, and each delete 13 besides its key.
    let mut batch =
        vec![json!({"key": "k".repeat(4096 - 13), "value": null}); CONTROL_BYTES_MAX / 4096];
    for (less, status) in [(8, 200), (7, 413)] {
        batch[0]["key"] = "k".repeat(4096 - 13 - less).into();
        assert_eq!(server.post(batch.clone().into()).await.0, status);
    }
}

#[tokio::test]
async fn every_request_rides_out_an_election() {
    let network = Network::new();
    let group = Server::group(&network).await;
    let server = &group[0];
    server.index("PUT /kv/k", "v").await;

    network.isolate(1);
    let mut leadership = server.node.watch();
    drop(
        leadership
            .wait_for(|now| now.leader.is_none())
            .await
            .unwrap(),
    );
    let later = group[1].index("PUT /kv/k", "w").await;

    let heads = [
        "GET /kv/k",
        "GET /kv/k?read=bounded=1ms",
        "GET /kv",
        &format!("GET /kv?watch={later}"),
        "GET /digest",
        "PUT /kv/a",
        "PUT /kv/b | idempotency-key: 1",
    ];
    let patient = join_all(heads.map(|head| server.send(head, ()).map(move |sent| (head, sent))));
    let propose = async |head: &str| {
        let command = Command(vec![Change::put("d", "1")]).encode().unwrap();
        let response = server.send(head, join_commands([command].iter())).await;
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let mut answers: Vec<CommandAnswer> = codec::decode("answers", &body).unwrap();
        answers
            .remove(0)
            .map_or_else(|problem| problem.code, |_| "applied".into())
    };
    let impatient = async {
        for head in [
            "GET /kv/k | prefer: wait=1",
            "GET /kv/k | prefer: wait=0",
            "PUT /kv/c | prefer: wait=0",
        ] {
            assert_eq!(server.ask(head, ()).await.0, 503, "{head}");
        }
        assert_eq!(
            propose("POST /commands | prefer: wait=0").await,
            "unavailable"
        );
        network.heal();
    };

    let (responses, proposed, ()) = join3(patient, propose("POST /commands"), impatient).await;
    for (head, response) in responses {
        assert_eq!(response.status(), 200, "{head}");
    }
    // The next election may begin while the command is on its way.
    assert!(matches!(&*proposed, "applied" | "unknown"), "{proposed}");
}

#[tokio::test]
async fn a_watch_ends_at_a_node_that_is_cut_off_or_removed() {
    let ends = async |is_removed: bool| {
        let network = Network::new();
        let group = Server::group(&network).await;
        group[2].index("PUT /kv/k", "v").await;
        // A request that does not wait fails during an election.
        let open = async {
            loop {
                let watch = group[2].send("GET /kv?watch=0 | prefer: wait=0", ()).await;
                if watch.status() == 200 {
                    return watch;
                }
                tokio::task::yield_now().await;
            }
        };
        let watch = timeout(TIMEOUT, open).await.unwrap();

        if is_removed {
            let nodes: Vec<_> = group.iter().map(|server| &server.node).collect();
            let remove = MembershipChange::new().remove(3);
            change_members(&nodes, &remove, |members| !members.contains(3.into())).await;
        } else {
            network.isolate(3);
        }

        let lines = timeout(TIMEOUT, to_bytes(watch.into_body(), usize::MAX)).await;
        let lines = lines.unwrap().unwrap();
        let last = lines.trim_ascii().rsplit(|byte| *byte == b'\n').next();
        assert_eq!(parsed(last.unwrap())["error"]["code"], "unavailable");
    };

    join(ends(false), ends(true)).await;
}

#[tokio::test]
async fn a_watch_ends_with_its_token() {
    let tokens = |read: &str| {
        Access::Tokens(Tokens {
            read: read.into(),
            ..Tokens::default()
        })
    };
    let (mut server, current) = (Server::alone().await, CurrentAccess::new(tokens("old")));
    let access = Some(Access::Current(current.clone()));
    server.api = Replica::new(server.node.clone()).guard(server.api, access);
    let watch = server
        .send("GET /kv?watch=0 | authorization: Bearer old", ())
        .await;
    assert_eq!(watch.status(), 200);
    current.set(tokens("new"));
    let mut lines = watch.into_body().into_data_stream();
    assert!(lines.next().await.unwrap().is_err());
}

#[tokio::test]
async fn a_watch_continues_from_the_listing_of_a_node_with_a_different_snapshot() {
    let (network, stores) = (Network::new(), MemoryStores::new());
    let start = async |id| Server::start(&network, &MemoryStores::new(), (id, 3)).await;
    let (one, two) = (start(1).await, start(2).await);
    let three = Server::start(&network, &stores, (3, 3)).await;
    one.index("PUT /kv/k", "v").await;
    // The snapshot is to end with an entry that is not a command.
    let add = MembershipChange::new().add_learner(4, "node-4");
    let nodes = [&one.node, &two.node, &three.node];
    change_members(&nodes, &add, |members| members.contains(4.into())).await;
    three.index("GET /kv", ()).await;
    three.node.snapshot().await.unwrap();
    three.node.shutdown().await.unwrap();
    drop(three);
    let three = Server::start(&network, &stores, (3, 3)).await;
    for (listed, watched) in [(&three, &one), (&one, &three)] {
        let index = listed.index("GET /kv", ()).await;
        let watch = watched.send(&format!("GET /kv?watch={index}"), ()).await;
        assert_eq!(watch.status(), 200);
    }
}

#[tokio::test]
async fn a_batch_may_be_nearly_as_large_as_an_entry() {
    let stores = MemoryStores::new();
    let server = Server::start_with(Config::default(), &Network::new(), &stores, (1, 1)).await;
    server.node.found().await.unwrap();

    for (kibibytes, expected) in [(1023, 200), (1025, 413)] {
        let value = "x".repeat(kibibytes << 10);
        let entries = (0..16).map(|key| format!(r#"{{"key": "{key}", "value": "{value}"}}"#));
        let batch = format!("[{}]", Vec::from_iter(entries).join(","));

        let (status, text) = server.ask(&format!("POST /kv | {JSON}"), batch).await;
        assert_eq!(status, expected, "{text}");
    }
}
