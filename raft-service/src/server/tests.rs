//! Tests that run whole servers in this process, with their files and their HTTP APIs, and the fixtures that the
//! submodules share.

mod any_host;
mod application;
mod batches;
mod changed_commands;
mod changed_names;
mod corrupt_state;
mod embedded;
mod faulty_programs;
mod forwarding;
mod grown;
#[cfg(feature = "grpc")]
mod grpc_calls;
mod like_a_lone_service;
mod new_build;
mod new_commands;
mod one_handle;
#[cfg(feature = "grpc")]
mod one_port;
mod openapi;
mod remote_commands;
mod requests;
mod rollouts;
mod round_trips;
#[cfg(feature = "tls")]
mod secret;
mod unsupported_peers;

use std::fs;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Path, Request, State};
use axum::routing::put;
use axum::{Json, Router};
use raft_admin::server::Problem;
use raft_core::change::MembershipChange;
use raft_core::id::{GroupId, NodeId};
use raft_core::{EntryMeta, Membership};
use raft_http::{AsLocalOperator, HttpClient};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{interval, timeout};

use crate::{Failure, Group, Groups, InMemory, Replicas, Replicated, Service};

const DEADLINE: Duration = Duration::from_secs(120);
const GROUP: GroupId = GroupId::new(7);
/// No stall of the machine lasts this long, so none changes a leader, ends a link or makes a host seem dead.
const TIMEOUTS: &str = "raft.tuning = { election_timeout = '30s', disk_stall_timeout = '60s' }\n\
                        raft.network = { connect_timeout = '30s', handshake_timeout = '30s', answer_timeout = '30s' }";

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Tickets(u64);

impl Replicated for Tickets {
    type Command = ();
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, (): ()) -> u64 {
        self.0 += 1;
        self.0
    }
}

type Queues = State<Groups<Tickets>>;

/// These routes choose the IDs of their groups, and use only local replicas.
fn routes(queues: Groups<Tickets>) -> Router {
    let create = async |queues: Queues, Path(id): Path<GroupId>| {
        queues.replicas().await?.create(id, "queue").await.map(drop)
    };
    let draw = async |queues: Queues, Path(id): Path<GroupId>| {
        let replicas = queues.replicas().await?;
        let queue = replicas.get(id).await?.with_timeout(DEADLINE);
        let number = queue.execute_typed::<InMemory<Tickets>>(&()).await?;
        Ok::<_, Problem>(Json(number))
    };
    let queue = put(create).post(draw);
    Router::new()
        .route("/queues/{id}", queue)
        .with_state(queues)
}

/// The files of nodes that a test starts itself, because it needs more than a [`crate::testing::TestCluster`] offers.
type Cluster = crate::testing::Site;

/// A host that is run by [`Service::serve`]. Unlike in a `TestCluster`, it can have a real transport and its own access rule,
/// and it reloads its file at SIGHUP.
struct Server {
    queues: Groups<Tickets>,
    replicas: Replicas,
    stop: oneshot::Sender<()>,
    served: JoinHandle<Result<(), Failure>>,
}

impl Cluster {
    /// `keys` end each file.
    fn new(hosts: usize, keys: &str) -> Self {
        let cluster = Self::reserve(hosts).unwrap();
        for id in 1..=hosts {
            let file = format!(
                "cluster = 'orders'\n{}\n{TIMEOUTS}\n{keys}",
                cluster.keys(id)
            );
            fs::write(cluster.file(id), file).unwrap();
        }
        cluster
    }

    /// Starts a host on the network in memory.
    async fn start(&self, id: usize) -> Server {
        let network = self.network.clone();
        let in_memory = move |service: Service| service.in_network(network);
        self.start_with(id, in_memory).await
    }

    async fn start_with(&self, id: usize, change: impl FnOnce(Service) -> Service) -> Server {
        let queues = Groups::in_memory(|_| Tickets(0)).with_timeout(DEADLINE);
        let routes = routes(queues.clone());
        let service = change(Service::many_groups("test-queues", queues.clone(), routes));
        let (file, (stop, told)) = (self.file(id), oneshot::channel());
        let mut served =
            tokio::spawn(async move { service.serve(&file, async { drop(told.await) }).await });

        let replicas = tokio::select! {
            replicas = queues.replicas() => replicas.unwrap(),
            ended = &mut served => panic!("{ended:?}"),
        };
        Server {
            queues,
            replicas,
            stop,
            served,
        }
    }

    async fn send(&self, id: usize, method: &str, path: &str) -> (u16, String) {
        let [_, http] = self.addresses(id);
        let request = Request::builder()
            .method(method)
            .extension(AsLocalOperator::default())
            .uri(format!("http://{http}{path}"));
        let answer = HttpClient::new()
            .send(request.body(Body::empty()).unwrap())
            .await;
        let (head, body) = answer.unwrap().into_parts();
        let body = to_bytes(body, 1 << 20).await.unwrap();
        (
            head.status.as_u16(),
            String::from_utf8(body.into()).unwrap(),
        )
    }
}

impl Server {
    async fn stop(self) {
        drop((self.queues, self.replicas, self.stop));
        self.served.await.unwrap().unwrap();
    }
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let mut ticks = interval(Duration::from_millis(20));
    let waiting = async {
        while !condition().await {
            ticks.tick().await;
        }
    };
    timeout(DEADLINE, waiting).await.unwrap();
}

#[tokio::test]
async fn hosts_serve_their_groups_over_tcp_and_one_that_stops_transfers_its_leaderships_and_keeps_its_data()
 {
    let cluster = Cluster::new(3, "raft.host.groups_max = 1");
    let start = async |id| cluster.start_with(id, |service| service).await;
    let (one, two, three) = tokio::join!(start(1), start(2), start(3));
    assert_eq!(cluster.send(1, "PUT", "/queues/7").await.0, 200);
    until(async || two.replicas.get(GROUP).await.is_ok()).await;
    assert_eq!(
        cluster.send(1, "POST", "/queues/7").await,
        (200, "1".into())
    );
    assert_eq!(
        cluster.send(2, "POST", "/queues/7").await,
        (200, "2".into())
    );

    // No group is known to be absent before the cluster directory has formed.
    until(async || cluster.send(1, "POST", "/queues/8").await.0 != 503).await;
    for (method, path, status, words) in [
        ("PUT", "/queues/8", 409, "raise groups_max"),
        ("POST", "/queues/8", 404, "no replica of group 8"),
        ("POST", "/queues/x", 400, r#""code":"#),
        ("GET", "/raft/groups", 200, r#""label":"queue""#),
    ] {
        let answer = cluster.send(1, method, path).await;
        assert!(answer.0 == status && answer.1.contains(words), "{answer:?}");
    }

    let leadership = async |server: &Server| {
        let node = server.replicas.host().node(GROUP).unwrap();
        node.status().await.unwrap().raft.leadership
    };
    let before = leadership(&one).await;
    assert_eq!(before.leader, Some(NodeId::new(1)));
    one.stop().await;
    // Only the successor is sure to know of its election by now.
    let terms = [leadership(&two).await.term, leadership(&three).await.term];
    assert!(terms.iter().any(|term| *term > before.term));
    two.stop().await;
    three.stop().await;

    // The election after a restart waits for a timeout.
    for path in [1, 2].map(|id| cluster.file(id)) {
        let file = fs::read_to_string(&path).unwrap();
        let file = file.replace("election_timeout = '30s'", "election_timeout = '1s'");
        fs::write(path, file).unwrap();
    }
    let (one, _two) = tokio::join!(start(1), start(2));
    let queue = one.queues.by_id(GROUP);
    assert_eq!(queue.read(|tickets| tickets.0).await.unwrap(), 2);
}

#[tokio::test]
async fn routes_follow_a_replica_that_stops_restarts_and_is_destroyed() {
    let cluster = Cluster::new(1, "");
    let server = cluster.start(1).await;
    let host = server.replicas.host();
    server.replicas.create(GROUP, "").await.unwrap();
    let draw = async || cluster.send(1, "POST", "/queues/7").await;
    assert_eq!(draw().await, (200, "1".into()));
    host.node(GROUP).unwrap().shutdown().await.unwrap();
    assert_eq!(draw().await.0, 503);
    for next in 2..4 {
        host.restart(GROUP).await.unwrap();
        assert_eq!(draw().await, (200, next.to_string()));
        let queue = server.queues.by_id(GROUP);
        assert_eq!(queue.read(|tickets| tickets.0).await.unwrap(), next);
    }
    host.destroy(GROUP).await.unwrap();
    assert_eq!(draw().await.0, 404);
    server.stop().await;
}

#[tokio::test]
async fn the_file_turns_on_backups_and_the_autopilot_which_asks_the_other_hosts() {
    let keys = "raft.store = 'memory'\nautopilot = { mode = 'on', dead_after = '3s' }\n\
                backup = { directory = 'backups', every = '1s' }";
    let cluster = Cluster::new(4, keys);
    let start = async |id| cluster.start(id).await;
    let (one, _two, three, _four) = tokio::join!(start(1), start(2), start(3), start(4));
    let address = |id| cluster.addresses(id)[0].clone();
    let voters = Membership::of_voters([(1, address(1)), (2, address(2)), (3, address(3))]);
    let node = one
        .replicas
        .host()
        .create(GROUP, voters.unwrap())
        .await
        .unwrap();
    let spare = MembershipChange::new().add_learner(4, address(4));
    node.change_membership(spare).await.unwrap();
    three.stop().await;
    until(async || {
        let membership = node.status().await.unwrap().raft.membership;
        membership.is_voter(NodeId::new(4)) && !membership.contains(NodeId::new(3))
    })
    .await;
    let folder = cluster.place.path().join("backups/g7");
    until(async || fs::read_dir(&folder).is_ok_and(|mut files| files.next().is_some())).await;
}

#[tokio::test]
async fn a_host_reloads_its_access_rule_and_applies_it_to_the_routes() {
    use raft_admin::server::{Access, Tokens};
    use rustix::process::{Signal, getpid, kill_process};

    let cluster = Cluster::new(1, "raft.store = 'memory'\n");
    let rule = |config: &crate::ServiceConfig| match config.limits.connections_max {
        7 => Access::Tokens(Tokens {
            operate: "secret".into(),
            ..Tokens::default()
        }),
        _ => Access::Loopback,
    };
    let _server = cluster.start_with(1, |service| service.access(rule)).await;
    until(async || cluster.send(1, "POST", "/queues/7").await.0 == 404).await;
    let file = fs::read_to_string(cluster.file(1)).unwrap();
    fs::write(cluster.file(1), file + "limits.connections_max = 7").unwrap();
    kill_process(getpid(), Signal::HUP).unwrap();
    until(async || cluster.send(1, "POST", "/queues/7").await.0 == 401).await;
}

#[tokio::test]
async fn keys_of_the_other_kind_of_service_are_rejected_with_the_fix() {
    let host = || {
        let queues = Groups::in_memory(|_| Tickets(0));
        Service::many_groups("test-queues", queues, Router::new())
    };
    let lone = || {
        let queue = Group::in_memory(Tickets::default);
        Service::one_group("test-queues", queue, Router::new())
    };
    for (service, keys, words) in [
        (
            lone(),
            "placement.zone = 'a'",
            "[placement] is for a service with many",
        ),
        (host(), "placement.weight = 0", "weight"),
        (host(), "others = []", "founders and others are for"),
        (host(), "founders = ['a:1']", "founders and others are for"),
        (host(), "recovery_epoch = 2", "recovery_epoch is for"),
        (
            host(),
            "raft.host.groups_max = 0",
            "groups_max must be at least 1",
        ),
        (
            host(),
            "raft.host.group_max = 9",
            "did you mean `groups_max`?",
        ),
        (
            lone(),
            "raft.host.groups_max = 9",
            "1.toml: [raft.host] is for a service with many",
        ),
        (
            lone(),
            "raft.host = {}",
            "[raft.host] is for a service with many",
        ),
    ] {
        let cluster = Cluster::new(1, keys);
        let error = service.check(&cluster.file(1)).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
    let cluster = Cluster::new(2, "raft.host.log_bytes_max = '1GiB'");
    let (path, file) = (
        cluster.file(1),
        fs::read_to_string(cluster.file(1)).unwrap(),
    );
    let without = |start| {
        let lines: Vec<&str> = file
            .lines()
            .filter(|line| !line.starts_with(start))
            .collect();
        fs::write(&path, lines.join("\n")).unwrap();
        host().check(&path).map_err(|error| error.to_string())
    };
    without("peers").unwrap();
    assert!(
        without("peers.1")
            .unwrap_err()
            .contains("list this host too")
    );
}

#[tokio::test]
async fn a_first_start_that_fails_leaves_no_directory() {
    let cluster = Cluster::new(1, "");
    let service: Service =
        Service::open_host("test-queues", |_, _| Err(Failure::new("no database")));
    let error = service.serve(&cluster.file(1), async {}).await.unwrap_err();
    assert_eq!(error.to_string(), "no database");
    assert!(!cluster.place.path().join("data-1").exists());
}
