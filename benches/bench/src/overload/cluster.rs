//! The three processes of a subject, with a client.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raft_admin::failure::Failure;
use raft_core::units::HumanDuration;
use tokio::time::timeout;

use super::client::Client;
use super::server::{GROUP, WRITE};
use super::subject::Subject;
use crate::service::http::{Connection, get, metric};
use crate::service::servers::{Plan, Servers, key_name};
use crate::service::{config, etcd, own};

/// The circumstances of a run.
pub(super) struct Setup {
    pub(super) subject: Subject,
    pub(super) plan: Plan,
    pub(super) apply_time: HumanDuration,
    pub(super) handler_time: HumanDuration,
    /// Whether the client must not try HTTP/2.
    pub(super) is_http1: bool,
}

/// Dropping this value kills the processes, and removes their data.
pub(super) struct Cluster {
    pub(super) servers: Servers,
    pub(super) client: Arc<Client>,
    metrics_path: String,
    /// The metric that grows with each election.
    election_metric: &'static str,
}

const KEYS: u32 = 1_000;

impl Cluster {
    /// Returns when the cluster has a leader.
    pub(super) async fn start(setup: &Setup) -> Result<Self, Failure> {
        match setup.subject {
            Subject::Kv => Self::start_kv(setup).await,
            Subject::Etcd => Self::start_etcd(&setup.plan).await,
            Subject::Slow | Subject::SlowHosted | Subject::BusyOnePort | Subject::BusyTwoPorts => {
                Self::start_this_program(setup).await
            }
        }
    }

    /// The elections so far, at the server that knows of most. `None` if no server answers `within` that time.
    pub(super) async fn elections(&self, within: Duration) -> Option<u64> {
        let ask = async |address| {
            let page = timeout(within, get(address, &self.metrics_path)).await;
            metric(page.ok()?.ok()?.body(), self.election_metric).ok()
        };

        let members = self.servers.members.iter();
        let answers = join_all(members.map(|member| ask(member.client))).await;
        answers.into_iter().flatten().max()
    }

    async fn start_kv(setup: &Setup) -> Result<Self, Failure> {
        let (servers, leader) = own::start_servers(&setup.plan).await?;
        let paths = (0..KEYS).map(|key| format!("/kv/{}", key_name(key)));
        let client = Client::of_http(&[leader], paths, &setup.plan.value, setup.is_http1).await?;

        Ok(Self {
            servers,
            client: Arc::new(client),
            metrics_path: own::METRICS.to_owned(),
            election_metric: "raft_term",
        })
    }

    async fn start_etcd(plan: &Plan) -> Result<Self, Failure> {
        let (servers, leader) = etcd::start_servers(plan).await?;
        let puts = (0..KEYS).map(|key| etcd::message(&[&key_name(key), &plan.value]));

        Ok(Self {
            servers,
            client: Arc::new(Client::of_etcd(leader, puts)),
            metrics_path: etcd::METRICS.to_owned(),
            election_metric: "etcd_server_leader_changes_seen_total",
        })
    }

    async fn start_this_program(setup: &Setup) -> Result<Self, Failure> {
        let mut servers = Servers::start(|own, all, directory| {
            let mut command = Command::new(&setup.plan.program);
            command
                .args(["overload", "--only", setup.subject.name()])
                .args(["--apply-time", &setup.apply_time.to_string()])
                .args(["--handler-time", &setup.handler_time.to_string()])
                .arg("--serve")
                .arg(config::write(&setup.plan, own, all, directory)?);
            Ok(command)
        })?;

        let mut metrics_path = own::METRICS.to_owned();
        if setup.subject == Subject::SlowHosted {
            let has_group = async |address| create_group(address).await.map(|_| true);
            let host = servers.leader(has_group).await?;
            metrics_path = format!("/raft/groups/{}/metrics", create_group(host).await?);
        }
        servers
            .leader(async |address| own::leads(address, &metrics_path).await)
            .await?;

        let addresses = Vec::from_iter(servers.members.iter().map(|member| member.client));
        let paths = [WRITE.to_owned()];
        let client = Client::of_http(&addresses, paths, &setup.plan.value, setup.is_http1).await?;
        Ok(Self {
            servers,
            client: Arc::new(client),
            metrics_path,
            election_metric: "raft_term",
        })
    }
}

/// Returns the id of the hosts' group, which is created if there is none.
async fn create_group(host: SocketAddr) -> Result<String, Failure> {
    let mut connection = Connection::open(host).await?;
    let response = connection.send("PUT", GROUP, String::new()).await?;

    let text = String::from_utf8_lossy(response.body());
    if !response.status().is_success() {
        return Err(Failure::new(format!("cannot create the group: {text}")));
    }
    Ok(text.into_owned())
}
