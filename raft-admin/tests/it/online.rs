//! `raftctl` on a running group: what an operator does to it, one command after the other.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]
#![cfg(feature = "client")]

use std::io::{BufRead as _, BufReader, Read};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::settings::unhurried;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use bytes::Bytes;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions, Tokens, router};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, ReadMode};
use raft_core::recover::{force_membership, plan};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::store::Stores;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// Keeps the last command.
#[derive(Clone, Default)]
struct Last(Arc<Mutex<Bytes>>);

impl StateMachine for Last {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        for committed in batch {
            *self.0.lock().unwrap() = committed.command.clone();
        }
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.lock().unwrap().to_vec()))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut state = Vec::new();
        from.read_to_end(&mut state)
            .map_err(StateMachineError::new)?;
        *self.0.lock().unwrap() = state.into();
        Ok(())
    }
}

/// Nodes of one process, each with its admin API.
struct Group {
    network: Network,
    nodes: Vec<(Node, Last)>,
    addresses: Vec<String>,
}

impl Group {
    fn empty() -> Self {
        Self {
            network: Network::new(),
            nodes: Vec::new(),
            addresses: Vec::new(),
        }
    }

    async fn of_three(access: &Access) -> Self {
        let mut group = Self::empty();
        let founders = Membership::of_voters([(1, "a:1"), (2, "b:1"), (3, "c:1")]).unwrap();
        for id in 1..=3 {
            group.start(id, Some(founders.clone()), access).await;
        }
        let began = Instant::now();
        let status = ["status", "--token", "look"];
        while !group.raftctl(&status).await.stdout.starts_with(b"healthy") {
            assert!(
                began.elapsed() < Duration::from_secs(60),
                "the group is not healthy"
            );
        }
        group
    }

    async fn start(&mut self, id: u64, founders: Option<Membership>, access: &Access) {
        self.start_on(
            id,
            MemoryStores::new().open(),
            founders,
            access.clone().into(),
        )
        .await;
    }

    async fn start_on(
        &mut self,
        id: u64,
        stores: Stores,
        founders: Option<Membership>,
        options: AdminOptions,
    ) {
        let (state, transport) = (Last::default(), self.network.transport(id));
        let mut builder = Node::builder(id, stores, transport, state.clone()).config(unhurried());
        if let Some(founders) = founders {
            builder = builder.initial_membership(founders);
        }
        let node = builder.start().await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let api = Router::new().nest("/raft", router(node.clone(), options));
        let api = api.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, api).await });
        self.addresses.push(format!("http://{address}/raft"));
        self.nodes.push((node, state));
    }

    async fn raftctl(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raftctl"));
        command
            .args(arguments)
            .env("RAFT_NODES", self.addresses.join(","));
        spawn_blocking(move || command.output())
            .await
            .unwrap()
            .unwrap()
    }

    /// Runs `raftctl`, which must succeed and say this.
    async fn done(&self, arguments: &[&str], words: &str) -> String {
        let output = self.raftctl(arguments).await;
        says(&output, 0, words)
    }

    /// Runs `raftctl` until it says this.
    async fn until(&self, arguments: &[&str], words: &str) {
        let began = Instant::now();
        loop {
            let said = self.raftctl(arguments).await.stdout;
            let said = String::from_utf8_lossy(&said);
            if said.contains(words) {
                return;
            }
            assert!(began.elapsed() < Duration::from_secs(60), "{said}");
        }
    }

    /// Asks a node for a path of its API until the body has these words. Returns the status.
    async fn serves(&self, at: usize, path: &str, words: &str) -> u16 {
        let (client, began) = (HttpClient::new(), Instant::now());
        loop {
            let request = Request::get(format!("{}{path}", self.addresses[at]));
            let answer = client
                .send(request.body(Body::empty()).unwrap())
                .await
                .unwrap();
            let status = answer.status().as_u16();
            let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
            let body = String::from_utf8_lossy(&body);
            if body.contains(words) {
                return status;
            }
            assert!(began.elapsed() < Duration::from_secs(60), "{body}");
        }
    }

    async fn propose(&self, command: &'static str) {
        let leader = self.nodes[0].0.watch().borrow().leader.unwrap();
        let leads = |(node, _): &&(Node, Last)| node.id() == leader;
        let (leader, _) = self.nodes.iter().find(leads).unwrap();
        leader.propose(command).await.unwrap();
    }

    async fn state(&self, at: usize) -> Bytes {
        let (node, state) = &self.nodes[at];
        node.read_barrier(ReadMode::Linearizable).await.unwrap();
        state.0.lock().unwrap().clone()
    }
}

#[track_caller]
fn says(output: &Output, code: i32, words: &str) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let said = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{said}");
    assert!(said.contains(words), "{words:?} is not in\n{said}");
    said
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_is_looked_after() {
    let mut group = Group::of_three(&Access::Loopback).await;
    group
        .done(&["status"], "healthy, can lose 1 more node")
        .await;
    group.propose("before").await;

    group.start(4, None, &Access::Loopback).await;
    group.done(&["add", "4", "d:1"], "node 4 is a member").await;
    group.done(&["transfer", "4"], "node 4 leads").await;
    group.done(&["demote", "1"], "node 1 is a learner").await;
    group.done(&["promote", "1"], "node 1 votes").await;
    group.done(&["remove", "3"], "node 3 is removed").await;
    let refused = group.raftctl(&["remove", "3"]).await;
    says(&refused, 1, "node 3 is not a member");
    let late = ["remove", "4", "--unchanged-since", "1.1"];
    says(&group.raftctl(&late).await, 1, "read it again and retry");
    let leader = group.nodes[3].0.watch().borrow().leader;
    assert_eq!(leader, Some(4.into()), "a refused change moves no leader");
    group.start(5, None, &Access::Loopback).await;
    group
        .done(&["replace", "2", "5", "e:1"], "has replaced node 2")
        .await;

    group
        .done(&["set-address", "5", "e:2"], "node 5 is at e:2")
        .await;
    group
        .done(&["priority", "4", "90"], "node 4 has priority 90")
        .await;
    group.done(&["transfer", "4"], "node 4 leads").await;
    let drained = group.done(&["drain", "4"], "To undo this: priority 4 90");
    assert!(drained.await.contains(" leads\n"), "another node leads");

    group.done(&["snapshot"], "the snapshot is taken").await;
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("backup");
    let file = file.to_str().unwrap();
    group.done(&["backup", file], "wrote").await;
    let mode = std::fs::metadata(file).unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "only the owner reads a backup");
    group.propose("after").await;
    group.done(&["restore", file], "nothing was changed").await;
    assert_eq!(group.state(3).await, "after");
    group
        .done(&["restore", file, "--yes"], "is the state of the group")
        .await;
    for at in [0, 3, 4] {
        assert_eq!(group.state(at).await, "before");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_running_nodes_are_shown_and_changed() {
    let group = Group::of_three(&Access::Loopback).await;
    let shown = group.done(&["settings"], "node 1").await;
    let line = |name: &str| {
        let line = shown.lines().find(|line| line.starts_with(name));
        line.unwrap()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(
        line("snapshot_entries"),
        "snapshot_entries 100000 may change"
    );
    assert_eq!(line("lease_reads"), "lease_reads false fixed");

    let one = ["settings", "snapshot_interval=5m", "reads_max=7"];
    let expected = "node 1: reads_max 65536 -> 7, snapshot_interval off -> 5m";
    group.done(&one, expected).await;
    let slower = ["settings", "--all", "election_timeout=3s", "reads_max=7"];
    let done = group
        .done(&slower, "this lasts until a node restarts")
        .await;
    assert!(
        done.contains("node 1: election_timeout 2s -> 3s\n"),
        "{done}"
    );
    for (node, _) in &group.nodes {
        assert_eq!(node.config().reads_max, 7);
        assert_eq!(node.config().election_timeout.as_secs(), 3);
    }

    let refused = |change| {
        let (group, change) = (&group, ["settings", change]);
        async move { group.raftctl(&change).await }
    };
    says(&refused("lease_reads=true").await, 1, "needs a restart");
    says(&refused("election_timeout=1").await, 1, "for example");
    says(
        &refused("elections=1").await,
        1,
        "unknown field `elections`",
    );
    says(
        &refused("heartbeat_interval=2s").await,
        1,
        "must be at least 3 times",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_printed_as_they_happen() {
    let group = Group::of_three(&Access::Loopback).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftctl"));
    let follow = ["events", "--follow"];
    command
        .args(follow)
        .env("RAFT_NODES", group.addresses.join(","));
    let mut events = command.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(events.stdout.take().unwrap()).lines();
    let mut lines = lines.map_while(Result::ok);
    // The past comes at once, so the command has looked when it has said something.
    let first = spawn_blocking(move || (lines.next(), lines));
    let (first, mut lines) = first.await.unwrap();
    assert!(first.is_some());
    let leader = group.nodes[0].0.watch().borrow().leader.unwrap().get();
    let next = if leader == 3 { 2 } else { 3 };
    group.done(&["transfer", &next.to_string()], "leads").await;
    let news = format!("leadership_changed: node {next} leads in term");
    let read = spawn_blocking(move || lines.any(|line| line.contains(&news)));
    assert!(read.await.unwrap());
    // The events are also there for a person who comes later.
    let news = format!("node {next} leads in term");
    group.done(&["events"], &news).await;
    events.kill().unwrap();
    events.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_is_founded_by_command() {
    let mut group = Group::empty();
    let alone = Membership::of_voters([(1, "a:1")]).unwrap();
    group.start(1, Some(alone), &Access::Loopback).await;
    says(&group.raftctl(&["status"]).await, 1, "UNAVAILABLE");
    group.done(&["found"], "the group is bootstrapped").await;
    let can_lose_none = "healthy, cannot lose another node";
    group.done(&["status"], can_lose_none).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_without_a_majority_is_called_unavailable() {
    let group = Group::of_three(&Access::Loopback).await;
    for (node, _) in &group.nodes[1..] {
        node.shutdown().await.unwrap();
    }
    let mut leadership = group.nodes[0].0.watch();
    let is_alone = leadership.wait_for(|now| now.leader.is_none());
    is_alone.await.unwrap();
    says(&group.raftctl(&["status"]).await, 1, "UNAVAILABLE");
    let change = group.raftctl(&["remove", "2", "--within", "5s"]).await;
    says(&change, 1, "none of these nodes leads");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_for_looking_changes_nothing() {
    let access = Access::Tokens(Tokens {
        read: "look".into(),
        operate: "change".into(),
        ..Tokens::default()
    });
    let group = Group::of_three(&access).await;
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("backup");
    let file = file.to_str().unwrap();
    group
        .done(&["backup", file, "--token", "change"], "wrote")
        .await;
    for command in [
        &["status"][..],
        &["drain", "1"],
        &["restore", file, "--yes"],
    ] {
        let said = says(&group.raftctl(command).await, 1, "send a token");
        let blames_group = said.contains("UNAVAILABLE") || said.contains("leads");
        assert!(!blames_group, "{said}");
    }
    group.done(&["status", "--token", "look"], "healthy").await;
    let refused = group.raftctl(&["remove", "3", "--token", "look"]).await;
    says(&refused, 1, "this token may only read");
    group
        .done(&["remove", "3", "--token", "change"], "is removed")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_takes_too_long_is_not_said_to_be_undone() {
    let group = Group::of_three(&Access::Loopback).await;
    // Nobody runs node 9, so it never catches up.
    let late = ["add", "9", "i:1", "--within", "5s"];
    says(&group.raftctl(&late).await, 1, "may still be carried out");
    group
        .until(&["status"], "a membership change is in progress")
        .await;
    group.done(&["abort"], "the change is aborted").await;
}

/// The system accepts the connections of a frozen process, and nothing answers them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_waits_for_a_frozen_node_for_ever() {
    let mut group = Group::of_three(&Access::Loopback).await;
    let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/raft", frozen.local_addr().unwrap());
    group.addresses.insert(0, url);
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("backup");
    let backup = ["backup", file.to_str().unwrap()];
    let (backup, change) = tokio::join!(group.raftctl(&backup), group.raftctl(&["remove", "3"]));
    says(&backup, 0, "wrote");
    says(&change, 1, "has not responded to health checks");
    says(&change, 1, "may still be carried out");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_the_quorum_needs_is_not_safe_to_stop_or_to_remove() {
    let group = Group::of_three(&Access::Loopback).await;
    group.done(&["transfer", "1"], "node 1 leads").await;
    group
        .done(
            &["can-stop", "2", "--within", "60s"],
            "node 2 can be stopped",
        )
        .await;
    group.serves(0, "/can-stop?node=2", "\"safe\":true").await;

    group.nodes[2].0.shutdown().await.unwrap();
    group.until(&["status"], "node 3 (c:1) was not heard").await;
    let needed = "do not stop node 2: the group would lose its quorum (node 3 was not heard";
    says(&group.raftctl(&["can-stop", "2"]).await, 1, needed);
    group
        .serves(0, "/can-stop", "\"node\":1,\"safe\":false")
        .await;
    group.done(&["can-stop", "3"], "can be stopped").await;
    group
        .done(&["drain", "2"], &format!("warning: {needed}"))
        .await;
    for command in ["remove", "demote"] {
        let rejected = group.raftctl(&[command, "1"]).await;
        says(
            &rejected,
            1,
            "without node 1, the remaining voters do not form a quorum",
        );
    }
    assert_eq!(group.nodes[0].0.watch().borrow().leader, Some(1.into()));
    group
        .done(
            &["remove", "3"],
            "warning: without node 3, the group cannot lose",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disks_can_be_replaced_in_turn_as_soon_as_each_node_is_ready() {
    let mut group = Group::of_three(&Access::Loopback).await;
    group.propose("kept").await;
    for at in 0..3 {
        assert_eq!(group.serves(at, "/readyz", "ready").await, 200);
    }
    for (at, id) in (1..=3).enumerate() {
        group.nodes[at].0.shutdown().await.unwrap();
        group.start(id, None, &Access::Loopback).await;
        assert_eq!(group.serves(at + 3, "/readyz", "ready").await, 200);
        let (node, state) = &group.nodes[at + 3];
        assert_eq!(*state.0.lock().unwrap(), "kept");
        let raft = node.status().await.unwrap().raft;
        assert_eq!(raft.membership.incarnation(raft.id), Some(raft.incarnation));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_just_lost_its_followers_is_not_ready() {
    let group = Group::of_three(&Access::Loopback).await;
    group.done(&["transfer", "1"], "node 1 leads").await;
    group.serves(0, "/readyz", "ready").await;
    for (node, _) in &group.nodes[1..] {
        node.shutdown().await.unwrap();
    }
    assert_eq!(group.serves(0, "/readyz", "").await, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_a_recovery_has_given_up_are_not_ready_and_give_no_backup() {
    let (mut group, disk) = (Group::empty(), MemoryStores::new());
    let founders = Membership::of_voters([(1, "a:1"), (2, "b:1"), (3, "c:1")]).unwrap();
    for id in 1..=2 {
        group
            .start(id, Some(founders.clone()), &Access::Loopback)
            .await;
    }
    group
        .start_on(3, disk.open(), Some(founders), Access::Loopback.into())
        .await;
    group.until(&["status"], "healthy").await;
    group.serves(2, "/readyz", "ready").await;
    group.done(&["transfer", "1"], "node 1 leads").await;
    group.nodes.remove(2).0.shutdown().await.unwrap();
    group.addresses.remove(2);
    group.propose("given up").await;

    let mut stores = disk.open();
    let plan = plan(&stores, None).unwrap();
    force_membership(&mut stores, &plan).unwrap();
    group.network = Network::new();
    let options = AdminOptions::new(Access::Loopback).others(group.addresses.clone());
    group.start_on(3, stores, None, options).await;
    assert_eq!(group.serves(2, "/readyz", "ready").await, 200);
    group.nodes[2].0.propose("recovered").await.unwrap();
    assert_eq!(group.serves(0, "/readyz", "given up").await, 503);

    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("backup");
    group
        .done(&["backup", file.to_str().unwrap()], "wrote")
        .await;
    assert!(std::fs::read(file).unwrap().ends_with(b"recovered"));
    group.done(&["settings"], "node 3").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_url_is_not_blamed_on_the_group() {
    let group = Group::of_three(&Access::Loopback).await;
    let url = &group.addresses[0];
    for (wrong, words) in [
        (url.replace("/raft", ""), "404"),
        (format!("{url}/page"), "404"),
        (url.replace("http:", "https:"), "CA certificate"),
    ] {
        let output = group.raftctl(&["status", "--nodes", &wrong]).await;
        let said = says(&output, 1, words);
        assert!(!said.contains("UNAVAILABLE"), "{said}");
    }
}
