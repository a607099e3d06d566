//! `raftctl` on a running group: what an operator does to it, one command after the other.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output, Stdio};

use bytes::Bytes;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, ReadMode};
use raft_core::recover::{force_membership, plan};
use raft_core::store::Stores;
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::common::{
    Last, fetch, leader_of, listen, output_of, raftctl, said, says, serve_by_axum, tokens,
    unhurried, until, voters,
};

/// Nodes of one process, each with its admin API on axum's own server. They do not know each other's URLs.
struct Group {
    network: Network,
    nodes: Vec<(Node, Last)>,
    addresses: Vec<String>,
    /// The working directory of `raftctl`.
    place: TempDir,
}

impl Group {
    fn empty() -> Self {
        Self {
            network: Network::new(),
            nodes: Vec::new(),
            addresses: Vec::new(),
            place: tempfile::tempdir().unwrap(),
        }
    }

    async fn of_three(access: &Access) -> Self {
        let mut group = Self::empty();
        for id in 1..=3 {
            group.start(id, Some(voters(3)), access).await;
        }
        let status = async || group.raftctl("status --token look").await;
        until(status, |status| status.stdout.starts_with(b"healthy")).await;
        group
    }

    async fn start(&mut self, id: u64, founders: Option<Membership>, access: &Access) {
        let (stores, options) = (MemoryStores::new().open(), access.clone().into());
        self.start_on(id, stores, founders, options).await;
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
        let (listener, url) = listen("http", "/raft").await;
        serve_by_axum(listener, &node, options);
        self.addresses.push(url);
        self.nodes.push((node, state));
    }

    fn command(&self, words: &str) -> Command {
        let mut command = raftctl(words);
        command
            .env("RAFT_NODES", self.addresses.join(","))
            .current_dir(&self.place);
        command
    }

    async fn raftctl(&self, words: &str) -> Output {
        output_of(self.command(words)).await
    }

    /// Runs `raftctl`, which must succeed and say this.
    async fn done(&self, command: &str, words: &str) -> String {
        says(&self.raftctl(command).await, 0, words)
    }

    /// Runs `raftctl`, which must fail and say this.
    async fn fails(&self, command: &str, words: &str) -> String {
        says(&self.raftctl(command).await, 1, words)
    }

    /// Runs `raftctl status` until it says this.
    async fn status_says(&self, words: &str) {
        let status = async || said(&self.raftctl("status").await);
        until(status, |said| said.contains(words)).await;
    }

    /// Asks a node for a path of its API until the body has these words. Returns the status.
    async fn serves(&self, at: usize, path: &str, words: &str) -> u16 {
        let (client, url) = (HttpClient::new(), format!("{}{path}", self.addresses[at]));
        let look = async || fetch(&client, &url).await;
        until(look, |(_, body)| body.contains(words)).await.0
    }

    async fn propose(&self, command: &'static str) {
        let nodes: Vec<Node> = self.nodes.iter().map(|(node, _)| node.clone()).collect();
        leader_of(&nodes).await.propose(command).await.unwrap();
    }

    async fn state(&self, at: usize) -> Bytes {
        let (node, machine) = &self.nodes[at];
        node.read_barrier(ReadMode::Linearizable).await.unwrap();
        machine.state()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_is_looked_after() {
    let mut group = Group::of_three(&Access::Loopback).await;
    group.done("status", "healthy, can lose 1 more node").await;
    group.propose("before").await;

    group.start(4, None, &Access::Loopback).await;
    group.done("add 4 d:1", "node 4 is a member").await;
    group.done("transfer 4", "node 4 leads").await;
    group.done("demote 1", "node 1 is a learner").await;
    group.done("promote 1", "node 1 votes").await;
    group.done("remove 3", "node 3 is removed").await;
    group.fails("remove 3", "node 3 is not a member").await;
    let late = "remove 4 --unchanged-since 1.1";
    group.fails(late, "read it again and retry").await;
    let leader = group.nodes[3].0.watch().borrow().leader;
    assert_eq!(leader, Some(4.into()), "a refused change moves no leader");
    group.start(5, None, &Access::Loopback).await;
    group.done("replace 2 5 e:1", "has replaced node 2").await;

    group.done("set-address 5 e:2", "node 5 is at e:2").await;
    group.done("priority 4 90", "node 4 has priority 90").await;
    group.done("transfer 4", "node 4 leads").await;
    let drained = group.done("drain 4", "To undo this: priority 4 90");
    assert!(drained.await.contains(" leads\n"), "another node leads");

    group.done("snapshot", "the snapshot is taken").await;

    group.done("backup file", "wrote").await;
    let mode = std::fs::metadata(group.place.path().join("file"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o077, 0, "only the owner reads a backup");
    group.propose("after").await;
    group.done("restore file", "nothing was changed").await;
    assert_eq!(group.state(3).await, "after");
    group
        .done("restore file --yes", "is the state of the group")
        .await;
    for at in [0, 3, 4] {
        assert_eq!(group.state(at).await, "before");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_running_nodes_are_shown_and_changed() {
    let group = Group::of_three(&Access::Loopback).await;
    let shown = group.done("settings", "node 1").await;
    let shown = Vec::from_iter(shown.split(' ').filter(|word| !word.is_empty())).join(" ");
    for line in [
        "\nsnapshot_entries 100000 may change\n",
        "\nlease_reads false fixed\n",
    ] {
        assert!(shown.contains(line), "{shown}");
    }

    let one = "settings snapshot_interval=5m reads_max=7";
    let expected = "node 1: reads_max 65536 -> 7, snapshot_interval off -> 5m";
    group.done(one, expected).await;
    let slower = "settings --all election_timeout=3s reads_max=7";
    let done = group.done(slower, "this lasts until a node restarts").await;
    assert!(
        done.contains("node 1: election_timeout 2s -> 3s\n"),
        "{done}"
    );
    for (node, _) in &group.nodes {
        assert_eq!(node.config().reads_max, 7);
        assert_eq!(node.config().election_timeout.as_secs(), 3);
    }

    for (change, words) in [
        ("lease_reads=true", "needs a restart"),
        ("election_timeout=1", "for example"),
        ("elections=1", "unknown field `elections`"),
        ("heartbeat_interval=2s", "must be at least 3 times"),
    ] {
        group.fails(&format!("settings {change}"), words).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_printed_as_they_happen() {
    let group = Group::of_three(&Access::Loopback).await;
    let mut command = group.command("events --follow");
    let mut events = command.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(events.stdout.take().unwrap()).lines();
    let mut lines = lines.map_while(Result::ok);
    // The past comes at once, so the command has looked when it has said something.
    let first = spawn_blocking(move || (lines.next(), lines));
    let (first, mut lines) = first.await.unwrap();
    assert!(first.is_some());
    let leader = group.nodes[0].0.watch().borrow().leader.unwrap().get();
    let next = if leader == 3 { 2 } else { 3 };
    group.done(&format!("transfer {next}"), "leads").await;
    let news = format!("leadership_changed: node {next} leads in term");
    let read = spawn_blocking(move || lines.any(|line| line.contains(&news)));
    assert!(read.await.unwrap());
    // The events are also there for a person who comes later.
    let news = format!("node {next} leads in term");
    group.done("events", &news).await;
    events.kill().unwrap();
    events.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_is_founded_by_command() {
    let mut group = Group::empty();
    let alone = voters(1);
    group.start(1, Some(alone), &Access::Loopback).await;
    group.fails("status", "UNAVAILABLE").await;
    group.done("found", "the group is bootstrapped").await;
    let can_lose_none = "healthy, cannot lose another node";
    group.done("status", can_lose_none).await;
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
    group.fails("status", "UNAVAILABLE").await;
    group
        .fails("remove 2 --within 5s", "none of these nodes leads")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_for_looking_changes_nothing() {
    let group = Group::of_three(&tokens("look", "change")).await;

    group.done("backup file --token change", "wrote").await;
    for command in ["status", "drain 1", "restore file --yes"] {
        let said = group.fails(command, "send a token").await;
        let blames_group = said.contains("UNAVAILABLE") || said.contains("leads");
        assert!(!blames_group, "{said}");
    }
    group.done("status --token look", "healthy").await;
    group
        .fails("remove 3 --token look", "this token may only read")
        .await;
    group.done("remove 3 --token change", "is removed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_takes_too_long_is_not_said_to_be_undone() {
    let group = Group::of_three(&Access::Loopback).await;
    // Nobody runs node 9, so it never catches up.
    let late = "add 9 i:1 --within 5s";
    group.fails(late, "may still be carried out").await;
    group
        .status_says("a membership change is in progress")
        .await;
    group.done("abort", "the change is aborted").await;
}

/// The system accepts the connections of a frozen process, and nothing answers them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_waits_for_a_frozen_node_for_ever() {
    let mut group = Group::of_three(&Access::Loopback).await;
    let (_frozen, url) = listen("http", "/raft").await;
    group.addresses.insert(0, url);
    let backup = "backup file";
    let (backup, change) = tokio::join!(group.raftctl(backup), group.raftctl("remove 3"));
    says(&backup, 0, "wrote");
    says(&change, 1, "has not responded to health checks");
    says(&change, 1, "may still be carried out");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_the_quorum_needs_is_not_safe_to_stop_or_to_remove() {
    let group = Group::of_three(&Access::Loopback).await;
    group.done("transfer 1", "node 1 leads").await;
    group
        .done("can-stop 2 --within 60s", "node 2 can be stopped")
        .await;
    group.serves(0, "/can-stop?node=2", "\"safe\":true").await;

    group.nodes[2].0.shutdown().await.unwrap();
    group.status_says("node 3 (c:1) was not heard").await;
    let needed = "do not stop node 2: the group would lose its quorum (node 3 was not heard";
    group.fails("can-stop 2", needed).await;
    group
        .serves(0, "/can-stop", "\"node\":1,\"safe\":false")
        .await;
    group.done("can-stop 3", "can be stopped").await;
    group.done("drain 2", &format!("warning: {needed}")).await;
    let no_quorum = "without node 1, the remaining voters do not form a quorum";
    group.fails("remove 1", no_quorum).await;
    group.fails("demote 1", no_quorum).await;
    assert_eq!(group.nodes[0].0.watch().borrow().leader, Some(1.into()));
    group
        .done("remove 3", "warning: without node 3, the group cannot lose")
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
        assert_eq!(state.state(), "kept");
        let raft = node.status().await.unwrap().raft;
        assert_eq!(raft.membership.incarnation(raft.id), Some(raft.incarnation));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_just_lost_its_followers_is_not_ready() {
    let group = Group::of_three(&Access::Loopback).await;
    group.done("transfer 1", "node 1 leads").await;
    group.serves(0, "/readyz", "ready").await;
    for (node, _) in &group.nodes[1..] {
        node.shutdown().await.unwrap();
    }
    assert_eq!(group.serves(0, "/readyz", "").await, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_a_recovery_has_given_up_are_not_ready_and_give_no_backup() {
    let (mut group, disk) = (Group::empty(), MemoryStores::new());
    for id in 1..=2 {
        group.start(id, Some(voters(3)), &Access::Loopback).await;
    }
    group
        .start_on(3, disk.open(), Some(voters(3)), Access::Loopback.into())
        .await;
    group.status_says("healthy").await;
    group.serves(2, "/readyz", "ready").await;
    group.done("transfer 1", "node 1 leads").await;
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

    group.done("backup file", "wrote").await;
    let backup = std::fs::read(group.place.path().join("file"));
    assert!(backup.unwrap().ends_with(b"recovered"));
    group.done("settings", "node 3").await;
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
        let said = group.fails(&format!("status --nodes {wrong}"), words).await;
        assert!(!said.contains("UNAVAILABLE"), "{said}");
    }
}
