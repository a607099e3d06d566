//! Hosts in this process, each with its admin API.

use axum::Router;
use futures_util::future::join_all;
use raft_admin::cluster::{DirectoryOptions, PlacementConfig};
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, HostAdmin};
use raft_core::config::Config;
use raft_core::host::{GroupInfo, Host, HostLimits};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::units::HumanDuration;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::common::{Last, PATIENCE, fetch, listen, post_json, text_of, unhurried, until, voters};
use crate::group::orders;

/// Hosts of the cluster `orders`, with ids from 1. Host 2 has the address `b:1`.
pub(crate) struct Hosts {
    pub(crate) network: Network,
    hosts: Vec<Host>,
    admins: Vec<HostAdmin>,
    /// The URLs of the admin APIs.
    pub(crate) urls: Vec<String>,
    servers: Vec<DropGuard>,
    http: HttpClient,
}

impl Hosts {
    pub(crate) async fn start(count: usize) -> Self {
        Self::with_limits(count, HostLimits::default()).await
    }

    pub(crate) async fn with_limits(count: usize, limits: HostLimits) -> Self {
        Self::acquainted(count, unhurried(), limits).await
    }

    /// Hosts whose leaders and links outlast any stall of the machine, for tests that wait for no election timeout. A host
    /// that stops is still noticed at once.
    pub(crate) async fn steady(count: usize) -> Self {
        let mut config = Config::default();
        (config.election_timeout, config.disk_stall_timeout) = (PATIENCE / 2, PATIENCE);
        Self::acquainted(count, config, HostLimits::default()).await
    }

    /// Waits until each host knows the APIs of all others.
    async fn acquainted(count: usize, config: Config, limits: HostLimits) -> Self {
        let hosts = Self::launch(count, &Access::Loopback, config, limits, &[]).await;
        for id in 1..=count {
            let knows_all = |all: &Value| all["hosts"].as_array().unwrap().len() == count;
            until(async || hosts.get(id, "/hosts").await.1, knows_all).await;
        }
        hosts
    }

    pub(crate) async fn with_access(count: usize, access: &Access) -> Self {
        Self::launch(count, access, unhurried(), HostLimits::default(), &[]).await
    }

    /// One host in each of these zones, with a directory that is ready and has all its voters.
    pub(crate) async fn in_zones(zones: &[&str]) -> Self {
        let count = zones.len();
        let hosts = Self::launch(
            count,
            &Access::Loopback,
            unhurried(),
            HostLimits::default(),
            zones,
        )
        .await;
        let is_formed = |all: &Value| {
            let directory = &all["directory"];
            let has_voters = count < 3 || directory["voters"].as_array().unwrap().len() >= 3;
            has_voters && directory["state"] == "ready" && all["health"]["state"] == "healthy"
        };
        for id in 1..=count {
            until(async || hosts.get(id, "/hosts").await.1, is_formed).await;
        }
        hosts
    }

    /// Without zones, the hosts have no directory.
    async fn launch(
        count: usize,
        access: &Access,
        config: Config,
        limits: HostLimits,
        zones: &[&str],
    ) -> Self {
        let listening = (0..count).map(|_| listen("http", "/raft"));
        let (listeners, urls): (Vec<_>, Vec<_>) = join_all(listening).await.into_iter().unzip();
        let mut cluster = orders(count as u64);
        cluster.config = config;
        cluster.limits = limits;

        let mut hosts = Vec::new();
        let mut admins = Vec::new();
        let mut zones = zones.iter();
        let mut servers = Vec::new();
        for ((id, listener), url) in (1..).zip(listeners).zip(&urls) {
            let machines = |_: &GroupInfo| Ok(Last::default());
            let mut builder = cluster.host_builder(id, machines);
            let mut options = AdminOptions::new(access.clone()).cluster_name("orders");
            if let Some(zone) = zones.next() {
                let directory = directory_options(id, zone);
                builder = directory.install(builder);
                options = options.directory(directory);
            }

            let host = builder.start().await.unwrap();
            let admin = HostAdmin::new(host.clone(), options.url(url).others(&urls));
            servers.push(serve(listener, admin.router()));
            admins.push(admin);
            hosts.push(host);
        }

        Self {
            network: cluster.network,
            hosts,
            admins,
            urls,
            servers,
            http: HttpClient::new(),
        }
    }

    pub(crate) fn host(&self, id: usize) -> &Host {
        &self.hosts[id - 1]
    }

    pub(crate) fn admin(&self, id: usize) -> &HostAdmin {
        &self.admins[id - 1]
    }

    /// Creates groups on host 1, with the first `count` hosts as voters. Group 7 has the label `shard 7`.
    pub(crate) async fn create(&self, groups: impl IntoIterator<Item = u64>, count: u64) {
        self.create_on(1, groups, &voters(count)).await;
    }

    pub(crate) async fn create_on(
        &self,
        id: usize,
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

    /// Stops a host and its API.
    pub(crate) async fn stop(&mut self, id: usize) {
        self.servers[id - 1] = CancellationToken::new().drop_guard();
        self.host(id).shutdown().await.unwrap();
    }

    /// The status and the body of a response. Plain text becomes a JSON string.
    pub(crate) async fn get(&self, id: usize, path: &str) -> (u16, Value) {
        let (status, text) = fetch(&self.http, &format!("{}{path}", self.urls[id - 1])).await;
        (status, serde_json::from_str(&text).unwrap_or(text.into()))
    }

    pub(crate) async fn post(&self, id: usize, path: &str, body: &str) -> (u16, Value) {
        let request = post_json(&format!("{}{path}", self.urls[id - 1]), body);
        let answer = self.http.send(request).await.unwrap();
        let (status, text) = (answer.status().as_u16(), text_of(answer).await);
        (status, serde_json::from_str(&text).unwrap_or(text.into()))
    }

    /// The ids of the groups that a query selects on a host.
    pub(crate) async fn ids(&self, id: usize, query: &str) -> Vec<u64> {
        let (_, page) = self.get(id, &format!("/groups?{query}")).await;
        let groups = page["groups"].as_array().unwrap().iter();
        groups.map(|group| group["id"].as_u64().unwrap()).collect()
    }

    pub(crate) async fn await_ids(&self, id: usize, query: &str, wanted: &[u64]) {
        until(async || self.ids(id, query).await, |ids| ids == wanted).await;
    }
}

fn directory_options(id: u64, zone: &str) -> DirectoryOptions {
    let mut placement = PlacementConfig::default();
    placement.zone = zone.into();
    placement.move_delay = HumanDuration::from_millis(100);
    let address = voters(id).members()[&id.into()].address.clone();
    DirectoryOptions::new(address).placement(placement)
}

/// Serves an admin API at `/raft` until the guard is dropped.
pub(crate) fn serve(listener: TcpListener, api: Router) -> DropGuard {
    let (api, closed) = (Router::new().nest("/raft", api), CancellationToken::new());
    tokio::spawn(HttpServer::new(listener).serve(api, closed.clone().cancelled_owned()));
    closed.drop_guard()
}
