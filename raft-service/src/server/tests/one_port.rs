//! Nodes whose transport shares the HTTP port.

use std::fs;
use std::future::pending;

use axum::Router;
use axum::body::Body;
use axum::routing::{get, post};
use raft_core::node::TransferTarget;
use raft_core::{Node, StateMachineError};
use raft_http::Streams;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Cluster, DEADLINE, Tickets, until};
use crate::config::ServerConfig;
use crate::{Failure, Group, Problem, Service};

impl Cluster {
    pub(super) fn with_certificates(nodes: usize) -> Self {
        let cluster = Self::reserve(nodes).unwrap();
        let ids = Vec::from_iter(1..=nodes as u64);
        raft_admin::certs::make("orders", &ids, cluster.place.path(), 30).unwrap();
        cluster
    }

    /// Writes the file of a node, which joins unless it is one of the `initial` nodes. With `grpc` it has only HTTP addresses.
    pub(super) fn configure(&self, id: usize, initial: usize, transport: &str, keys: &str) {
        let [raft, http] = self.addresses(id);
        let mut lines = vec![
            format!("cluster = 'orders'\nid = {id}\nhttp = '{http}'\n{keys}"),
            format!("raft.transport = '{transport}'\nraft.directory = 'data-{id}'"),
            format!(
                "raft.tls = {{ certificate = 'node-{id}.pem', key = 'node-{id}.key', authorities = 'authority.pem' }}"
            ),
            "raft.tuning = { election_timeout = '1s', disk_stall_timeout = '60s' }".to_owned(),
            format!("raft.listen = '{raft}' # second port"),
        ];

        if id > initial {
            lines.push(format!("join = ['{}']", self.addresses(1)[1]));
        } else {
            for peer in 1..=initial {
                let [raft, http] = self.addresses(peer);
                lines.push(format!("peers.{peer}.http = '{http}'"));
                lines.push(format!("peers.{peer}.raft = '{raft}' # second port"));
            }
        }

        lines.retain(|line| transport != "grpc" || !line.ends_with("second port"));
        fs::write(self.file(id), lines.join("\n")).unwrap();
    }
}

struct Running {
    tickets: Group<Tickets>,
    stop: oneshot::Sender<()>,
    served: JoinHandle<Result<(), Failure>>,
}

impl Running {
    fn start(cluster: &Cluster, id: usize) -> Self {
        let tickets = Group::in_memory(Tickets::default).with_timeout(DEADLINE);
        let group = tickets.clone();
        let draw_at_stop = async move |streams: Streams| {
            later(async move {
                streams.begin().unwrap().server_stops().await;
                Ok(format!("ticket {}", group.execute(()).await?))
            })
        };
        let routes = Router::new()
            .route("/at-stop", post(draw_at_stop))
            .route("/endless", get(async || later(pending())));

        let service = Service::one_group("test-one-port", tickets.clone(), routes);
        let file = cluster.file(id);
        let (stop, told) = oneshot::channel();
        let served =
            tokio::spawn(async move { service.serve(&file, async { drop(told.await) }).await });
        Self {
            tickets,
            stop,
            served,
        }
    }

    async fn draw(&self) -> u64 {
        until(async || self.tickets.read(|_| ()).await.is_ok()).await;
        self.tickets.execute(()).await.unwrap()
    }

    async fn stop(self) {
        drop(self.stop);
        timeout(DEADLINE, self.served)
            .await
            .unwrap()
            .unwrap()
            .unwrap();
    }
}

fn later(text: impl Future<Output = Result<String, Problem>> + Send + 'static) -> Body {
    Body::from_stream(futures_util::stream::once(text))
}

/// Two nodes, so that each write needs both ports.
async fn start_pair(keys: &str) -> (Cluster, [Running; 2]) {
    let cluster = Cluster::with_certificates(2);
    let nodes = [1, 2].map(|id| {
        cluster.configure(id, 2, "grpc", keys);
        Running::start(&cluster, id)
    });
    assert_eq!(nodes[0].draw().await, 1);
    (cluster, nodes)
}

/// A connection to node 1 on which a response has begun.
async fn begin(cluster: &Cluster, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&cluster.addresses(1)[1]).await.unwrap();
    let head = format!("{request} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    timeout(DEADLINE, stream.read_u8()).await.unwrap().unwrap();
    stream
}

#[tokio::test]
async fn a_node_that_stops_finishes_its_requests_and_does_not_wait_for_the_peers() {
    let (cluster, [one, two]) = start_pair("limits.stop_timeout = '1h'").await;
    let mut client = begin(&cluster, "POST /at-stop").await;
    let stopped = tokio::spawn(one.stop());

    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("ticket 2"), "{response}");
    stopped.await.unwrap();
    two.stop().await;
}

#[tokio::test]
async fn a_leader_that_stops_hands_over_and_closes_its_port_while_a_stream_is_open() {
    let (cluster, [one, two]) = start_pair("limits.stop_timeout = '1h'").await;
    let first = one.tickets.node().await.unwrap();
    let second = two.tickets.node().await.unwrap();
    let leads =
        async |node: &Node| node.status().await.unwrap().raft.leadership.leader == Some(node.id());
    until(async || {
        let _ = second.transfer_leadership(TransferTarget::Best).await;
        leads(&first).await
    })
    .await;

    let client = begin(&cluster, "GET /endless").await;
    let stopped = tokio::spawn(one.stop());
    until(async || TcpStream::connect(&cluster.addresses(1)[1]).await.is_err()).await;
    until(async || leads(&second).await).await;
    assert_eq!(two.draw().await, 2);

    drop(client);
    stopped.await.unwrap();
    two.stop().await;
}

#[tokio::test]
async fn peers_need_none_of_the_connections_for_clients() {
    let (cluster, [one, two]) =
        start_pair("limits = { connections_max = 1, stop_timeout = '1ms' }").await;
    let _client = begin(&cluster, "GET /endless").await;

    two.stop().await;
    let two = Running::start(&cluster, 2);
    assert_eq!(two.draw().await, 2);
    tokio::join!(one.stop(), two.stop());
}

#[tokio::test]
async fn a_cluster_with_nodes_that_have_joined_changes_to_one_port_and_back() {
    let cluster = Cluster::with_certificates(4);
    for (ticket, transport) in (1..).zip(["tls", "grpc", "tls"]) {
        let nodes = [1, 2, 3, 4].map(|id| {
            cluster.configure(id, 2, transport, "");
            Running::start(&cluster, id)
        });
        assert_eq!(nodes[3].draw().await, ticket);

        let port = usize::from(transport == "grpc");
        for node in &nodes {
            until(async || node.tickets.read(|_| ()).await.is_ok()).await;
            until(async || {
                let status = node.tickets.node().await.unwrap().status().await.unwrap();
                let membership = status.raft.membership;
                (1..=4).all(|id| {
                    let address = &cluster.addresses(id)[port];
                    let id = (id as u64).into();
                    membership.is_voter(id) && membership.members()[&id].address == *address
                })
            })
            .await;
        }
        futures_util::future::join_all(nodes.map(Running::stop)).await;
    }
}

#[tokio::test]
async fn an_embedded_node_takes_its_peers_through_a_server_of_a_different_kind() {
    let (cluster, [one, two]) = start_pair("").await;
    two.stop().await;

    let tickets = Group::in_memory(Tickets::default);
    let service = Service::one_group("test-one-port", tickets, Router::new());
    let two = service.start(cluster.file(2)).await.unwrap();
    let server = tonic::transport::Server::builder()
        .accept_http1(true)
        .add_routes(two.router().into());
    tokio::spawn(server.serve(cluster.addresses(2)[1].parse().unwrap()));

    assert_eq!(one.draw().await, 2);
    assert_eq!(cluster.send(2, "GET", "/raft/status").await.0, 200);
    one.stop().await;
    two.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_node_that_repairs_itself_serves_its_peers_again() {
    let (cluster, [one, two]) = start_pair("").await;
    let state = cluster.place.path().join("state");
    fs::write(&state, "").unwrap();

    let corrupt = StateMachineError::corrupt("the file is empty", [&state]);
    one.tickets.node().await.unwrap().report_corruption(corrupt);
    until(async || !state.exists()).await;

    assert_eq!(one.draw().await, 2);
    tokio::join!(one.stop(), two.stop());
}

#[test]
fn raft_addresses_may_be_left_out_only_where_the_http_port_serves_raft() {
    let cluster = Cluster::with_certificates(2);
    let read = |keys| {
        cluster.configure(1, 2, "grpc", keys);
        ServerConfig::read(&cluster.file(1)).map_err(|error| error.to_string())
    };

    let config = read("peers.2.raft = 'b:1'").unwrap();
    assert_eq!(config.raft.listen, config.http);
    assert_eq!(ServerConfig::parse(&config.to_string()).unwrap(), config);

    assert!(
        read("raft.listen = 'a:1'")
            .unwrap_err()
            .contains("remove raft.listen")
    );
    assert!(
        !read("raft.listen = 'a:1'\npeers.1.raft = 'a:1'")
            .unwrap()
            .has_one_port()
    );
    assert!(
        read("peers.3.http = 'c:1'\npeers.4.http = 'c:1'")
            .unwrap_err()
            .contains("unique")
    );
}
