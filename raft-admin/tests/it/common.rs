//! Helpers for several test files.

use std::process::{Command, Output};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use raft_admin::http::{AsLocalOperator, HttpClient, HttpServer};
use raft_admin::server::{Access, Tokens};
use raft_core::config::Config;
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, NodeBuilder};
pub(crate) use raft_test_support::{Last, PATIENCE, until};
use tokio::net::TcpListener;

/// Settings with which a stall of the test machine changes no leader.
pub(crate) fn unhurried() -> Config {
    let mut config = Config::default();
    config.election_timeout = Duration::from_secs(2);
    config.disk_stall_timeout = Duration::from_secs(20);
    config
}

/// The voters from 1 on, at `a:1`, `b:1` and so on.
pub(crate) fn voters(count: u64) -> Membership {
    Membership::of_voters((1..=count).map(|id| (id, address(id)))).unwrap()
}

/// `a:1` for node 1, `b:1` for node 2, and so on.
pub(crate) fn address(id: u64) -> String {
    let (_, host) = (1..=id).zip('a'..).last().unwrap();
    format!("{host}:1")
}

/// An unhurried node with stores in memory. It waits to be added unless it is among the `founders` first nodes.
pub(crate) fn in_memory(network: &Network, id: u64, founders: u64, machine: Last) -> NodeBuilder {
    let builder = Node::builder(
        id,
        MemoryStores::new().open(),
        network.transport(id),
        machine,
    );
    match id <= founders {
        true => builder.initial_membership(voters(founders)),
        false => builder,
    }
    .config(unhurried())
}

/// Waits until the first node knows a leader.
pub(crate) async fn leader_of(nodes: &[Node]) -> &Node {
    let mut leadership = nodes[0].watch();
    let known = leadership.wait_for(|now| now.leader.is_some()).await;
    let leader = known.unwrap().leader.unwrap();
    nodes.iter().find(|node| node.id() == leader).unwrap()
}

/// A listener on a free port, and the URL of this path there.
pub(crate) async fn listen(scheme: &str, path: &str) -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{scheme}://{}{path}", listener.local_addr().unwrap());
    (listener, url)
}

pub(crate) fn tokens(read: &str, operate: &str) -> Access {
    Access::Tokens(Tokens {
        read: read.into(),
        write: String::new(),
        operate: operate.into(),
    })
}

/// Serves the routes over HTTP, and returns their URL.
pub(crate) async fn serve(routes: Router) -> String {
    let (listener, url) = listen("http", "").await;
    tokio::spawn(HttpServer::new(listener).serve(routes, std::future::pending()));
    url
}

pub(crate) fn get_request(url: impl AsRef<str>) -> Request {
    let request = Request::get(url.as_ref()).extension(AsLocalOperator::default());
    request.body(Body::empty()).unwrap()
}

pub(crate) fn post_json(url: &str, body: &str) -> Request {
    let request = Request::post(url).header(CONTENT_TYPE, "application/json");
    let request = request.extension(AsLocalOperator::default());
    request.body(Body::from(body.to_owned())).unwrap()
}

pub(crate) async fn text_of(answer: Response) -> String {
    let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
    String::from_utf8(body.into()).unwrap()
}

/// The status and the body of the response to a `GET`.
pub(crate) async fn fetch(client: &HttpClient, url: &str) -> (u16, String) {
    let answer = client.send(get_request(url)).await.unwrap();
    (answer.status().as_u16(), text_of(answer).await)
}

/// `raftctl` with these arguments, which are separated by spaces.
pub(crate) fn raftctl(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftctl"));
    command.args(words.split(' '));
    command
}

/// Runs a command to its end, while this runtime serves it.
pub(crate) async fn output_of(mut command: Command) -> Output {
    let output = tokio::task::spawn_blocking(move || command.output());
    output.await.unwrap().unwrap()
}

/// The standard output and the standard error together.
pub(crate) fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Checks the exit code of a command, and that it has printed these words. Returns all that it has printed.
#[track_caller]
pub(crate) fn says(output: &Output, code: i32, words: &str) -> String {
    let said = said(output);
    assert_eq!(output.status.code(), Some(code), "{said}");
    assert!(said.contains(words), "{words:?} is not in\n{said}");
    said
}
