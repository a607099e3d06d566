//! The lone nodes of a release are replaced one by one by hosts, which adopt their directories.

use std::cell::{Cell, RefCell};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use parking_lot::Mutex;
use raft_admin::http::{AsLocalOperator, HttpClient};
use raft_backends::{StoreKind, TransportKind};
use raft_core::host::GroupInfo;
use raft_core::id::GroupId;
use raft_core::sessions::Sessions;
use raft_kv::kv::KvMachine;
use raft_service::logging::{Log, LogFormat};
use raft_service::{HostApp, Replicas, Service};
use serde_json::Value;
use tokio::time::{Instant, interval, timeout};

use super::SNAPSHOT_ENTRIES;
use super::previous;
use crate::cluster::Cluster;
use crate::common::{PATIENCE, unhurried};

/// Names the configuration file of the host that this test program is to run.
const HOST_CONFIG: &str = "TWO_BUILDS_HOST_CONFIG";

/// The backends to upgrade, and whether the release is built with them.
const BACKENDS: [(bool, StoreKind, TransportKind); 5] = [
    (true, StoreKind::Wal, TransportKind::Tcp),
    (cfg!(feature = "tls"), StoreKind::Wal, TransportKind::Tls),
    (cfg!(feature = "quic"), StoreKind::Wal, TransportKind::Quic),
    (cfg!(feature = "redb"), StoreKind::Redb, TransportKind::Tcp),
    (
        cfg!(feature = "rocksdb"),
        StoreKind::Rocksdb,
        TransportKind::Tcp,
    ),
];

/// The nodes, and the keys that they have acknowledged.
struct Upgrade {
    cluster: RefCell<Cluster>,
    released: PathBuf,
    host: PathBuf,
    /// The nodes 1 to this one are hosts.
    hosts: Cell<u64>,
    /// The keys 0 to this one, exclusively, are acknowledged.
    written: Cell<u64>,
    http: HttpClient,
}

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn lone_nodes_are_replaced_by_hosts_one_by_one_under_writes_and_keep_every_key() {
    if let Some(config) = std::env::var_os(HOST_CONFIG) {
        return serve_as_host(Path::new(&config)).await;
    }
    let released = &*previous::program("kv");
    for (_, store, transport) in BACKENDS.into_iter().filter(|(is_built, ..)| *is_built) {
        let upgrade = Upgrade::new(released, store, transport);
        tokio::select! {
            () = upgrade.write() => {}
            () = Box::pin(upgrade.replace_nodes()) => {}
        }
        upgrade.verify().await;
        let keys = upgrade.written.get();
        println!("{store} and {transport}: {keys} keys are on every host");
    }
}

impl Upgrade {
    fn new(released: &Path, store: StoreKind, transport: TransportKind) -> Self {
        let cluster = Cluster::create(3, |config| {
            unhurried(config);
            (config.raft.store, config.raft.transport) = (store, transport);
            // Otherwise a host that cannot read the old data would get them from the others.
            config.self_repair = false;
            config.raft.tuning.snapshot_entries = SNAPSHOT_ENTRIES;
            config.raft.tuning.trailing_entries = 5;
        });
        Self {
            host: host_program(&cluster),
            cluster: cluster.into(),
            released: released.to_owned(),
            hosts: Cell::new(0),
            written: Cell::new(0),
            http: HttpClient::new(),
        }
    }

    async fn replace_nodes(&self) {
        (1..=3).for_each(|id| self.start(id));
        self.await_writes(2 * SNAPSHOT_ENTRIES).await;
        // The first directory is that of a leader which has crashed.
        self.lead(1).await;
        self.replace(1).await;
        // Leaders of each kind send entries and snapshots to followers of the other.
        for (leader, away) in [(1, 3), (2, 1)] {
            self.lead(leader).await;
            self.restart(away).await;
        }
        self.replace(2).await;
        // A lone node leads two hosts, and then they elect one of their own.
        self.lead(3).await;
        self.restart(2).await;
        self.replace(3).await;
        self.lead(3).await;
        self.restart(3).await;
    }

    /// Replaces a lone node by a host, which must find the node's entries in its own directory.
    async fn replace(&self, id: u64) {
        let before = self.ask(id, ("GET", "/status"), "").await;
        self.cluster.borrow_mut().kill(id);
        self.hosts.set(id);
        self.restart(id).await;
        let after = self.ask(id, ("GET", "/status"), "").await;
        assert_eq!(after["incarnation"], before["incarnation"], "node {id}");
        // The admin APIs of both kinds find each other.
        for id in 1..=3 {
            let is_healthy = |text: &str| text.contains(r#""state":"healthy""#);
            let url = || self.admin_url(id) + "/cluster";
            self.until(("GET", url, ""), is_healthy).await;
        }
    }

    /// Kills a node, keeps it away until it needs a snapshot, and waits until it has caught up.
    async fn restart(&self, id: u64) {
        self.cluster.borrow_mut().kill(id);
        self.await_writes(2 * SNAPSHOT_ENTRIES).await;
        self.start(id);
        self.check_key(id, self.written.get() - 1).await;
    }

    fn start(&self, id: u64) {
        let mut cluster = self.cluster.borrow_mut();
        let is_host = id <= self.hosts.get();
        cluster.set_program(id, if is_host { &self.host } else { &self.released });
        cluster.start(id).unwrap();
    }

    /// Asks a different node for the transfer, so that the request is forwarded between the two kinds.
    async fn lead(&self, id: u64) {
        let to = format!(r#"{{"to": {id}}}"#);
        self.ask(id % 3 + 1, ("POST", "/transfer"), &to).await;
        self.await_writes(10).await;
    }

    /// Writes one key after the other, through all nodes in turn. Never ends.
    async fn write(&self) {
        let (turn, mut pace) = (Cell::new(0), interval(Duration::from_millis(10)));
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            pace.tick().await;
            let key = self.written.get();
            let url = || {
                format!(
                    "{}/kv/{key}",
                    self.url(turn.replace(turn.get() + 1) % 3 + 1)
                )
            };
            self.until(("PUT", url, &value(key)), |_| true).await;
            self.written.set(key + 1);
        }
    }

    /// Checks every key on every host, after a crash of all of them.
    async fn verify(&self) {
        (1..=3).for_each(|id| self.cluster.borrow_mut().kill(id));
        (1..=3).for_each(|id| self.start(id));
        let all = (1..=3).flat_map(|id| (0..self.written.get()).map(move |key| (id, key)));
        let checks = iter(all).map(|(id, key)| self.check_key(id, key));
        checks.buffer_unordered(32).count().await;
    }

    async fn check_key(&self, id: u64, key: u64) {
        let url = || format!("{}/kv/{key}", self.url(id));
        let found = self.until(("GET", url, ""), |_| true).await;
        assert_eq!(found, value(key), "node {id}");
    }

    /// The writer fails if it makes no progress.
    async fn await_writes(&self, count: u64) {
        let (goal, mut looks) = (self.written.get() + count, interval(LOOK_EVERY));
        while self.written.get() < goal {
            looks.tick().await;
        }
    }

    async fn ask(&self, id: u64, (method, path): (&str, &str), body: &str) -> Value {
        let url = || self.admin_url(id) + path;
        serde_json::from_str(&self.until((method, url, body), |_| true).await).unwrap()
    }

    /// Repeats a request until it succeeds with a body that is `wanted`.
    async fn until(
        &self,
        (method, url, body): (&str, impl Fn() -> String, &str),
        wanted: impl Fn(&str) -> bool,
    ) -> String {
        let (began, mut attempts) = (Instant::now(), interval(LOOK_EVERY));
        loop {
            let url = url();
            let text = match timeout(PATIENCE, self.send((method, &url), body)).await {
                Ok(Ok(text)) if wanted(&text) => return text,
                failed => format!("{failed:?}"),
            };
            let logs = || [1, 2, 3].map(|id| self.cluster.borrow().log(id)).join("\n");
            let is_in_time = attempts.tick().await < began + 2 * PATIENCE;
            assert!(is_in_time, "{method} {url}: {text}\n{}", logs());
        }
    }

    async fn send(&self, (method, url): (&str, &str), body: &str) -> Result<String, String> {
        let request = Request::builder().method(method).uri(url);
        let request = request.extension(AsLocalOperator::default());
        let request = request.header("content-type", "application/json");
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let response = self.http.send(request).await;
        let (head, body) = response.map_err(|it| it.to_string())?.into_parts();
        let body = to_bytes(body, 1 << 20).await.map_err(|it| it.to_string())?;
        let text = String::from_utf8_lossy(&body).into_owned();
        match head.status.is_success() {
            true => Ok(text),
            false => Err(format!("{} {text}", head.status)),
        }
    }

    fn url(&self, id: u64) -> String {
        self.cluster.borrow().url(id)
    }

    fn admin_url(&self, id: u64) -> String {
        let is_host = id <= self.hosts.get();
        self.url(id) + if is_host { "/raft/groups/0" } else { "/raft" }
    }
}

const LOOK_EVERY: Duration = Duration::from_millis(20);

fn value(key: u64) -> String {
    format!("value {key}")
}

/// A script that takes the arguments of `kv serve`, and runs the test above as a host.
fn host_program(cluster: &Cluster) -> PathBuf {
    let (script, tests) = (cluster.file("host"), std::env::current_exe().unwrap());
    let text = format!(
        "#!/bin/sh\n{HOST_CONFIG}=\"$4\" exec '{}' --ignored --nocapture two_builds::to_hosts::\n",
        tests.display()
    );
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    script
}

/// Serves the API of `kv` for the group of the adopted directory, until the standard input ends.
async fn serve_as_host(config: &Path) {
    let _log = Log::start(LogFormat::Text);
    let service: Service = Service::open_host("kv", |_, _| {
        let state = Arc::new(Mutex::new(None));
        let opened = Arc::clone(&state);
        let machines = move |_: &GroupInfo| {
            let (machine, state) = KvMachine::new();
            *opened.lock() = Some(state);
            Ok(Sessions::new(machine))
        };
        Ok(HostApp::new(machines, move |replicas: Replicas| {
            let node = replicas.host().node(GroupId::new(0));
            let node = node.expect("the replica of the adopted directory runs");
            let state = state.lock().take().unwrap();
            raft_kv::server::Service::new(node, state).router(None)
        }))
    });
    let orphaned =
        async { drop(tokio::io::copy(&mut tokio::io::stdin(), &mut tokio::io::sink()).await) };
    service.serve(config, orphaned).await.unwrap();
}
