//! Revocation, expiry and a rotation of the CA while servers run, with the files of `raftctl certs`.

#![cfg(feature = "certs")]

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use futures_util::StreamExt as _;
use futures_util::stream::unfold;
use hyper_util::rt::TokioIo;
use raft_admin::certs::section;
use raft_admin::http::{Credentials, HttpClient, HttpServer, TlsConfig};
use raft_core::id::ClusterId;
use raft_core::membership::Membership;
use raft_core::memory::MemoryStores;
use raft_core::node::{Node, ProposeOptions};
use raft_core::units::HumanDuration;
use raft_transport_tcp::{TcpTransport, TransportConfig};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::common::{Last, PATIENCE, get_request, listen, raftctl, says, unhurried};

const CLUSTER: ClusterId = ClusterId::from_name("orders");

/// The operator's machine, with the directory `certs`.
struct Desk(TempDir);

/// An HTTPS server on a machine of its own, with copies of its files.
struct Server {
    id: u64,
    files: TempDir,
    credentials: Arc<Credentials>,
    url: String,
    /// Each change sends a line to every stream.
    tick: watch::Sender<()>,
}

impl Desk {
    fn new(holders: &str) -> Self {
        let desk = Self(tempfile::tempdir().unwrap());
        desk.certs(holders);
        desk
    }

    fn certs(&self, options: &str) {
        self.run(&format!(
            "raftctl certs --cluster orders --directory certs {options}"
        ));
    }

    fn run(&self, line: &str) {
        let mut command = raftctl(line.trim_start_matches("raftctl "));
        says(&command.current_dir(&self.0).output().unwrap(), 0, "");
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join("certs").join(name)
    }

    /// A client with the current files of this holder.
    fn client(&self, name: &str) -> HttpClient {
        let own = ["pem", "key"].map(|ending| self.file(&format!("{name}.{ending}")));
        HttpClient::trusting(&self.file("authority.pem"), Some((&own[0], &own[1]))).unwrap()
    }

    fn copy(&self, node: u64, to: &Path) {
        for name in [
            "authority.pem",
            &format!("node-{node}.pem"),
            &format!("node-{node}.key"),
        ] {
            std::fs::copy(self.file(name), to.join(name)).unwrap();
        }
    }
}

/// The files are loaded only when the test asks for it, and connections between nodes are replaced at once.
fn settings(files: &Path, node: u64) -> TlsConfig {
    let mut config = section(files, node);
    config.poll = HumanDuration::from_millis(0);
    config.renew_within = HumanDuration::from_millis(1);
    config
}

impl Server {
    async fn start(desk: &Desk, id: u64) -> Self {
        let files = tempfile::tempdir().unwrap();
        desk.copy(id, files.path());
        let credentials = Credentials::load(settings(files.path(), id)).unwrap();
        let (tick, ticks) = watch::channel(());
        let lines = move || {
            let lines = unfold(ticks.clone(), async |mut ticks| {
                ticks.changed().await.ok()?;
                Some((Ok::<_, Infallible>("line"), ticks))
            });
            std::future::ready(Body::from_stream(lines))
        };
        let router = Router::new()
            .route("/lines", get(lines))
            .route("/echo", get(echo));
        let (listener, url) = listen("https", "").await;
        let server = HttpServer::new(listener).tls(Arc::clone(&credentials));
        tokio::spawn(server.serve(router, std::future::pending()));
        Self {
            id,
            files,
            credentials,
            url,
            tick,
        }
    }

    fn load(&self, desk: &Desk) {
        desk.copy(self.id, self.files.path());
        self.credentials.reload().unwrap();
    }

    fn get(&self, path: &str) -> Request {
        get_request(format!("{}{path}", self.url))
    }

    /// An endless response that has begun.
    async fn stream(&self, client: &HttpClient) -> BodyDataStream {
        let response = send(client, || self.get("/lines")).await;
        let mut stream = response.into_body().into_data_stream();
        self.continues(&mut stream).await;
        stream
    }

    async fn continues(&self, stream: &mut BodyDataStream) {
        self.tick.send_replace(());
        timeout(PATIENCE, stream.next())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
    }

    async fn rejects(&self, client: &HttpClient) {
        client.send(self.get("/lines")).await.unwrap_err();
    }
}

async fn send(client: &HttpClient, request: impl Fn() -> Request) -> Response {
    loop {
        match client.send(request()).await {
            // A busy machine may exceed the client's timeout for connecting.
            Err(error) if error.to_string().contains("timed out") => {}
            response => return response.unwrap(),
        }
    }
}

/// Upgrades the connection, and returns every byte.
async fn echo(request: Request) -> (StatusCode, [(&'static str, &'static str); 1]) {
    tokio::spawn(async {
        let upgraded = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
        let (mut from, mut to) = tokio::io::split(upgraded);
        let _ = tokio::io::copy(&mut from, &mut to).await;
    });
    (StatusCode::SWITCHING_PROTOCOLS, [("upgrade", "echo")])
}

/// Waits until the stream breaks off, although nothing is sent on it any more.
async fn breaks(mut stream: BodyDataStream) {
    let broken = async { while stream.next().await.unwrap().is_ok() {} };
    timeout(PATIENCE, broken).await.unwrap();
}

#[tokio::test]
async fn a_revoked_client_loses_its_open_connections_and_the_others_keep_theirs() {
    let desk = Desk::new("--node 1 --operator ann,bob");
    let server = Server::start(&desk, 1).await;
    let (ann, bob) = (desk.client("ann"), desk.client("bob"));
    let (mut kept, lost) = (server.stream(&ann).await, server.stream(&bob).await);
    let request = || {
        let request = Request::get(format!("{}/echo", server.url)).header("upgrade", "echo");
        request.body(Body::empty()).unwrap()
    };
    let upgrade = hyper::upgrade::on(send(&bob, request).await);
    let mut upgraded = TokioIo::new(upgrade.await.unwrap());
    upgraded.write_u8(7).await.unwrap();
    assert_eq!(upgraded.read_u8().await.unwrap(), 7);

    desk.certs("--operator bob --revoke");
    server.load(&desk);
    breaks(lost).await;
    timeout(PATIENCE, upgraded.read_u8())
        .await
        .unwrap()
        .unwrap_err();
    server.rejects(&bob).await;
    server.continues(&mut kept).await;
}

#[tokio::test]
async fn a_client_leaves_a_revoked_server() {
    let desk = Desk::new("--node 1,2 --operator ann");
    let (lost, other) = (Server::start(&desk, 1).await, Server::start(&desk, 2).await);
    let node = HttpClient::of_node(Arc::clone(&other.credentials), CLUSTER);
    let stream = lost.stream(&node).await;
    desk.certs("--node 1 --revoke");
    other.load(&desk);
    breaks(stream).await;
    for client in [node, desk.client("ann")] {
        lost.rejects(&client).await;
        other.continues(&mut other.stream(&client).await).await;
    }
}

#[tokio::test]
async fn a_stream_ends_when_the_certificate_of_either_end_expires() {
    let desk = Desk::new("--node 1 --operator ann");
    desk.certs("--node 2 --operator bob --days 1");
    let (lasting, brief) = (Server::start(&desk, 1).await, Server::start(&desk, 2).await);
    let node = HttpClient::of_node(Arc::clone(&lasting.credentials), CLUSTER);
    let mut kept = lasting.stream(&desk.client("ann")).await;
    let lost = [
        lasting.stream(&desk.client("bob")).await,
        brief.stream(&desk.client("ann")).await,
        brief.stream(&node).await,
    ];
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(25 * 60 * 60)).await;
    tokio::time::resume();
    for stream in lost {
        breaks(stream).await;
    }
    lasting.continues(&mut kept).await;
}

/// Commits a command through each node.
async fn replicates(nodes: &[Node]) {
    let replicated = async {
        for node in nodes {
            // An election on a busy machine fails a command.
            while node
                .propose_with("more", ProposeOptions::new().forward())
                .await
                .is_err()
            {
                tokio::task::yield_now().await;
            }
        }
    };
    timeout(PATIENCE, replicated).await.unwrap();
}

#[tokio::test]
async fn the_ca_of_a_running_group_is_rotated_by_the_documented_steps() {
    let desk = Desk::new("--node 1,2,3 --operator ann");
    let (mut servers, mut transports, mut nodes) = (Vec::new(), Vec::new(), Vec::new());
    for id in 1..=3 {
        let server = Server::start(&desk, id).await;
        let tls = settings(server.files.path(), id);
        transports
            .push(TcpTransport::bind("127.0.0.1:0", TransportConfig::default(), tls).unwrap());
        servers.push(server);
    }
    let addresses = transports.iter().map(|it| it.listen_address().to_string());
    let members = Membership::of_voters((1_u64..).zip(addresses)).unwrap();
    for (id, transport) in (1..).zip(&transports) {
        let builder = Node::builder(
            id,
            MemoryStores::new().open(),
            transport.clone(),
            Last::default(),
        );
        let builder = builder.config(unhurried()).cluster(CLUSTER);
        nodes.push(
            builder
                .initial_membership(members.clone())
                .start()
                .await
                .unwrap(),
        );
    }
    nodes[0].campaign();
    replicates(&nodes).await;

    let page = include_str!("../../../docs/operate/certificates.md");
    let steps = page
        .split_once("## Rotate the CA")
        .unwrap()
        .1
        .lines()
        .map(str::trim);
    let steps: Vec<&str> = steps.filter(|line| line.starts_with("raftctl ")).collect();
    assert_eq!(steps.len(), 3);
    let first = desk.client("ann");
    for step in steps {
        let before = desk.client("ann");
        desk.run(step);
        // One node at a time, so that nodes and clients of both steps meet.
        for (server, transport) in servers.iter().zip(&transports) {
            let dialed = || transports.iter().map(|it| it.stats().dialed).sum::<u64>();
            let earlier = dialed();
            server.load(&desk);
            transport.reload().unwrap();
            let reconnected = async {
                while dialed() == earlier {
                    replicates(&nodes).await;
                }
            };
            timeout(PATIENCE, reconnected).await.unwrap();
            replicates(&nodes).await;
            for client in [&before, &desk.client("ann")] {
                for server in &servers {
                    drop(server.stream(client).await);
                }
            }
        }
    }
    for (server, transport) in servers.iter().zip(&transports) {
        server.rejects(&first).await;
        assert!(
            transport.stats().distrusted.is_empty(),
            "{:?}",
            transport.stats()
        );
    }
}
