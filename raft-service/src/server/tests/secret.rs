//! Clusters without certificates: with one secret, or with tokens in plain text.

use std::fs;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Extension, Path, Request};
use axum::routing::get;
use raft_core::id::ClusterId;
use raft_http::{ClientCertificate, Credentials, HttpClient, TlsConfig};
use tokio::net::TcpListener;

use super::application::Application;
use super::{Cluster, DEADLINE, Tickets, until};
use crate::{Group, Groups, Service};

const SECRET: &str = "0123456789abcdef0123456789abcdef";
const WRONG: &str = "fedcba9876543210fedcba9876543210";
const WITH_SECRET: &str = "raft.tls.secret_file = 'secret'";
/// With a section `[access]`, this machine is not trusted, as if each node had its own.
const APART: &str = "open = true\naccess.read_token = 'look'";

impl Cluster {
    /// Node 1 begins alone, and the others join it. With `grpc`, each has one port.
    fn growing(nodes: usize, transport: &str, keys: &[&str]) -> Self {
        let cluster = Self::reserve(nodes).unwrap();
        fs::write(cluster.place.path().join("secret"), format!("{SECRET}\n")).unwrap();

        for id in 1..=nodes {
            let [raft, http] = cluster.addresses(id);
            let raft = if transport == "grpc" { &http } else { &raft };
            let members = match id {
                1 => format!("peers.1 = {{ raft = '{raft}', http = '{http}' }}"),
                _ => format!("join = ['{}']", cluster.addresses(1)[1]),
            };
            let file = format!(
                "cluster = 'orders'\nid = {id}\nhttp = '{http}'\n{members}\n{}\n\
                 raft.transport = '{transport}'\nraft.listen = '{raft}'\nraft.directory = 'data-{id}'\n\
                 raft.tuning = {{ election_timeout = '1s', disk_stall_timeout = '60s' }}",
                keys.join("\n")
            );
            fs::write(cluster.file(id), file).unwrap();
        }
        cluster
    }

    async fn lone(&self, id: usize) -> (Application, Group<Tickets>) {
        let tickets = Group::in_memory(Tickets::default).with_timeout(DEADLINE);
        let routes = Router::new().route("/hello", get("hello"));
        let service = Service::one_group("test-secret", tickets.clone(), routes);
        let application = self.embed(id, service).await;

        if id == 1 {
            tickets.node().await.unwrap().found().await.unwrap();
        }
        (application, tickets)
    }

    /// Starts two nodes, and returns when the second has a write of the first.
    async fn pair(&self) -> [Application; 2] {
        let (one, first) = self.lone(1).await;
        let (two, second) = self.lone(2).await;

        assert_eq!(first.execute(()).await.unwrap(), 1);
        until(async || second.read(|tickets| tickets.0).await == Ok(1)).await;
        [one, two]
    }

    /// The status and the body, or the error.
    async fn ask(
        &self,
        client: &HttpClient,
        id: usize,
        path: &str,
        headers: &[(&str, &str)],
    ) -> String {
        let mut request = Request::get(format!("http://{}{path}", self.addresses(id)[1]));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }

        match client.send(request.body(Body::empty()).unwrap()).await {
            Ok(answer) => {
                let status = answer.status().as_u16();
                let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
                format!("{status} {}", String::from_utf8_lossy(&body))
            }
            Err(error) => error.to_string(),
        }
    }
}

fn credentials(secret: &str) -> std::sync::Arc<Credentials> {
    Credentials::load(TlsConfig::from_secret(secret)).unwrap()
}

fn holder(secret: &str) -> HttpClient {
    HttpClient::of_secret_holder(credentials(secret))
}

#[track_caller]
fn assert_has(text: &str, words: &str) {
    assert!(text.contains(words), "{text}");
}

#[tokio::test]
async fn a_node_joins_with_only_the_secret_over_each_secure_transport() {
    let transports = [
        "tls",
        #[cfg(feature = "quic")]
        "quic",
        #[cfg(feature = "grpc")]
        "grpc",
    ];
    for transport in transports {
        let cluster = Cluster::growing(2, transport, &[WITH_SECRET, APART]);
        let _nodes = cluster.pair().await;

        assert_eq!(
            cluster.send(2, "GET", "/hello").await,
            (200, "hello".into())
        );
        assert_eq!(cluster.send(2, "GET", "/raft/status").await.0, 401);
    }
}

#[tokio::test]
async fn the_admin_api_admits_holders_of_the_secret_and_its_own_machine() {
    let keys = [WITH_SECRET, "raft.tls.names = 'db{node}.example.com'"];
    let cluster = Cluster::growing(1, "tls", &keys);
    let (_node, tickets) = cluster.lone(1).await;
    tickets.execute(()).await.unwrap();

    let plain = HttpClient::new();
    let remote = [("x-forwarded-for", "192.0.2.1")];
    assert_has(&cluster.ask(&plain, 1, "/raft/status", &[]).await, "200 {");
    let backup = cluster.ask(&plain, 1, "/raft/backup", &[]).await;
    assert_has(&backup, "401 {");
    assert_has(&backup, "raftctl token");
    assert_eq!(cluster.send(1, "POST", "/raft/snapshot").await.0, 200);
    for path in ["/raft/status", "/hello"] {
        let answer = cluster.ask(&plain, 1, path, &remote).await;
        assert_has(&answer, "401 {");
        assert_has(&answer, "prove the cluster's secret");
    }

    // A backup needs the operate permission.
    let backup = cluster
        .ask(&holder(SECRET), 1, "/raft/backup", &remote)
        .await;
    assert_has(&backup, "200 {");
}

#[tokio::test]
async fn a_wrong_secret_a_wrong_cluster_name_and_a_port_without_tls_are_named() {
    let cluster = Cluster::growing(2, "tls", &[WITH_SECRET]);
    let _node = cluster.lone(1).await;

    let answer = cluster.ask(&holder(WRONG), 1, "/raft/status", &[]).await;
    assert_has(&answer, "wrong secret");

    let stranger = HttpClient::of_node(credentials(SECRET), ClusterId::from_name("order"));
    let answer = cluster.ask(&stranger, 1, "/raft/status", &[]).await;
    assert_has(&answer, "wrong cluster name");

    let listener = TcpListener::bind(&cluster.addresses(2)[1]).await.unwrap();
    let plain = raft_http::HttpServer::new(listener);
    let holder = holder(SECRET);
    tokio::select! {
        () = plain.serve(Router::new(), std::future::pending()) => unreachable!(),
        answer = cluster.ask(&holder, 2, "/", &[]) => assert_has(&answer, "does not speak TLS"),
    }
}

#[tokio::test]
async fn with_https_a_port_with_a_secret_takes_no_plain_text() {
    let cluster = Cluster::growing(2, "tls", &[WITH_SECRET, "https = true\nopen = true"]);
    let _nodes = cluster.pair().await;

    assert_has(
        &cluster.ask(&holder(SECRET), 1, "/hello", &[]).await,
        "200 hello",
    );
    assert!(
        !cluster
            .ask(&HttpClient::new(), 1, "/hello", &[])
            .await
            .starts_with("200")
    );
}

#[tokio::test]
async fn hosts_join_with_the_secret_and_forward_a_request_with_only_its_own_proof() {
    let cluster = Cluster::growing(2, "tls", &[WITH_SECRET, APART, "placement.replicas = 1"]);
    let hosts = [(); 2].map(|()| Groups::in_memory(|_| Tickets(0)).with_timeout(DEADLINE));
    let mut applications = Vec::new();
    for (id, groups) in (1..).zip(&hosts) {
        let proof = async move |_: Path<String>, shown: Option<Extension<ClientCertificate>>| {
            format!("host {id}: {:?}", shown.map(|report| report.holds_secret))
        };
        let routes = Router::new().route("/queues/{name}", get(proof));
        let service = Service::many_groups("test-secret", groups.clone(), routes);
        applications.push(cluster.embed(id, service.route_by_path("name")).await);

        // Host 2 does not run yet, so host 1 gets the only replica.
        until(async || hosts[0].get_or_create("a").await.is_ok()).await;
    }

    let plain = HttpClient::new();
    until(async || cluster.ask(&plain, 2, "/queues/a", &[]).await == "200 host 1: None").await;
    let answer = cluster.ask(&holder(SECRET), 2, "/queues/a", &[]).await;
    assert_eq!(answer, "200 host 1: Some(true)");
}

#[tokio::test]
async fn with_tcp_a_node_joins_by_the_operate_token() {
    let cluster = Cluster::growing(2, "tcp", &[APART, "access.operate_token = 'change'"]);
    let [one, _two] = cluster.pair().await;
    assert_eq!(one.service.config().client_proof().token.unwrap(), "change");

    let plain = HttpClient::new();
    let reader = [("authorization", "Bearer look")];
    assert_has(&cluster.ask(&plain, 1, "/hello", &[]).await, "200 hello");
    assert_has(&cluster.ask(&plain, 1, "/raft/status", &[]).await, "401 {");
    assert_has(
        &cluster.ask(&plain, 1, "/raft/status", &reader).await,
        "200 {",
    );
    assert_has(
        &cluster.ask(&plain, 1, "/raft/backup", &reader).await,
        "403 {",
    );
}

#[tokio::test]
async fn a_reload_reads_the_secret_again_for_the_api_and_for_the_transport() {
    for is_host in [false, true] {
        let placement = if is_host {
            "placement.replicas = 2"
        } else {
            ""
        };
        let keys = [WITH_SECRET, APART, "raft.tls.poll = '0s'", placement];
        let cluster = Cluster::growing(2, "tls", &keys);
        let tickets = Group::in_memory(Tickets::default).with_timeout(DEADLINE);
        let hosts = [(); 2].map(|()| Groups::in_memory(|_| Tickets(0)).with_timeout(DEADLINE));
        let first = if is_host {
            let service = Service::many_groups("test-secret", hosts[0].clone(), Router::new());
            cluster.embed(1, service).await
        } else {
            cluster.lone(1).await.0
        };

        // The new size shows the change, even if the file system's clock is coarse.
        fs::write(cluster.place.path().join("secret"), format!("{WRONG}\n\n")).unwrap();
        first.service.reload().await.unwrap();

        let answer = cluster.ask(&holder(SECRET), 1, "/raft/healthz", &[]).await;
        assert_has(&answer, "wrong secret");

        // The second node knows only the new secret, and needs both ports of the first.
        if is_host {
            let service = Service::many_groups("test-secret", hosts[1].clone(), Router::new());
            let _second = cluster.embed(2, service).await;
            until(async || hosts[1].get_or_create("a").await.is_ok()).await;

            let has_link = |report: String| report.contains(r#""link":"up""#);
            until(async || has_link(cluster.ask(&holder(WRONG), 2, "/raft/host", &[]).await)).await;
        } else {
            let service = Service::one_group("test-secret", tickets.clone(), Router::new());
            let _second = cluster.embed(2, service).await;
            until(async || tickets.read(|tickets| tickets.0).await == Ok(0)).await;
        }
    }
}
