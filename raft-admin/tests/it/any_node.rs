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
use raft_core::node::{Node, ReadMode};
use raft_core::units::HumanDuration;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;
use tower_service::Service as _;

use crate::common::{
    Last, get_request, in_memory, leader_of, listen, output_of, post_json, raftctl, says, serve,
    text_of, tokens, until,
};

/// Nodes with certificates. Each knows only the URL of the node before it.
struct Group {
    certificates: TempDir,
    network: Network,
    nodes: Vec<Node>,
    urls: Vec<String>,
}

/// Less than the pause between two rounds of a node that knows all others.
const SOON: Duration = Duration::from_secs(20);
const CLUSTER: ClusterId = ClusterId::from_name("orders");

impl Group {
    async fn of_three() -> Self {
        Self::of_three_with(|options| options).await
    }

    async fn of_three_with(more: impl Fn(AdminOptions) -> AdminOptions) -> Self {
        let certificates = tempfile::tempdir().unwrap();
        make("orders", &[1, 2, 3, 4], certificates.path(), 30).unwrap();
        let mut group = Self {
            certificates,
            network: Network::new(),
            nodes: Vec::new(),
            urls: Vec::new(),
        };
        for id in 1..=3 {
            group.start(id, &more).await;
        }
        leader_of(&group.nodes).await;
        group
    }

    /// Starts one of the three voters, or a node that waits to be added.
    async fn start(&mut self, id: u64, more: impl FnOnce(AdminOptions) -> AdminOptions) {
        let builder = in_memory(&self.network, id, 3, Last::default());
        let node = builder.cluster(CLUSTER).start().await.unwrap();
        let (listener, url) = listen("https", "/raft").await;
        let credentials = self.credentials(id);
        let access = Access::Certificates(Certificates {
            writers: Vec::new(),
            cluster: CLUSTER,
            operators: vec!["alice".into()],
        });
        let options = AdminOptions::new(access)
            .url(&url)
            .others(self.urls.last())
            .credentials(Arc::clone(&credentials));
        let api = Router::new().nest("/raft", router(node.clone(), more(options)));
        let server = HttpServer::new(listener).tls(credentials);
        tokio::spawn(server.serve(api, std::future::pending()));
        self.urls.push(url);
        self.nodes.push(node);
    }

    fn credentials(&self, id: u64) -> Arc<Credentials> {
        Credentials::load(section(self.certificates.path(), id)).unwrap()
    }

    async fn ask<T: DeserializeOwned>(&self, at: usize, request: Request) -> (StatusCode, T) {
        let client = HttpClient::of_node(self.credentials(4), CLUSTER);
        let (mut parts, body) = request.into_parts();
        parts.uri = format!("{}{}", self.urls[at], parts.uri).parse().unwrap();
        let answer = client.send(Request::from_parts(parts, body)).await.unwrap();
        let (status, text) = (answer.status(), text_of(answer).await);
        (status, serde_json::from_str(&text).expect(&text))
    }

    /// The answer of `at` as soon as it knows enough.
    async fn cluster(
        &self,
        at: usize,
        is_complete: impl Fn(&ClusterReport) -> bool,
    ) -> ClusterReport {
        let look = async || self.ask(at, get_request("/cluster")).await.1;
        until(look, is_complete).await
    }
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_answers_for_all() {
    let mut group = Group::of_three().await;
    for at in 0..3 {
        let report = group.cluster(at, three_are_healthy).await;
        assert_eq!(report.nodes[1].address, "b:1");
        let events = report.nodes.iter().flat_map(|node| &node.events);
        let mut kinds = events.map(|event| event.kind.as_str());
        assert!(kinds.any(|kind| kind == "leadership_changed"));
    }

    // Any node finds the leader, and hands over even if it has to leave itself.
    for leader in [2, 3, 1] {
        let request = post_json("/transfer", &format!("{{\"to\": {leader}}}"));
        let (status, done) = group.ask::<Transferred>(0, request).await;
        assert_eq!((status, done.leader), (StatusCode::OK, leader));
    }
    group.start(4, |options| options).await;
    let joins = r#"{"add": [{"id": 4, "address": "d:1"}], "remove": [1]}"#;
    let (status, _) = group.ask::<Value>(2, post_json("/members", joins)).await;
    assert_eq!(status, StatusCode::OK);
    // The others may have committed the change without node 2.
    group.nodes[1]
        .read_barrier(ReadMode::Linearizable)
        .await
        .unwrap();
    let report = group.cluster(1, |report| reports(report) == 4).await;
    assert_eq!(report.nodes[3].address, "d:1");
    let members = report.nodes[1].report.as_ref().unwrap().members.iter();
    assert_eq!(Vec::from_iter(members.map(|it| it.id)), [2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_proves_its_rights_by_a_certificate() {
    let group = Group::of_three().await;
    group.cluster(1, three_are_healthy).await;
    let files = group.certificates.path();
    let run = async |words: &str| {
        let mut command = raftctl(words);
        // One node is enough.
        command.env("RAFT_NODES", &group.urls[1]);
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_answer_has_a_reason() {
    let group = Group::of_three().await;
    group.cluster(0, |report| reports(report) == 3).await;
    group.nodes[2].shutdown().await.unwrap();
    let report = group.cluster(0, |report| reports(report) == 2).await;
    let reason = report.nodes[2].error.as_ref().unwrap();
    assert!(reason.contains("has stopped"), "{reason}");
    // A request that no node carries out ends with an answer, however the nodes see the leader.
    group.nodes[1].shutdown().await.unwrap();
    let mut leadership = group.nodes[0].watch();
    let is_alone = leadership.wait_for(|now| now.leader.is_none());
    is_alone.await.unwrap();
    let mut once = post_json("/transfer", "{}");
    once.headers_mut()
        .insert("prefer", "wait=0".parse().unwrap());
    let (status, problem) = group.ask::<Problem>(0, once).await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert_eq!(problem.code, "not_leader");
}

/// The group has no leader until it is bootstrapped. The clock of this runtime stands still until then, so no request
/// times out.
#[tokio::test(start_paused = true)]
async fn every_request_that_needs_a_leader_waits_for_one() {
    let (release, released) = std::sync::mpsc::channel::<()>();
    // A paused clock does not advance by itself while a blocking task runs.
    tokio::task::spawn_blocking(move || released.recv());
    let node = in_memory(&Network::new(), 1, 1, Last::default()).start();
    let node = node.await.unwrap();
    let api = router(node.clone(), tokens("", "secret"));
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_joins_by_itself() {
    let mut group = Group::of_three().await;
    group.start(4, |options| options.join("d:1")).await;
    let votes = |report: &ClusterReport| {
        let reports = report.nodes.iter().filter_map(|node| node.report.as_ref());
        let mut members = reports.flat_map(|report| &report.members);
        members.any(|member| member.id == 4 && member.voter)
    };
    group.cluster(0, votes).await;
    // The others soon know its URL.
    let known = group.cluster(0, |report| reports(report) == 4);
    let report = timeout(SOON, known).await.unwrap();
    assert_eq!(report.nodes[3].address, "d:1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joiner_that_cannot_be_reached_blocks_no_other_change() {
    let mut group = Group::of_three().await;
    group.cluster(0, three_are_healthy).await;
    let _network = std::mem::replace(&mut group.network, Network::new());
    group.start(4, |options| options.join("d:1")).await;
    let is_added = |report: &ClusterReport| {
        report
            .leader()
            .is_some_and(|leader| leader.members.len() == 4)
    };
    let report = group.cluster(0, is_added).await;
    let leader = report.leader().unwrap();
    assert_eq!(
        (leader.members[3].voter, &leader.changing_to),
        (false, &None)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_differs_is_reported_with_its_node() {
    let group = Group::of_three().await;
    let (_, mut view) = group.ask::<Value>(0, get_request("/node")).await;
    let hour = 3_600_000;
    (view["id"], view["report"]["id"]) = (9.into(), 9.into());
    view["now"] = (view["now"].as_u64().unwrap() + hour).into();
    let ahead = Router::new().route("/node", get(async move || axum::Json(view)));
    let url = serve(ahead).await;
    let known = json!({"9": {"url": url, "since": 1}});
    let news = json!({"from": 9, "cluster": CLUSTER.to_string(), "group": 0, "known": known});
    group
        .ask::<Value>(0, post_json("/nodes", &news.to_string()))
        .await;
    let look = async || group.ask::<Value>(0, get_request("/cluster")).await.1;
    let nodes = &until(look, |cluster| cluster["nodes"][3]["id"] == 9).await["nodes"];
    assert!(nodes[3]["clock_ahead"].as_u64().unwrap().abs_diff(hour) < hour / 2);
    assert_eq!(nodes[0]["clock_ahead"], Value::Null);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joiner_that_stops_gives_up_its_request() {
    let group = Group::of_three().await;
    let report = axum::Json(group.cluster(0, three_are_healthy).await);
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

    let node = in_memory(&Network::new(), 4, 3, Last::default()).start();
    let node = node.await.unwrap();
    let options = AdminOptions::new(Access::Loopback).others([url]);
    let _api = router(node.clone(), options.join("d:1"));
    let request = requests.recv().await.unwrap();
    node.shutdown().await.unwrap();
    assert!(timeout(SOON, request).await.is_ok(), "it still waits");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_autopilot_puts_a_spare_in_the_place_of_a_dead_voter() {
    let acts_soon = Autopilot {
        mode: Mode::On,
        dead_after: HumanDuration(Duration::from_secs(4)),
        ..Autopilot::default()
    };
    let mut group = Group::of_three_with(|options| options.autopilot(acts_soon.clone())).await;
    group.start(4, |options| options).await;
    // From then on every node can pass requests on.
    group.cluster(0, |report| reports(report) == 4).await;
    let spare = r#"{"add_learners": [{"id": 4, "address": "d:1"}]}"#;
    let added = group.ask::<Value>(0, post_json("/members", spare));
    assert_eq!(added.await.0, StatusCode::OK);
    group.nodes[2].shutdown().await.unwrap();
    let voters = |report: &ClusterReport| {
        let leader = report.leader();
        leader.map_or_else(Vec::new, |leader| leader.voter_sets.concat())
    };
    let report = group.cluster(0, |report| voters(report) == [1, 2, 4]);
    let report = report.await;
    let mut events = report.nodes.iter().flat_map(|node| &node.events);
    let reason = "node 4, which has caught up, replaces it";
    assert!(events.any(|event| event.kind == "autopilot" && event.text.contains(reason)));
}
