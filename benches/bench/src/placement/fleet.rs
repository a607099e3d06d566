//! Hosts in this process, each with a write-ahead log, a TCP transport and an admin API.

use std::net::SocketAddr;
use std::time::Duration;

use raft_admin::cluster::{
    Directory, DirectoryOptions, DirectoryReport, DirectoryState, HostState, PlacementConfig,
};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::server::{Access, AdminOptions, HostAdmin};
use raft_core::config::Config;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_store_wal::{WalConfig, open_host};
use raft_transport_tcp::{TcpTransport, TransportConfig};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::sink::Sink;

pub(super) struct Fleet {
    has_directory: bool,
    election_timeout: Duration,
    /// A host's id is its position plus one.
    members: Vec<Member>,
    servers: JoinSet<std::io::Result<()>>,
    root: TempDir,
}

struct Member {
    host: Host,
    admin: HostAdmin,
    address: String,
    url: String,
}

const CALM_WITHIN: Duration = Duration::from_secs(1_800);
const LOOK_AGAIN: Duration = Duration::from_millis(500);
const ANY_PORT: &str = "127.0.0.1:0";

impl Fleet {
    pub(super) fn without_directory(election_timeout: Duration) -> Result<Self, Failure> {
        Ok(Self {
            has_directory: false,
            election_timeout,
            members: Vec::new(),
            servers: JoinSet::new(),
            root: tempfile::tempdir().or_fail(|| "no temporary directory".into())?,
        })
    }

    pub(super) fn with_directory(election_timeout: Duration) -> Result<Self, Failure> {
        Ok(Self {
            has_directory: true,
            ..Self::without_directory(election_timeout)?
        })
    }

    pub(super) async fn add_hosts(&mut self, count: usize) -> Result<(), Failure> {
        for _ in 0..count {
            self.add_host().await?;
        }
        Ok(())
    }

    async fn add_host(&mut self) -> Result<(), Failure> {
        let id = self.members.len() as u64 + 1;
        let store = open_host(self.root.path().join(id.to_string()), &WalConfig::default());
        let store = store.or_fail(|| "cannot open a log".into())?;
        let transport = TcpTransport::bind_plaintext(ANY_PORT, TransportConfig::default());
        let transport = transport.or_fail(|| "no port".into())?;
        let address = transport.listen_address().to_string();
        let listener = TcpListener::bind(ANY_PORT)
            .await
            .or_fail(|| "no port".into())?;
        let url = format!(
            "http://{}",
            listener.local_addr().or_fail(|| "no port".into())?
        );

        let mut config = Config::default();
        config.election_timeout = self.election_timeout;
        config.heartbeat_interval = self.election_timeout / 6;
        config.disk_stall_timeout = 10 * self.election_timeout;
        let machines = |_: &GroupInfo| Ok(Sink::default());
        let mut builder = Host::builder(id, store, transport, machines).config(config);
        let others = self.members.iter().map(|it| &it.url);
        let mut options = AdminOptions::new(Access::Loopback).url(&url).others(others);
        if self.has_directory {
            let mut placement = PlacementConfig::default();
            placement.zone = format!("zone-{}", id % 3);
            let directory = DirectoryOptions::new(&address).placement(placement);
            builder = directory.install(builder);
            options = options.directory(directory);
        }
        let host = builder
            .start()
            .await
            .or_fail(|| format!("cannot start host {id}"))?;
        let admin = HostAdmin::new(host.clone(), options);
        let routes = admin
            .router()
            .into_make_service_with_connect_info::<SocketAddr>();
        self.servers
            .spawn(axum::serve(listener, routes).into_future());
        self.members.push(Member {
            host,
            admin,
            address,
            url,
        });
        Ok(())
    }

    /// Removes the first hosts from the cluster. They keep running.
    pub(super) async fn remove_hosts(&self, count: usize) -> Result<(), Failure> {
        let directory = self.directory(count)?;
        for member in self.members.iter().take(count) {
            let removed = directory.remove_host(member.host.id(), false).await;
            removed.or_fail(|| "cannot remove a host".into())?;
        }
        Ok(())
    }

    pub(super) fn directory(&self, position: usize) -> Result<&Directory, Failure> {
        let directory = self.member(position)?.admin.directory();
        directory.ok_or_else(|| Failure::new("the hosts have no directory"))
    }

    fn member(&self, position: usize) -> Result<&Member, Failure> {
        self.members
            .get(position)
            .ok_or_else(|| Failure::new("the hosts are too few"))
    }

    /// Creates a group on all hosts, which take turns as leaders.
    pub(super) async fn create_pinned(&self, id: u32) -> Result<(), Failure> {
        let voters = self.members.iter().map(|it| (it.host.id(), &it.address));
        let members = Membership::of_voters(voters).or_fail(|| "members".into())?;
        let host = &self.member(id as usize % self.members.len())?.host;
        let created = host.create(GroupId::new(id.into()), members).await;
        created.map(drop).or_fail(|| "cannot create a group".into())
    }

    /// Waits until this many hosts are active, all others are retired, and no move is left.
    pub(super) async fn calm_with(&self, hosts: usize) -> Result<DirectoryReport, Failure> {
        let deadline = Instant::now() + CALM_WITHIN;
        loop {
            let report = self.directory(self.members.len() - 1)?.report().await;
            let active = report
                .hosts
                .iter()
                .filter(|it| it.state == HostState::Active);
            let has_hosts = active.count() == hosts && report.shares.len() == hosts;
            if has_hosts && report.state == DirectoryState::Ready && report.moves == 0 {
                return Ok(report);
            }
            if Instant::now() > deadline {
                return Err(Failure::new(format!(
                    "not calm within {CALM_WITHIN:?}: {report:?}"
                )));
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    pub(super) async fn replicas_created(&self) -> Result<u64, Failure> {
        let mut sum = 0;
        for member in &self.members {
            let status = member.host.status().await;
            sum += status
                .or_fail(|| "a host has stopped".into())?
                .counters
                .groups_created;
        }
        Ok(sum)
    }

    pub(super) async fn stop(self) -> Result<(), Failure> {
        let shutdowns = self.members.iter().map(|it| it.host.shutdown());
        let stopped = futures_util::future::try_join_all(shutdowns).await;
        stopped.map(drop).or_fail(|| "a host has failed".into())
    }
}
