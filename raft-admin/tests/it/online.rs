//! `raftctl` on a running group: what an operator does to it, one command after the other.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use axum::Router;
use axum::http::StatusCode;
use axum::middleware::map_response;
use axum::routing::post;
use bytes::Bytes;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions, Problem};
use raft_core::host::GroupError;
use raft_core::id::GroupId;
use raft_core::memory::Network;
use raft_core::node::{NodeEvent, ReadMode};
use raft_core::recover::{force_membership, plan};
use raft_test_support::{Disk, cluster_test, event, is_hosted, succeeds};
use tokio::task::spawn_blocking;

use crate::common::{
    Last, fetch, listen, output_of, post_json, raftctl, said, says, serve, tokens, until,
};
use crate::group::{Group, route};

/// Three voters, each with its admin API on axum's own server. They do not know each other's URLs.
async fn three(access: &Access) -> Group {
    let mut group = Group::without_apis(3).await;
    for id in 1..=3 {
        group.serve_by_axum(id, |_| access.clone().into()).await;
    }
    let status = async || group.raftctl("status --token look").await;
    until(status, |status| status.stdout.starts_with(b"healthy")).await;
    group
}

/// Starts a node on an empty disk.
async fn start(group: &mut Group, id: u64) {
    group.disks.insert(id, Disk::default());
    group.start_replica(id, Last::default()).await;
    group.serve_by_axum(id, |_| Access::Loopback.into()).await;
}

/// Runs `raftctl status` until it says this.
async fn status_says(group: &Group, words: &str) {
    let status = async || said(&group.raftctl("status").await);
    until(status, |said| said.contains(words)).await;
}

/// Asks an API for a route of the group until the body has these words. Returns the status.
async fn serves(group: &Group, at: usize, path: &str, words: &str) -> u16 {
    let client = HttpClient::new();
    let url = route(&group.urls[at], path);
    let look = async || fetch(&client, &url).await;
    until(look, |(_, body)| body.contains(words)).await.0
}

async fn propose(group: &Group, command: &'static str) {
    succeeds(group.node(group.leader().await).propose(command)).await;
    group.become_idle().await;
}

async fn state(group: &Group, id: u64) -> Bytes {
    succeeds(group.node(id).read_barrier(ReadMode::Linearizable)).await;
    group.machines[&id].state()
}

#[cluster_test(worker_threads = 2)]
async fn a_group_is_looked_after() {
    let mut group = three(&Access::Loopback).await;
    group.done("status", "healthy, can lose 1 more node").await;
    propose(&group, "before").await;

    start(&mut group, 4).await;
    group.done("add 4 d:1", "node 4 is a member").await;
    group.done("transfer 4", "node 4 leads").await;
    group.done("demote 1", "node 1 is a learner").await;
    group.done("promote 1", "node 1 votes").await;
    group.done("remove 3", "node 3 is removed").await;
    group.fails("remove 3", "node 3 is not a member").await;
    let late = "remove 4 --unchanged-since 1.1";
    group.fails(late, "read it again and retry").await;
    let leader = group.node(4).watch().borrow().leader;
    assert_eq!(leader, Some(4.into()), "a refused change moves no leader");
    start(&mut group, 5).await;
    group.done("replace 2 5 e:1", "has replaced node 2").await;

    group.done("set-address 5 e:2", "node 5 is at e:2").await;
    group.done("priority 4 90", "node 4 has priority 90").await;
    group.done("transfer 4", "node 4 leads").await;
    let drained = group.done("drain 4", "To undo this: priority 4 90");
    assert!(drained.await.contains(" leads\n"), "another node leads");
    group
        .done("drain 4", "default priority: priority 4 100")
        .await;

    group.done("snapshot", "the snapshot is taken").await;

    group.done("backup file", "wrote").await;
    let mode = std::fs::metadata(group.place.path().join("file"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o077, 0, "only the owner reads a backup");
    propose(&group, "after").await;
    group.done("restore file", "nothing was changed").await;
    assert_eq!(state(&group, 4).await, "after");
    group
        .done("restore file --yes", "is the state of the group")
        .await;
    for id in [1, 4, 5] {
        assert_eq!(state(&group, id).await, "before");
    }
}

#[cluster_test(worker_threads = 2)]
async fn settings_of_running_nodes_are_shown_and_changed() {
    let group = three(&Access::Loopback).await;
    let shown = group.done("settings", "node 1").await;
    let shown = Vec::from_iter(shown.split(' ').filter(|word| !word.is_empty())).join(" ");
    for line in [
        "\nsnapshot_entries auto may change\n",
        "\nlease_reads false fixed\n",
    ] {
        assert!(shown.contains(line), "{shown}");
    }

    let one = "settings snapshot_interval=5m reads_max=7";
    let expected = "node 1: reads_max 65536 -> 7, snapshot_interval off -> 5m";
    group.done(one, expected).await;
    let all = "settings --all snapshot_entries=9 reads_max=7";
    let done = group.done(all, "this lasts until a node restarts").await;
    assert!(
        done.contains("node 1: snapshot_entries 99999 -> 9\n"),
        "{done}"
    );
    for id in 1..=3 {
        assert_eq!(group.node(id).config().reads_max, 7);
        assert_eq!(group.node(id).config().snapshot_entries, 9);
    }
    let slower = "settings --all election_timeout=3s";
    match is_hosted() {
        true => group.fails(slower, "the same for all groups").await,
        false => {
            group
                .done(slower, "node 3: election_timeout 2s -> 3s")
                .await
        }
    };

    for (change, words) in [
        ("lease_reads=true", "needs a restart"),
        ("election_timeout=1", "for example"),
        ("elections=1", "unknown field `elections`"),
        ("heartbeat_interval=2s", "must be at least 3 times"),
    ] {
        group.fails(&format!("settings {change}"), words).await;
    }
}

#[cluster_test(worker_threads = 2, lone = "a host keeps no past events of a group")]
async fn events_are_printed_as_they_happen() {
    let group = three(&Access::Loopback).await;
    group.done("transfer 2", "leads").await;
    let mut command = group.command("events --follow");
    let mut events = command.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(events.stdout.take().unwrap()).lines();
    let mut lines = lines.map_while(Result::ok);
    // The past comes at once, so the command has looked when it has said something.
    let first = spawn_blocking(move || (lines.next(), lines));
    let (first, mut lines) = first.await.unwrap();
    assert!(first.is_some());
    let leader = group.node(1).watch().borrow().leader.unwrap().get();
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

#[cluster_test(
    worker_threads = 2,
    lone = "a host bootstraps a group when it creates it"
)]
async fn a_single_node_is_founded_by_command() {
    let mut group = Group::unstarted(1);
    start(&mut group, 1).await;
    group.fails("status", "UNAVAILABLE").await;
    group.done("found", "the group is bootstrapped").await;
    let can_lose_none = "healthy, cannot lose another node";
    group.done("status", can_lose_none).await;
}

#[cluster_test(worker_threads = 2)]
async fn a_group_without_a_majority_is_called_unavailable() {
    let group = three(&Access::Loopback).await;
    for id in [2, 3] {
        group.node(id).shutdown().await.unwrap();
    }
    let mut leadership = group.node(1).watch();
    let is_alone = leadership.wait_for(|now| now.leader.is_none());
    is_alone.await.unwrap();
    group.fails("status", "UNAVAILABLE").await;
    group
        .fails("remove 2 --within 5s", "none of these nodes leads")
        .await;
}

#[cluster_test(worker_threads = 2)]
async fn a_dead_node_has_one_row_in_the_status() {
    let mut group = Group::start(3, 0, &Access::Loopback).await;
    let dead_url = group.urls[2].clone();
    serves(&group, 0, "/cluster", &dead_url).await;

    group.stop_node(3).await;
    group.close_api(3);
    let status = async || said(&group.raftctl("status").await);
    let status = until(status, |said| said.contains("\n3     ?")).await;
    assert!(!status.contains("\n?"), "{status}");
}

#[cluster_test(worker_threads = 2)]
async fn the_two_changes_of_a_repair_have_different_texts() {
    let mut group = three(&Access::Loopback).await;
    group.done("transfer 1", "node 1 leads").await;
    let mut events = group.node(1).events();

    group.stop_node(3).await;
    start(&mut group, 3).await;

    let mut next_text = async || {
        let text = |event: &NodeEvent| match event {
            NodeEvent::MembershipChanged { membership, .. } => Some(format!("{membership:#}")),
            _ => None,
        };
        event(&mut events, text).await
    };
    assert_eq!(next_text().await, "voters 1,2,3 (node 3 has no vote yet)");
    assert_eq!(next_text().await, "voters 1,2,3");

    if !is_hosted() {
        let reported = "voters 1,2,3 (node 3 has no vote yet), by entry";
        serves(&group, 0, "/cluster", reported).await;
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_token_for_looking_changes_nothing() {
    let group = three(&tokens("look", "change")).await;

    group.done("backup file --token change", "wrote").await;
    for command in ["status", "drain 1", "restore file --yes"] {
        let said = group.fails(command, "send a token").await;
        let blames_group = said.contains("UNAVAILABLE") || said.contains("leads");
        assert!(!blames_group, "{said}");
        assert!(said.contains("see --token"), "{said}");
    }
    group.done("status --token look", "healthy").await;
    group
        .fails("remove 3 --token look", "this token may only read")
        .await;
    group.done("remove 3 --token change", "is removed").await;
}

#[cluster_test(worker_threads = 2)]
async fn a_change_that_takes_too_long_is_not_said_to_be_undone() {
    let group = three(&Access::Loopback).await;
    // Nobody runs node 9, so it never catches up.
    let late = "add 9 i:1 --within 5s";
    group.fails(late, "may still be carried out").await;
    status_says(&group, "a membership change is in progress").await;
    group.done("abort", "the change is aborted").await;
}

#[cluster_test(worker_threads = 2)]
async fn the_leader_leaves_with_a_second_voter_and_does_not_hand_over_to_that_one() {
    let group = Group::start(5, 0, &Access::Loopback).await;
    group.done("wait", "healthy").await;
    // Node 2 is the best successor, and node 1 is its best one.
    group.done("priority 1 200", "").await;
    group.done("priority 2 150", "").await;
    let term = async || succeeds(group.node(3).status()).await.raft.leadership.term;
    let before = term().await;

    let url = route(&group.urls[2], "/members");
    let request = post_json(&url, r#"{"remove": [1, 2]}"#);
    let response = HttpClient::new().send(request).await.unwrap();

    assert_eq!(response.status(), StatusCode::OK);
    status_says(&group, "healthy").await;
    assert_eq!(term().await, before.next());
}

/// The system accepts the connections of a frozen process, and nothing answers them.
#[cluster_test(worker_threads = 2)]
async fn no_command_waits_for_a_frozen_node_for_ever() {
    let mut group = three(&Access::Loopback).await;
    let (_frozen, url) = listen("http", "/raft").await;
    group.urls.insert(0, url);
    let backup = "backup file";
    let (backup, change) = tokio::join!(group.raftctl(backup), group.raftctl("remove 3"));
    says(&backup, 0, "wrote");
    if is_hosted() {
        // The command first looks for a host that has the group, so it never sends the change there.
        says(&change, 0, "node 3 is removed");
        return;
    }
    says(&change, 1, "has not responded to health checks");
    says(&change, 1, "may still be carried out");
}

#[cluster_test(worker_threads = 2)]
async fn a_node_that_the_quorum_needs_is_not_safe_to_stop_or_to_remove() {
    let group = three(&Access::Loopback).await;
    group.done("transfer 1", "node 1 leads").await;
    group
        .done("can-stop 2 --within 60s", "node 2 can be stopped")
        .await;
    serves(&group, 0, "/can-stop?node=2", "\"safe\":true").await;

    group.node(3).shutdown().await.unwrap();
    status_says(&group, "node 3 (c:1) was not heard").await;
    let needed = "do not stop node 2: the group would lose its quorum (node 3 was not heard";
    group.fails("can-stop 2", needed).await;
    serves(&group, 0, "/can-stop", "\"node\":1,\"safe\":false").await;
    group.done("can-stop 3", "can be stopped").await;
    group.done("drain 2", &format!("warning: {needed}")).await;
    let no_quorum = "the remaining voters do not form a quorum";
    group.fails("remove 1", no_quorum).await;
    group.fails("demote 1", no_quorum).await;
    assert_eq!(group.node(1).watch().borrow().leader, Some(1.into()));
    group
        .done("remove 3", "warning: without node 3, the group cannot lose")
        .await;
}

#[cluster_test(worker_threads = 2)]
async fn disks_can_be_replaced_in_turn_as_soon_as_each_node_is_ready() {
    let mut group = three(&Access::Loopback).await;
    propose(&group, "kept").await;
    for at in 0..3 {
        assert_eq!(serves(&group, at, "/readyz", "ready").await, 200);
    }
    for (at, id) in (1..=3).enumerate() {
        group.stop_node(id).await;
        start(&mut group, id).await;
        assert_eq!(serves(&group, at + 3, "/readyz", "ready").await, 200);
        let node = group.node(id);
        assert_eq!(group.machines[&id].state(), "kept");
        let raft = node.status().await.unwrap().raft;
        assert_eq!(raft.membership.incarnation(raft.id), Some(raft.incarnation));
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_leader_that_has_just_lost_its_followers_is_not_ready() {
    let group = three(&Access::Loopback).await;
    group.done("transfer 1", "node 1 leads").await;
    serves(&group, 0, "/readyz", "ready").await;
    for id in [2, 3] {
        group.node(id).shutdown().await.unwrap();
    }
    assert_eq!(serves(&group, 0, "/readyz", "").await, 503);
}

#[cluster_test(worker_threads = 2)]
async fn nodes_that_a_recovery_has_given_up_are_not_ready_and_give_no_backup() {
    let mut group = three(&Access::Loopback).await;
    serves(&group, 2, "/readyz", "ready").await;
    group.done("transfer 1", "node 1 leads").await;
    group.stop_node(3).await;
    group.urls.remove(2);
    propose(&group, "given up").await;

    let mut stores = group.disks[&3].open_replica();
    let plan = plan(&stores, None).unwrap();
    force_membership(&mut stores, &plan).unwrap();
    group.network = Network::new();
    let options = AdminOptions::new(Access::Loopback).others(group.urls.clone());
    drop(stores);
    group.start_replica(3, Last::default()).await;
    group.serve_by_axum(3, |_| options).await;
    assert_eq!(serves(&group, 2, "/readyz", "ready").await, 200);
    group.node(3).propose("recovered").await.unwrap();
    assert_eq!(serves(&group, 0, "/readyz", "given up").await, 503);

    group.done("backup file", "wrote").await;
    let backup = std::fs::read(group.place.path().join("file"));
    assert!(backup.unwrap().ends_with(b"recovered"));
    group.done("settings", "node 3").await;
}

#[cluster_test(worker_threads = 2)]
async fn a_wrong_url_is_not_blamed_on_the_group() {
    let group = three(&Access::Loopback).await;
    let url = &group.urls[0];
    let service = serve(Router::new().layer(map_response(Problem::complete))).await;
    let needs_tls = serve(Router::new().fallback(async || StatusCode::BAD_REQUEST)).await;
    for (wrong, words) in [
        (url.replace("/raft", ""), "404"),
        (format!("{url}/page"), "404"),
        (service, "ends with /raft"),
        (needs_tls, "needs https://"),
        (url.replace("http:", "https:"), "CA certificate"),
    ] {
        let said = group.fails(&format!("status --nodes {wrong}"), words).await;
        assert!(!said.contains("UNAVAILABLE"), "{said}");
    }
}

/// A host deletes its replica some time after its removal, perhaps between two requests of one command.
#[tokio::test]
async fn a_command_passes_over_a_host_that_has_just_deleted_its_replica() {
    let no_replica = async || Problem::from(GroupError::Unknown(GroupId::new(0)));
    let removed = serve(Router::new().route("/snapshot", post(no_replica))).await;
    let taken = async || r#"{"last": 9, "bytes": 0}"#;
    let leader = serve(Router::new().route("/snapshot", post(taken))).await;
    let both = raftctl(&format!("snapshot --nodes {removed},{leader}"));
    says(&output_of(both).await, 0, "the snapshot is taken");
    let alone = raftctl(&format!("snapshot --nodes {removed}"));
    says(
        &output_of(alone).await,
        1,
        "raftctl: this host has no replica",
    );
}

#[cfg(target_os = "linux")]
#[cluster_test]
async fn a_change_may_be_the_first_request_to_a_server_of_a_different_kind() {
    for command in ["snapshot", "settings snapshot_entries=12345", "backup file"] {
        let mut group = Group::without_apis(2).await;
        propose(&group, "state").await;
        let leader = group.leader().await;
        group
            .serve_by_axum(leader, |_| Access::Loopback.into())
            .await;

        group.done(command, "").await;
    }
}

#[tokio::test]
async fn the_command_token_prints_only_a_token_that_is_of_use() {
    let run = async |url: &str| output_of(raftctl(&format!("token --nodes {url}"))).await;
    let no_json = async || Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "refused", &"no");
    let api = Router::new().route("/nodes", post(no_json));
    let guarded =
        |access: Access| serve(access.guard(api.clone(), raft_admin::server::Right::Operate));

    says(&run(&guarded(Access::Loopback).await).await, 0, "");
    let with_access = guarded(tokens("reader", "operator")).await;
    says(&run(&with_access).await, 1, "operate_token");
    says(&run(&serve(api.clone()).await).await, 1, "needs no token");

    let (_frozen, url) = listen("http", "/raft").await;
    says(&run(&url).await, 1, "does not answer");
}

#[cfg(target_os = "linux")]
#[cluster_test]
async fn the_process_at_a_peers_url_needs_no_local_token_only_while_that_url_needs_none() {
    use std::sync::Arc;
    use std::sync::atomic::Ordering::SeqCst;
    use std::sync::atomic::{AtomicU16, AtomicU32};

    use axum::http::HeaderMap;

    let group = Group::start(2, 0, &Access::Loopback).await;
    let (api, client) = (&group.urls[0], HttpClient::new());

    // This process plays node 9, or a proxy before it.
    let peer = Arc::new((AtomicU16::new(401), AtomicU32::new(0)));
    let state = Arc::clone(&peer);
    let answer = move |headers: HeaderMap| {
        let (status, probes) = &*state;
        probes.fetch_add(u32::from(!headers.contains_key("content-type")), SeqCst);
        let status = StatusCode::from_u16(status.load(SeqCst)).unwrap();
        std::future::ready(Problem::new(status, "refused", &"no"))
    };
    let url = serve(Router::new().route("/nodes", post(answer))).await;
    let news = serde_json::json!({
        "from": 9,
        "cluster": group.cluster_id.to_string(),
        "group": 0,
        "known": { "9": { "url": url, "since": 1 } },
        "library": "0.2.0",
    });
    let announcement = post_json(&format!("{api}/nodes"), &news.to_string());
    assert_eq!(client.send(announcement).await.unwrap().status(), 200);

    let without_token = async |mut request: axum::extract::Request| {
        request.extensions_mut().clear();
        client.send(request).await.unwrap().status()
    };
    for path in ["/healthz", "/status"] {
        let request = crate::common::get_request(route(api, path));
        assert_eq!(without_token(request).await, 200);
    }
    assert_eq!(peer.1.load(SeqCst), 0);

    // A rollback and an upgrade take effect without an announcement.
    for (of_peer, expected) in [(401, 401), (415, 200), (401, 401), (403, 401), (502, 401)] {
        peer.0.store(of_peer, SeqCst);
        let request = post_json(&route(api, "/snapshot"), "{}");
        assert_eq!(without_token(request).await, expected, "{of_peer}");
    }
}
