//! Every disk of three hosts with 500 groups is replaced in turn under load.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Path as Params, Request, State};
use axum::routing::put;
use axum::{Extension, Json, Router};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::iter;
use raft_admin::http::{AsLocalOperator, HttpClient};
use raft_backends::{StoreKind, TransportKind};
use raft_core::Membership;
use raft_service::config::ServerConfig;
use raft_service::logging::{Log, LogFormat};
use raft_service::{EntryMeta, GroupId, Groups, Problem, Replicated, Service};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, interval, timeout};

use super::await_readiness;
use crate::cluster::Cluster;
use crate::common::{PATIENCE, unhurried};

/// Names the configuration file of the host that this test program is to run.
const HOST_CONFIG: &str = "ROLLING_HOST_CONFIG";
const GROUPS: usize = 500;
const WRITERS: usize = 10;
const SNAPSHOT_ENTRIES: u64 = 8;

/// The state of a group. Adding a number is idempotent, so a write with an unknown outcome can be retried.
#[derive(Default, Serialize, Deserialize)]
struct Numbers(BTreeSet<u64>);

/// The clients of all groups.
struct Load {
    http: HttpClient,
    urls: [String; 3],
    /// For each group: the numbers below this one are acknowledged.
    written: Vec<Cell<u64>>,
    is_over: Cell<bool>,
}

#[tokio::test]
#[ignore = "takes long; scripts/long.sh runs it"]
async fn replacing_every_disk_of_hosts_gated_on_readiness_loses_no_write_and_no_quorum() {
    if let Some(config) = std::env::var_os(HOST_CONFIG) {
        return serve(Path::new(&config)).await;
    }
    let mut cluster = start().await;
    let load = Load {
        http: HttpClient::new(),
        urls: [1, 2, 3].map(|id| cluster.url(id)),
        written: vec![Cell::new(0); GROUPS],
        is_over: Cell::new(false),
    };
    for_each_group(|group| load.create(group)).await;
    let writers = join_all((0..WRITERS).map(|first| load.write_until_over(first)));
    let replacements = async {
        for (round, id) in [1, 2, 3, 3, 2, 1].into_iter().enumerate() {
            cluster.kill(id);
            fs::remove_dir_all(cluster.data_directory(id)).unwrap();
            // At first a host is back before its groups have new leaders. Later they must show that they commit without it.
            if round >= 3 {
                for_each_group(|group| load.add(group, 0)).await;
            }
            let began = Instant::now();
            cluster.start(id).unwrap();
            await_readiness(&cluster, id).await;
            println!("host {id} is ready after {:?}", began.elapsed());
        }
        load.is_over.set(true);
    };
    tokio::join!(writers, replacements);
    for_each_group(|group| load.verify(group)).await;
    let writes: u64 = load.written.iter().map(Cell::get).sum();
    println!("{writes} writes are on every host");
}

async fn start() -> Cluster {
    let mut cluster = Cluster::create(3, |config| {
        unhurried(config);
        // Each group sends heartbeats until its repair is over. This keeps the default ratio of the two times.
        config.raft.tuning.heartbeat_interval = config.raft.tuning.election_timeout / 6;
        config.raft.store = StoreKind::Wal;
        config.raft.transport = TransportKind::Tcp;
        config.raft.tuning.snapshot_entries = SNAPSHOT_ENTRIES;
        config.raft.tuning.trailing_entries = 2;
        config.raft.tuning.snapshots_retained = 1;
    });
    let program = host_program(&cluster);
    for id in 1..=3 {
        cluster.set_program(id, &program);
        cluster.start(id).unwrap();
    }
    for id in 1..=3 {
        await_readiness(&cluster, id).await;
    }
    cluster
}

async fn for_each_group<F: Future<Output = ()>>(work: impl FnMut(usize) -> F) {
    iter(0..GROUPS).for_each_concurrent(32, work).await;
}

impl Load {
    /// Every second group begins with so many entries that an empty host needs a snapshot.
    async fn create(&self, group: usize) {
        let creator = &self.urls[group % 3..][..1];
        self.ask(creator, "PUT", &format!("/numbers/{group}")).await;
        let entries = [1, SNAPSHOT_ENTRIES][group % 2];
        for _ in 0..entries {
            self.write(group).await;
        }
    }

    /// Each group has one writer. The last fifth of the groups stays idle.
    async fn write_until_over(&self, first: usize) {
        let own = (first..GROUPS * 4 / 5).step_by(WRITERS).cycle();
        for group in own.take_while(|_| !self.is_over.get()) {
            self.write(group).await;
        }
    }

    async fn write(&self, group: usize) {
        let number = self.written[group].get();
        self.add(group, number).await;
        self.written[group].set(number + 1);
    }

    async fn add(&self, group: usize, number: u64) {
        let path = format!("/numbers/{group}/{number}");
        self.ask(&self.urls, "PUT", &path).await;
    }

    async fn verify(&self, group: usize) {
        self.write(group).await;
        let written = Vec::from_iter(0..self.written[group].get());
        for host in self.urls.chunks(1) {
            let found = self.ask(host, "GET", &format!("/numbers/{group}")).await;
            let found: Vec<u64> = serde_json::from_str(&found).unwrap();
            assert_eq!(found, written, "group {group} at {host:?}");
        }
    }

    /// Tries these hosts in turn until the request succeeds.
    async fn ask(&self, urls: &[String], method: &str, path: &str) -> String {
        let deadline = Instant::now() + 2 * PATIENCE;
        let mut rounds = interval(Duration::from_millis(50));
        loop {
            rounds.tick().await;
            for url in urls {
                match timeout(PATIENCE, self.send(method, format!("{url}{path}"))).await {
                    Ok(Ok(text)) => return text,
                    failed => assert!(Instant::now() < deadline, "{method} {path}: {failed:?}"),
                }
            }
        }
    }

    async fn send(&self, method: &str, url: String) -> Result<String, String> {
        let request = Request::builder().method(method).uri(url);
        let request = request.extension(AsLocalOperator::default());
        let response = self.http.send(request.body(Body::empty()).unwrap()).await;
        let (head, body) = response.map_err(|it| it.to_string())?.into_parts();
        let body = to_bytes(body, 1 << 20).await.map_err(|it| it.to_string())?;
        let text = String::from_utf8_lossy(&body).into_owned();
        match head.status.is_success() {
            true => Ok(text),
            false => Err(format!("{} {text}", head.status)),
        }
    }
}

impl Replicated for Numbers {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, number: u64) {
        self.0.insert(number);
    }
}

/// A script that takes the arguments of `kv serve`, and runs the test above as a host.
fn host_program(cluster: &Cluster) -> PathBuf {
    let script = cluster.file("host");
    let tests = std::env::current_exe().unwrap();
    let text = format!(
        "#!/bin/sh\n{HOST_CONFIG}=\"$4\" exec '{}' --ignored --nocapture rolling::hosts::\n",
        tests.display()
    );
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    script
}

type All = State<Groups<Numbers>>;

/// Creates a group with these voters. The cluster does not move such a group by itself.
async fn create(
    all: All,
    Extension(voters): Extension<Membership>,
    Params(group): Params<GroupId>,
) -> Result<(), Problem> {
    let host = all.host().await?;

    // The request may be a retry.
    if host.node(group).is_none() {
        host.create(group, voters).label("numbers").await?;
    }
    Ok(())
}

async fn add(all: All, Params((group, number)): Params<(GroupId, u64)>) -> Result<(), Problem> {
    all.by_id(group).execute(number).await
}

async fn read(all: All, Params(group): Params<GroupId>) -> Result<Json<BTreeSet<u64>>, Problem> {
    let group = all.by_id(group);
    group.read(|numbers| Json(numbers.0.clone())).await
}

/// Serves until the standard input ends. It forwards no request, so a read shows the host's own replica.
async fn serve(config: &Path) {
    let _log = Log::start(LogFormat::Text);
    let peers = ServerConfig::read(config).unwrap().peers;
    let voters = peers.iter().map(|(id, peer)| (id.0, peer.raft.to_string()));
    let voters = Membership::of_voters(voters).unwrap();
    let all = Groups::in_memory(|_| Numbers::default());
    let routes = Router::new()
        .route("/numbers/{group}", put(create).get(read))
        .route("/numbers/{group}/{number}", put(add))
        .layer(Extension(voters))
        .with_state(all.clone());
    let service = Service::many_groups("numbers", all, routes);
    let orphaned =
        async { drop(tokio::io::copy(&mut tokio::io::stdin(), &mut tokio::io::sink()).await) };
    service.serve(config, orphaned).await.unwrap();
}
