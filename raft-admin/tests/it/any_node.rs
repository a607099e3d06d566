//! A group whose nodes have told each other the URLs of their admin APIs: each answers for all.

#![cfg(feature = "certs")]

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::routing::{get, post};
use futures_util::future::{join, join_all};
use raft_admin::autopilot::{Autopilot, Mode};
use raft_admin::certs::{make, section};
use raft_admin::health::HealthState;
use raft_admin::http::{Credentials, HttpClient, HttpServer};
use raft_admin::server::{
    Access, AdminOptions, Certificates, ClusterReport, Problem, Transferred, router,
};
use raft_core::id::ClusterId;
use raft_core::memory::Network;
use raft_core::node::ReadMode;
use raft_core::units::HumanDuration;
use raft_test_support::{cluster_test, is_hosted};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;
use tower_service::Service as _;

use crate::common::{
    Last, get_request, listen, output_of, post_json, says, serve, text_of, tokens, until,
};
use crate::group::{Group, raftctl_at, route};

/// Less than the pause between two rounds of a node that knows all others.
const SOON: Duration = Duration::from_secs(20);
const CLUSTER: ClusterId = ClusterId::from_name("orders");

/// Three voters with certificates. Each knows only the URL of the node before it.
async fn three() -> Group {
    three_with(|options| options).await
}

async fn three_with(more: impl Fn(AdminOptions) -> AdminOptions) -> Group {
    let mut group = Group::without_apis(3).await;
    make("orders", &[1, 2, 3, 4], group.place.path(), 30).unwrap();
    for id in 1..=3 {
        serve_with_tls(&mut group, id, &more).await;
    }
    group
}

/// Starts node 4, which waits to be added.
async fn start_spare(group: &mut Group, more: impl FnOnce(AdminOptions) -> AdminOptions) {
    group.start_replica(4, Last::default()).await;
    serve_with_tls(group, 4, more).await;
}

async fn serve_with_tls(
    group: &mut Group,
    id: u64,
    more: impl FnOnce(AdminOptions) -> AdminOptions,
) {
    let (listener, url) = listen("https", "/raft").await;
    let credentials = credentials(group, id);
    let access = Access::Certificates(Certificates {
        writers: Vec::new(),
        cluster: CLUSTER,
        operators: vec!["alice".into()],
    });
    let options = AdminOptions::new(access)
        .url(&url)
        .others(group.urls.last())
        .credentials(Arc::clone(&credentials));
    group.serve(
        id,
        HttpServer::new(listener).tls(credentials),
        more(options),
    );
    group.urls.push(url);
}

fn credentials(group: &Group, id: u64) -> Arc<Credentials> {
    Credentials::load(section(group.place.path(), id)).unwrap()
}

async fn ask<T: DeserializeOwned>(group: &Group, at: usize, request: Request) -> (StatusCode, T) {
    let client = HttpClient::of_node(credentials(group, 4), CLUSTER);
    let (mut parts, body) = request.into_parts();
    parts.uri = route(&group.urls[at], parts.uri.path()).parse().unwrap();
    let answer = client.send(Request::from_parts(parts, body)).await.unwrap();
    let status = answer.status();
    let text = text_of(answer).await;
    (status, serde_json::from_str(&text).expect(&text))
}

/// The answer of `at` as soon as it knows enough.
async fn survey(
    group: &Group,
    at: usize,
    is_complete: impl Fn(&ClusterReport) -> bool,
) -> ClusterReport {
    let look = async || ask(group, at, get_request("/cluster")).await.1;
    until(look, is_complete).await
}

fn three_are_healthy(report: &ClusterReport) -> bool {
    reports(report) == 3 && report.health.state == HealthState::Healthy
}

fn reports(report: &ClusterReport) -> usize {
    report
        .nodes
        .iter()
        .filter(|node| node.report.is_some())
        .count()
}

#[cluster_test(worker_threads = 2)]
async fn every_node_answers_for_all() {
    let mut group = three().await;
    for at in 0..3 {
        let report = survey(&group, at, three_are_healthy).await;
        assert_eq!(report.nodes[1].address, "b:1");
    }

    // Any node finds the leader, and hands over even if it has to leave itself.
    for leader in [2, 3, 1] {
        let request = post_json("/transfer", &format!("{{\"to\": {leader}}}"));
        let (status, done) = ask::<Transferred>(&group, 0, request).await;
        assert_eq!((status, done.leader), (StatusCode::OK, leader));
    }
    for at in 0..3 {
        let report = survey(&group, at, three_are_healthy).await;
        let mut events = report.nodes.iter().flat_map(|node| &node.events);
        // A host keeps no past events of a group.
        assert_eq!(
            events.any(|event| event.kind == "leadership_changed"),
            !is_hosted()
        );
    }
    start_spare(&mut group, |options| options).await;
    let joins = r#"{"add": [{"id": 4, "address": "d:1"}], "remove": [1]}"#;
    let (status, _) = ask::<Value>(&group, 2, post_json("/members", joins)).await;
    assert_eq!(status, StatusCode::OK);
    // The others may have committed the change without node 2.
    group
        .node(2)
        .read_barrier(ReadMode::Linearizable)
        .await
        .unwrap();
    // A lone node goes on after its removal, and a host deletes its replica.
    let running = if is_hosted() { 3 } else { 4 };
    let has_all =
        |it: &ClusterReport| reports(it) == running && it.nodes.last().unwrap().report.is_some();
    let report = survey(&group, 1, has_all).await;
    assert_eq!(report.nodes.last().unwrap().address, "d:1");
    let own = report.nodes.iter().find(|node| node.id == 2).unwrap();
    let members = own.report.as_ref().unwrap().members.iter();
    assert_eq!(Vec::from_iter(members.map(|it| it.id)), [2, 3, 4]);
}

#[cluster_test(worker_threads = 2)]
async fn the_command_line_proves_its_rights_by_a_certificate() {
    let group = three().await;
    survey(&group, 1, three_are_healthy).await;
    let files = group.place.path();
    let run = async |words: &str| {
        // One node is enough.
        let mut command = raftctl_at(&group.urls[1], words);
        command.env("RAFT_CA", "authority.pem").current_dir(files);
        output_of(command).await
    };
    says(&run("status").await, 1, "present a client certificate");
    run("certs --cluster orders --operator alice --directory .").await;
    let status = run("status --cert alice.pem --key alice.key").await;
    says(&status, 0, "healthy, can lose 1 more node");
    let drained = run("drain 1 --cert alice.pem --key alice.key").await;
    says(&drained, 0, "node 1 leads only if");
}

#[cluster_test(worker_threads = 2)]
async fn a_node_that_does_not_answer_has_a_reason() {
    let group = three().await;
    survey(&group, 0, |report| reports(report) == 3).await;
    group.node(3).shutdown().await.unwrap();
    let report = survey(&group, 0, |report| reports(report) == 2).await;
    let reason = report.nodes[2].error.as_ref().unwrap();
    assert!(reason.contains("has stopped"), "{reason}");
    // A request that no node carries out ends with an answer, however the nodes see the leader.
    group.node(2).shutdown().await.unwrap();
    let mut leadership = group.node(1).watch();
    let is_alone = leadership.wait_for(|now| now.leader.is_none());
    is_alone.await.unwrap();
    let mut once = post_json("/transfer", "{}");
    once.headers_mut()
        .insert("prefer", "wait=0".parse().unwrap());
    let (status, problem) = ask::<Problem>(&group, 0, once).await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert_eq!(problem.code, "not_leader");
}

#[cluster_test(worker_threads = 2)]
async fn a_rejection_that_quotes_a_long_body_is_shortened() {
    let group = three().await;
    let long = format!("\"{}\"", "a".repeat(1_500_000));

    for at in 0..3 {
        let (status, problem) = ask::<Problem>(&group, at, post_json("/transfer", &long)).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
        assert!(problem.message.len() <= 4096);
    }
}

/// The group has no leader until it is bootstrapped. The clock of this runtime stands still until then, so no request
/// times out.
#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn every_request_that_needs_a_leader_waits_for_one() {
    let (release, released) = std::sync::mpsc::channel::<()>();
    // A paused clock does not advance by itself while a blocking task runs.
    tokio::task::spawn_blocking(move || released.recv());

    let mut group = Group::unstarted(1);
    group.start_replica(1, Last::default()).await;
    let node = group.node(1);
    let api = group.router(1, tokens("", "secret"));

    let send = async |mut request: Request| {
        let token = "Bearer secret".parse().unwrap();
        request.headers_mut().insert("authorization", token);
        let answer = api.clone().call(request).await.unwrap();
        (answer.status().as_u16(), node.watch().borrow().leader)
    };
    let requests = [
        post_json("/members", r#"{"set_priority": [[1, 7]]}"#),
        post_json("/transfer", r#"{"to": 1}"#),
        get_request("/backup"),
        post_json("/restore", "not a backup"),
    ];

    let election = async {
        // The first attempts were made before this one, and have failed too.
        node.read_barrier(ReadMode::Linearizable).await.unwrap_err();
        node.found().await.unwrap();
        node.propose("the leader is ready").await.unwrap();
        tokio::time::resume();
    };

    let (answers, ()) = join(join_all(requests.map(send)), election).await;
    assert_eq!(
        answers,
        [200, 200, 200, 400].map(|status| (status, Some(1.into())))
    );
    drop(release);
}

#[cluster_test(worker_threads = 2, lone = "a host does not join a group by itself")]
async fn a_new_node_joins_by_itself() {
    let mut group = three().await;
    start_spare(&mut group, |options| options.join("d:1")).await;
    let votes = |report: &ClusterReport| {
        let reports = report.nodes.iter().filter_map(|node| node.report.as_ref());
        let mut members = reports.flat_map(|report| &report.members);
        members.any(|member| member.id == 4 && member.voter)
    };
    survey(&group, 0, votes).await;
    // The others soon know its URL.
    let known = survey(&group, 0, |report| reports(report) == 4);
    let report = timeout(SOON, known).await.unwrap();
    assert_eq!(report.nodes[3].address, "d:1");
}

#[cluster_test(worker_threads = 2, lone = "a host does not join a group by itself")]
async fn a_joiner_that_cannot_be_reached_blocks_no_other_change() {
    let mut group = three().await;
    survey(&group, 0, three_are_healthy).await;
    let _network = std::mem::replace(&mut group.network, Network::new());
    start_spare(&mut group, |options| options.join("d:1")).await;
    let is_added = |report: &ClusterReport| {
        report
            .leader()
            .is_some_and(|leader| leader.members.len() == 4)
    };
    let report = survey(&group, 0, is_added).await;
    let leader = report.leader().unwrap();
    assert_eq!(
        (leader.members[3].voter, &leader.changing_to),
        (false, &None)
    );
}

#[cluster_test(
    worker_threads = 2,
    lone = "the test plays a lone node outside the group"
)]
async fn a_clock_that_differs_is_reported_with_its_node() {
    let group = three().await;
    let (_, mut view) = ask::<Value>(&group, 0, get_request("/node")).await;
    let hour = 3_600_000;
    (view["id"], view["report"]["id"]) = (9.into(), 9.into());
    view["now"] = (view["now"].as_u64().unwrap() + hour).into();
    let ahead = Router::new().route("/node", get(async move || axum::Json(view)));
    let url = serve(ahead).await;
    let known = json!({"9": {"url": url, "since": 1}});
    let news = json!({"from": 9, "cluster": CLUSTER.to_string(), "group": 0, "known": known});
    ask::<Value>(&group, 0, post_json("/nodes", &news.to_string())).await;
    let look = async || ask::<Value>(&group, 0, get_request("/cluster")).await.1;
    let nodes = &until(look, |cluster| cluster["nodes"][3]["id"] == 9).await["nodes"];
    assert!(nodes[3]["clock_ahead"].as_u64().unwrap().abs_diff(hour) < hour / 2);
    assert_eq!(nodes[0]["clock_ahead"], Value::Null);
}

#[cluster_test(worker_threads = 2, lone = "a host does not join a group by itself")]
async fn a_joiner_that_stops_gives_up_its_request() {
    let group = three().await;
    let report = axum::Json(survey(&group, 0, three_are_healthy).await);
    // A leader that never completes the change. It holds a sender until its client disconnects.
    let (asked, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let members = async move |_: String| {
        let (_held, ended) = tokio::sync::oneshot::channel::<()>();
        asked.send(ended).unwrap();
        std::future::pending::<()>().await;
    };
    let nodes = async |axum::Json(mut news): axum::Json<Value>| {
        news["from"] = 1.into();
        axum::Json(news)
    };
    let leader = Router::new()
        .route("/nodes", post(nodes))
        .route("/cluster", get(async move || report))
        .route("/members", post(members));
    let url = serve(leader).await;

    let mut apart = Group::unstarted(3);
    apart.start_replica(4, Last::default()).await;
    let node = apart.node(4);
    let options = AdminOptions::new(Access::Loopback).others([url]);
    let _api = router(node.clone(), options.join("d:1"));
    let request = requests.recv().await.unwrap();
    node.shutdown().await.unwrap();
    assert!(timeout(SOON, request).await.is_ok(), "it still waits");
}

#[cluster_test(worker_threads = 2)]
async fn the_autopilot_puts_a_spare_in_the_place_of_a_dead_voter() {
    let acts_soon = Autopilot {
        mode: Mode::On,
        dead_after: HumanDuration(Duration::from_secs(4)),
        ..Autopilot::default()
    };
    let mut group = three_with(|options| options.autopilot(acts_soon.clone())).await;
    start_spare(&mut group, |options| options).await;
    // From then on every node can pass requests on. A host without a replica does not report.
    let running = if is_hosted() { 3 } else { 4 };
    survey(&group, 0, |report| reports(report) == running).await;
    let spare = r#"{"add_learners": [{"id": 4, "address": "d:1"}]}"#;
    let added = ask::<Value>(&group, 0, post_json("/members", spare));
    assert_eq!(added.await.0, StatusCode::OK);
    group.stop_node(3).await;
    let voters = |report: &ClusterReport| {
        let leader = report.leader();
        leader.map_or_else(Vec::new, |leader| leader.voter_sets.concat())
    };
    let report = survey(&group, 0, |report| voters(report) == [1, 2, 4]);
    let report = report.await;
    let mut events = report.nodes.iter().flat_map(|node| &node.events);
    let reason = "node 4, which has caught up, replaces it";
    let is_told = events.any(|event| event.kind == "autopilot" && event.text.contains(reason));
    // A host keeps no past events of a group.
    assert_eq!(is_told, !is_hosted());
}
