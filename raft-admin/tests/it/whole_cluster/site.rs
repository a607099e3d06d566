//! Hosts with a directory, on disks that the offline commands can use.

use std::collections::BTreeMap;
use std::process::Output;

use axum::Router;
use futures_util::future::join_all;
use raft_admin::backup::BackupConfig;
use raft_admin::cluster::{Directory, DirectoryOptions, GroupRecord, PlacementConfig};
use raft_admin::server::{Access, AdminOptions, HostAdmin};
use raft_backends::StoreKind;
use raft_core::Config;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::{ClusterId, GroupId};
use raft_core::memory::Network;
use raft_core::units::HumanDuration;
use tokio_util::sync::DropGuard;

use crate::common::{Last, address, listen, output_of, raftctl, said, says, unhurried, until};
use crate::host_directories::{Place, write};
use crate::hosts::serve;

/// The settings apply to the hosts that start next.
pub(super) struct Site {
    pub(super) place: Place,
    pub(super) name: &'static str,
    pub(super) backups: BackupConfig,
    pub(super) config: Config,
    /// The size that each state machine is said to have on disk.
    pub(super) state_bytes: u64,
    /// The command at which the state machines panic.
    pub(super) panics_at: Option<&'static str>,
    /// Changes the admin API before it is served.
    pub(super) wrap_api: fn(Router) -> Router,
    network: Network,
    running: BTreeMap<u64, Running>,
}

struct Running {
    host: Host,
    admin: HostAdmin,
    url: String,
    _server: DropGuard,
}

impl Site {
    pub(super) fn new() -> Self {
        Self {
            place: Place::new(StoreKind::Wal),
            name: "orders",
            backups: BackupConfig::default(),
            config: unhurried(),
            state_bytes: 0,
            panics_at: None,
            wrap_api: |api| api,
            network: Network::new(),
            running: BTreeMap::new(),
        }
    }

    /// Hosts with these tenants, each of which has its name as its state.
    pub(super) async fn with_tenants(ids: &[u64], names: &[&str]) -> Self {
        let mut site = Self::new();
        site.start(ids).await;
        site.directory().ready().await.unwrap();
        join_all(names.iter().map(|name| site.set(name, name))).await;
        site
    }

    /// Starts hosts, and waits until every running one knows the others.
    pub(super) async fn start(&mut self, ids: &[u64]) {
        let listening = join_all(ids.iter().map(|_| listen("http", "/raft"))).await;
        let urls = self
            .running
            .values()
            .map(|it| &it.url)
            .chain(listening.iter().map(|(_, url)| url));
        let urls = Vec::from_iter(urls.cloned());

        for (id, (listener, url)) in ids.iter().copied().zip(listening) {
            let mut placement = PlacementConfig::default();
            placement.move_delay = HumanDuration::from_millis(0);
            let directory = DirectoryOptions::new(address(id)).placement(placement);

            let store = self.place.store(id).open_host().unwrap();
            let panics_at = self.panics_at;
            let machines = Box::new(move |_: &GroupInfo| Ok(Last::panicking_at(panics_at)));
            let builder =
                Host::builder_boxed(id, store, Box::new(self.network.transport(id)), machines);
            let builder = builder
                .cluster(ClusterId::from_name(self.name))
                .config(self.config.clone());
            let host = directory.install(builder).start().await.unwrap();

            let state_bytes = self.state_bytes;
            let options = AdminOptions::new(Access::Loopback)
                .state_bytes(move |_| state_bytes)
                .cluster_name(self.name)
                .url(&url)
                .others(&urls);
            let admin = HostAdmin::new(
                host.clone(),
                options.directory(directory).backups(self.backups.clone()),
            );

            let _server = serve(listener, (self.wrap_api)(admin.router()));
            self.running.insert(
                id,
                Running {
                    host,
                    admin,
                    url,
                    _server,
                },
            );
        }

        for running in self.running.values() {
            let heard = async || {
                running
                    .admin
                    .directory()
                    .unwrap()
                    .hosts()
                    .iter()
                    .filter(|it| !it.is_silent)
                    .count()
            };
            until(heard, |count| *count == self.running.len()).await;
        }
    }

    pub(super) async fn stop(&mut self, ids: &[u64]) {
        for id in ids {
            self.running
                .remove(id)
                .unwrap()
                .host
                .shutdown()
                .await
                .unwrap();
        }
    }

    pub(super) fn host(&self, id: u64) -> &Host {
        &self.running[&id].host
    }

    pub(super) fn admin(&self) -> &HostAdmin {
        &self.first().admin
    }

    pub(super) fn directory(&self) -> &Directory {
        self.first().admin.directory().unwrap()
    }

    /// Waits until every host knows that the directory has this many voters.
    pub(super) async fn await_directory_voters(&self, count: usize) {
        for running in self.running.values() {
            let directory = running.admin.directory().unwrap();
            until(
                async || directory.report().await.voters.len(),
                |it| *it >= count,
            )
            .await;
        }
        let id = self.directory().report().await.group.unwrap();
        self.run(&format!("wait --group {id} --tolerance 1"), 0, "")
            .await;
    }

    pub(super) async fn record(&self, id: u64) -> GroupRecord {
        let look = async || {
            self.directory().refresh().await.ok()?;
            self.directory().cached(GroupId::new(id))
        };
        until(look, Option::is_some).await.unwrap()
    }

    /// Creates the tenant if need be, and returns its id when all its voters have the state.
    pub(super) async fn set(&self, name: &str, state: &str) -> u64 {
        let group = self.directory().get_or_create(name).await.unwrap();
        for voter in &group.voters {
            write(self.host(*voter), group.id, state.into()).await;
        }
        group.id
    }

    /// The state of the group with this id or name.
    pub(super) async fn state(&self, group: &str) -> String {
        let backup = self
            .run(&format!("backup - --group {group}"), 0, "wrote ")
            .await;
        let (_, rest) = backup.split_once('\n').unwrap();
        rest.split_once("wrote ").unwrap().0.to_owned()
    }

    /// Runs `raftctl` beside the hosts' directories. It must end with this code, and print these words.
    pub(super) async fn run(&self, words: &str, code: i32, expected: &str) -> String {
        says(&self.output(words).await, code, expected)
    }

    /// As [`Self::run`], and repeats the command until it prints the words.
    pub(super) async fn comes_to(&self, words: &str, code: i32, expected: &str) {
        let run = async || self.output(words).await;
        let output = until(run, |it| said(it).contains(expected)).await;
        says(&output, code, expected);
    }

    async fn output(&self, words: &str) -> Output {
        let mut command = raftctl(words);
        command
            .current_dir(self.place.path(""))
            .env("RAFT_NODES", &self.first().url);
        output_of(command).await
    }

    fn first(&self) -> &Running {
        self.running.values().next().unwrap()
    }
}
