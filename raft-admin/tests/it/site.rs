//! Hosts in this process, each with its admin API.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::process::Output;

use axum::Router;
use futures_util::future::join_all;
use raft_admin::backup::BackupConfig;
use raft_admin::cluster::{DirectoryOptions, PlacementConfig};
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, HostAdmin};
use raft_backends::StoreKind;
use raft_core::config::Config;
use raft_core::host::{GroupInfo, Host, HostLimits};
use raft_core::id::{ClusterId, GroupId};
use raft_core::membership::Membership;
use raft_core::units::HumanDuration;
use raft_test_support::{Disk, Hosts};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::common::{
    Last, PATIENCE, address, fetch, listen, output_of, post_json, raftctl, said, text_of,
    unhurried, until, voters,
};
use crate::place::Place;

/// Unhurried hosts. Host 2 has the address `b:1`.
///
/// The settings apply to the hosts that start next. The network, `config`, `limits` and the disks are those of the fixture.
pub(crate) struct Site {
    hosts: Hosts,
    /// The working directory of `raftctl`. A host that has no disk in the fixture keeps its WAL here, where the offline commands
    /// can use it.
    pub(crate) place: Place,
    pub(crate) name: &'static str,
    pub(crate) access: Access,
    pub(crate) backups: BackupConfig,
    /// `None` for hosts without a cluster directory.
    pub(crate) placement: Option<PlacementConfig>,
    zones: BTreeMap<u64, String>,
    /// Whether the hosts on the fixture's disks run its `books`, which can fail to open. Otherwise they run [`Last`].
    pub(crate) has_books: bool,
    /// The size that each state machine is said to have on disk.
    pub(crate) state_bytes: Option<u64>,
    /// The command at which [`Last`] panics.
    pub(crate) panics_at: Option<&'static str>,
    /// Changes the admin API before it is served.
    pub(crate) wrap_api: fn(Router) -> Router,
    apis: BTreeMap<u64, Api>,
    http: HttpClient,
}

struct Api {
    admin: HostAdmin,
    url: String,
    server: DropGuard,
}

impl Site {
    /// The cluster `orders`, without a cluster directory. Hosts 1 to `disks` have a disk in the fixture.
    pub(crate) fn unstarted(disks: u64) -> Self {
        let mut hosts = Hosts::unstarted(disks);
        hosts.config = unhurried();

        Self {
            hosts,
            place: Place::new(StoreKind::Wal),
            name: "orders",
            access: Access::Loopback,
            backups: BackupConfig::default(),
            placement: None,
            zones: BTreeMap::new(),
            has_books: false,
            state_bytes: None,
            panics_at: None,
            wrap_api: |api| api,
            apis: BTreeMap::new(),
            http: HttpClient::new(),
        }
    }

    pub(crate) async fn with_hosts(count: u64) -> Self {
        Self::with_limits(count, HostLimits::default()).await
    }

    pub(crate) async fn with_limits(count: u64, limits: HostLimits) -> Self {
        let mut site = Self::unstarted(count);
        site.limits = limits;
        site.acquainted().await
    }

    /// Hosts whose leaders and links outlast any stall of the machine, for tests that wait for no election timeout. A host
    /// that stops is still noticed at once.
    pub(crate) async fn steady(count: u64) -> Self {
        let mut site = Self::unstarted(count);
        site.config = Config::default();
        site.config.election_timeout = PATIENCE / 2;
        site.config.disk_stall_timeout = PATIENCE;
        site.acquainted().await
    }

    pub(crate) async fn with_access(count: u64, access: &Access) -> Self {
        let mut site = Self::unstarted(count);
        site.access = access.clone();
        site.start(&Vec::from_iter(1..=count)).await;
        site
    }

    /// One host in each of these zones, with a cluster directory that is ready and has all its voters.
    pub(crate) async fn in_zones(zones: &[&str]) -> Self {
        Self::unstarted(zones.len() as u64).form(zones).await
    }

    /// As [`Site::in_zones`], with the settings of this site.
    pub(crate) async fn form(self, zones: &[&str]) -> Self {
        let count = zones.len() as u64;
        let mut placement = PlacementConfig::default();
        placement.move_delay = HumanDuration::from_millis(100);

        let mut site = self;
        site.placement = Some(placement);
        site.zones = (1..).zip(zones.iter().map(|it| (*it).to_owned())).collect();
        site.start(&Vec::from_iter(1..=count)).await;

        let is_formed = |all: &Value| {
            let directory = &all["directory"];
            let has_voters = count < 3 || directory["voters"].as_array().unwrap().len() >= 3;
            has_voters && directory["state"] == "ready" && all["health"]["state"] == "healthy"
        };
        for id in 1..=count {
            until(async || site.get(id, "/hosts").await.1, is_formed).await;
        }
        site
    }

    /// Starts a host on each disk, and waits until each knows the APIs of all others.
    async fn acquainted(mut self) -> Self {
        let ids = Vec::from_iter(self.disks.keys().copied());
        self.start(&ids).await;

        let knows_all = |all: &Value| all["hosts"].as_array().unwrap().len() == ids.len();
        for id in &ids {
            until(async || self.get(*id, "/hosts").await.1, knows_all).await;
        }
        self
    }

    /// Starts hosts. With a cluster directory, waits until every running one has heard the others.
    pub(crate) async fn start(&mut self, ids: &[u64]) {
        let listening = join_all(ids.iter().map(|_| listen("http", "/raft"))).await;
        let mut urls = self.urls();
        urls.extend(listening.iter().map(|(_, url)| url.clone()));

        for (id, (listener, url)) in ids.iter().copied().zip(listening) {
            let mut options = self.admin_options().others(&urls);
            let directory = self.directory_options(id);
            self.start_host(id, directory.as_ref()).await;
            if let Some(directory) = directory {
                options = options.directory(directory);
            }
            self.serve_api(id, listener, url, options);
        }

        for directory in self.apis.values().filter_map(|api| api.admin.directory()) {
            let heard = async || directory.hosts().iter().filter(|it| !it.is_silent).count();
            until(heard, |count| *count == self.apis.len()).await;
        }
    }

    async fn start_host(&mut self, id: u64, directory: Option<&DirectoryOptions>) {
        let panics_at = self.panics_at;
        let machines = move |_: &GroupInfo| Ok(Last::panicking_at(panics_at));

        let mut builder = if self.has_books {
            self.hosts.builder(id).runtime(Handle::current())
        } else if self.disks.contains_key(&id) {
            self.host_builder(id, machines)
        } else {
            let store = self.place.store(id).open_host().unwrap();
            let transport = Box::new(self.network.transport(id));
            Host::builder_boxed(id, store, transport, Box::new(machines))
                .config(self.config.clone())
                .limits(self.limits.clone())
        };
        builder = builder.cluster(ClusterId::from_name(self.name));
        if let Some(directory) = directory {
            builder = directory.install(builder);
        }

        let host = builder.start().await.unwrap();
        self.running.insert(id, host);
    }

    fn directory_options(&self, id: u64) -> Option<DirectoryOptions> {
        let mut placement = self.placement.clone()?;
        placement.zone = self.zones.get(&id).cloned().unwrap_or_default();
        Some(DirectoryOptions::new(address(id)).placement(placement))
    }

    fn admin_options(&self) -> AdminOptions {
        let options = AdminOptions::new(self.access.clone())
            .cluster_name(self.name)
            .backups(self.backups.clone());
        match self.state_bytes {
            Some(bytes) => options.state_bytes(move |_| bytes),
            None => options,
        }
    }

    fn serve_api(&mut self, id: u64, listener: TcpListener, url: String, options: AdminOptions) {
        let admin = HostAdmin::new(self.host(id).clone(), options.url(&url));
        let server = serve(listener, (self.wrap_api)(admin.router()));
        self.apis.insert(id, Api { admin, url, server });
    }

    /// Gives a running host without a cluster directory a new API, with the current settings and a new URL.
    pub(crate) async fn replace_api(&mut self, id: u64) {
        self.apis.remove(&id);
        let (listener, url) = listen("http", "/raft").await;
        let options = self.admin_options().others(self.urls());
        self.serve_api(id, listener, url, options);
    }

    /// Stops hosts and their APIs.
    pub(crate) async fn stop(&mut self, ids: &[u64]) {
        for id in ids {
            let api = self.apis.remove(id).unwrap();
            drop(api.server);
            self.shut_down(*id).await;
        }
    }

    /// Cuts the power of a host, and gives it an empty disk.
    pub(crate) async fn lose_disk(&mut self, id: u64) {
        self.apis.remove(&id);
        self.crash(id).await;
        self.disks.insert(id, Disk::default());
    }

    pub(crate) fn admin(&self, id: u64) -> &HostAdmin {
        &self.apis[&id].admin
    }

    /// The URL of a running host's admin API.
    pub(crate) fn url(&self, id: u64) -> &str {
        &self.apis[&id].url
    }

    fn urls(&self) -> Vec<String> {
        self.apis.values().map(|api| api.url.clone()).collect()
    }

    /// Creates groups on host 1, with the first `count` hosts as voters. Group 7 has the label `shard 7`.
    pub(crate) async fn create(&self, groups: impl IntoIterator<Item = u64>, count: u64) {
        self.create_on(1, groups, &voters(count)).await;
    }

    pub(crate) async fn create_on(
        &self,
        id: u64,
        groups: impl IntoIterator<Item = u64>,
        members: &Membership,
    ) {
        let each = groups.into_iter().map(async |group| {
            let create = self.host(id).create(GroupId::new(group), members.clone());
            create
                .label(format!("shard {group}"))
                .within(PATIENCE)
                .await
        });
        // In batches, so that the deadline of a creation does not include the work of all others.
        let mut each = each.peekable();
        while each.peek().is_some() {
            for created in join_all(each.by_ref().take(1_000)).await {
                created.unwrap();
            }
        }
    }

    /// The status and the body of a response.
    pub(crate) async fn get_text(&self, id: u64, path: &str) -> (u16, String) {
        fetch(&self.http, &format!("{}{path}", self.url(id))).await
    }

    /// As [`Site::get_text`], with the body as JSON. Plain text becomes a JSON string.
    pub(crate) async fn get(&self, id: u64, path: &str) -> (u16, Value) {
        let (status, text) = self.get_text(id, path).await;
        (status, serde_json::from_str(&text).unwrap_or(text.into()))
    }

    pub(crate) async fn post(&self, id: u64, path: &str, body: &str) -> (u16, Value) {
        let request = post_json(&format!("{}{path}", self.url(id)), body);
        let answer = self.http.send(request).await.unwrap();
        let (status, text) = (answer.status().as_u16(), text_of(answer).await);
        (status, serde_json::from_str(&text).unwrap_or(text.into()))
    }

    /// The ids of the groups that a query selects on a host.
    pub(crate) async fn ids(&self, id: u64, query: &str) -> Vec<u64> {
        let (_, page) = self.get(id, &format!("/groups?{query}")).await;
        let groups = page["groups"].as_array().unwrap().iter();
        groups.map(|group| group["id"].as_u64().unwrap()).collect()
    }

    pub(crate) async fn await_ids(&self, id: u64, query: &str, wanted: &[u64]) {
        until(async || self.ids(id, query).await, |ids| ids == wanted).await;
    }

    /// Runs `raftctl`, which knows only the URL of this host.
    pub(crate) async fn raftctl(&self, id: u64, words: &str) -> Output {
        let mut command = raftctl(words);
        command
            .current_dir(self.place.path(""))
            .env("RAFT_NODES", self.url(id));
        output_of(command).await
    }

    /// Repeats [`Site::raftctl`] until it has this exit code and prints the `expected` words.
    pub(crate) async fn await_output(&self, id: u64, words: &str, code: i32, expected: &str) {
        let has_come = |it: &Output| it.status.code() == Some(code) && said(it).contains(expected);
        until(async || self.raftctl(id, words).await, has_come).await;
    }
}

impl Deref for Site {
    type Target = Hosts;

    fn deref(&self) -> &Hosts {
        &self.hosts
    }
}

impl DerefMut for Site {
    fn deref_mut(&mut self) -> &mut Hosts {
        &mut self.hosts
    }
}

/// Serves an admin API at `/raft` until the guard is dropped.
pub(crate) fn serve(listener: TcpListener, api: Router) -> DropGuard {
    let (api, closed) = (Router::new().nest("/raft", api), CancellationToken::new());
    tokio::spawn(HttpServer::new(listener).serve(api, closed.clone().cancelled_owned()));
    closed.drop_guard()
}
