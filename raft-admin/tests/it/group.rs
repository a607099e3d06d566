//! The cluster fixture with an admin API for each node, and `raftctl` for its group.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::process::{Command, Output};
use std::time::Duration;

use axum::Router;
use raft_admin::http::HttpServer;
use raft_admin::server::{Access, AdminOptions, host_router, router};
use raft_core::id::ClusterId;
use raft_core::node::TransferTarget;
use raft_test_support::{Cluster, GROUP, Last, PATIENCE, is_hosted};
use tempfile::TempDir;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::common::{address, listen, output_of, raftctl, says, unhurried};

/// Unhurried nodes of the cluster `orders`, with ids from 1. Node 2 has the address `b:1`.
pub(crate) struct Group {
    cluster: Cluster,
    voters: u64,
    pub(crate) machines: BTreeMap<u64, Last>,
    /// The URLs of the admin APIs, in the order of their starts.
    pub(crate) urls: Vec<String>,
    servers: BTreeMap<u64, DropGuard>,
    /// The working directory of `raftctl`.
    pub(crate) place: TempDir,
}

/// The fixture as the tests of this crate set it up.
pub(crate) fn orders(size: u64) -> Cluster {
    let mut cluster = Cluster::unstarted(size);
    cluster.cluster_id = ClusterId::from_name("orders");
    cluster.config = unhurried();
    cluster.address = address;
    cluster
}

/// The URL or path of one of the group's routes, in the admin API at `api`.
pub(crate) fn route(api: &str, path: &str) -> String {
    match is_hosted() {
        true => format!("{api}/groups/{GROUP}{path}"),
        false => format!("{api}{path}"),
    }
}

/// `raftctl` with these arguments, for the group behind these admin APIs.
pub(crate) fn raftctl_at(urls: &str, words: &str) -> Command {
    let mut command = raftctl(words);
    command.env("RAFT_NODES", urls);
    let is_offline = words.starts_with("inspect") || words.starts_with("certs");
    if is_hosted() && !is_offline {
        command.args(["--group", &GROUP.to_string()]);
    }
    command
}

impl Group {
    pub(crate) fn unstarted(voters: u64) -> Self {
        Self {
            cluster: orders(voters),
            voters,
            machines: BTreeMap::new(),
            urls: Vec::new(),
            servers: BTreeMap::new(),
            place: tempfile::tempdir().unwrap(),
        }
    }

    /// Starts the voters without admin APIs, and waits for a leader.
    pub(crate) async fn without_apis(voters: u64) -> Self {
        let mut group = Self::unstarted(voters);
        for id in 1..=voters {
            group.start_replica(id, Last::default()).await;
        }
        group.elect().await;
        group
    }

    /// Starts the voters, and spare nodes that wait to be added. Node 2 has the version `v2`, and all know each other's URLs.
    ///
    /// Node 1 leads until a transfer, however slow the machine is. A lone node that is the only voter waits to be bootstrapped.
    pub(crate) async fn start(voters: u64, spares: u64, access: &Access) -> Self {
        let mut group = Self::unstarted(voters);
        group.launch(spares, access).await;
        group
    }

    /// As [`Group::start`], on disks that the test has prepared.
    pub(crate) async fn launch(&mut self, spares: u64, access: &Access) {
        self.config.election_timeout = Duration::from_secs(600);
        self.config.disk_stall_timeout = self.config.election_timeout;
        let mut listeners = Vec::new();
        for id in 1..=self.voters + spares {
            self.start_replica(id, Last::default()).await;
            let (listener, url) = listen("http", "/raft").await;
            listeners.push((id, listener, url.clone()));
            self.urls.push(url);
        }
        for (id, listener, url) in listeners {
            let options = AdminOptions::new(access.clone())
                .cluster_name("orders")
                .version(format!("v{id}"))
                .url(url)
                .others(&self.urls);
            self.serve(id, HttpServer::new(listener), options);
        }
        if self.voters > 1 {
            self.elect().await;
        }
    }

    /// Starts an initial voter, or a node that waits to be added. A node that starts again has no initial membership.
    pub(crate) async fn start_replica(&mut self, id: u64, machine: Last) {
        let is_first_start = self.machines.insert(id, machine.clone()).is_none();
        let is_initial = is_first_start && id <= self.voters;
        let build = |it: &Cluster, _| match is_initial {
            true => it.builder(id, machine),
            false => it.builder_that_joins(id, machine),
        };
        self.cluster.start_by(id, build).await;
    }

    /// The admin API of a lone node, or of its host.
    pub(crate) fn router(&self, id: u64, options: impl Into<AdminOptions>) -> Router {
        match self.host_of(id) {
            Some(host) => host_router(host, options),
            None => router(self.node(id).clone(), options),
        }
    }

    /// Serves a node's admin API at `/raft`.
    pub(crate) fn serve(&mut self, id: u64, server: HttpServer, options: AdminOptions) {
        let api = Router::new().nest("/raft", self.router(id, options));
        let closed = CancellationToken::new();
        self.servers.insert(id, closed.clone().drop_guard());
        tokio::spawn(server.serve(api, closed.cancelled_owned()));
    }

    /// Serves a node's admin API with axum's own server. `options` gets its URL.
    pub(crate) async fn serve_by_axum(
        &mut self,
        id: u64,
        options: impl FnOnce(&str) -> AdminOptions,
    ) {
        let (listener, url) = listen("http", "/raft").await;
        let api = Router::new().nest("/raft", self.router(id, options(&url)));
        let api = api.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, api).await });
        self.urls.push(url);
    }

    pub(crate) fn close_api(&mut self, id: u64) {
        self.servers.remove(&id);
    }

    /// Repeats the request, because the leader may be busy with a transfer of its own.
    pub(crate) async fn transfer(&self, from: u64, to: u64) {
        let began = Instant::now();
        let to = self.node(to);
        while to.watch().borrow().leader != Some(to.id()) {
            let target = TransferTarget::Node(to.id());
            let done = self.node(from).transfer_leadership(target).await;
            assert!(began.elapsed() < PATIENCE, "{done:?}");
        }
    }

    /// A campaign fails until the initial members have heard each other.
    async fn elect(&self) {
        let began = Instant::now();
        let mut leadership = self.node(1).watch();
        loop {
            self.node(1).campaign();
            let leads = leadership.wait_for(|now| now.leader.is_some());
            let retry_after = Duration::from_millis(50) + began.elapsed();
            if timeout(retry_after, leads).await.is_ok() {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "no leader");
        }
    }

    /// `raftctl`, which knows every URL.
    pub(crate) fn command(&self, words: &str) -> Command {
        let mut command = raftctl_at(&self.urls.join(","), words);
        command.current_dir(&self.place);
        command
    }

    pub(crate) async fn raftctl(&self, words: &str) -> Output {
        output_of(self.command(words)).await
    }

    /// Runs `raftctl`, which must succeed and say this.
    pub(crate) async fn done(&self, command: &str, words: &str) -> String {
        says(&self.raftctl(command).await, 0, words)
    }

    /// Runs `raftctl`, which must fail and say this.
    pub(crate) async fn fails(&self, command: &str, words: &str) -> String {
        says(&self.raftctl(command).await, 1, words)
    }
}

impl Deref for Group {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Group {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}
