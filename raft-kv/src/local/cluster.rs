//! Runs a cluster of `kv serve` processes for the demo and for tests: writes their configurations,
//! and starts, kills and stops them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_admin::autopilot::Autopilot;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::http::HttpLimits;
use raft_admin::online::{AdminClient, ClientProof};
use raft_admin::server::{AccessConfig, NodeReport};
use raft_service::config::{Address, BackendConfig, NodeName, PeerConfig, ServerConfig};
use tokio::time::{Instant, sleep};

use super::certificates::{certified, preferred_transport};
use super::ports::free_ports;
use super::process::NodeProcess;
use crate::client::Client;

/// The servers, running or not, and their addresses. Dropping it kills them.
#[derive(Debug)]
pub struct LocalCluster {
    program: PathBuf,
    /// The nodes that run a different binary than `program`.
    programs: BTreeMap<u64, PathBuf>,
    directory: PathBuf,
    configs: BTreeMap<u64, ServerConfig>,
    running: BTreeMap<u64, NodeProcess>,
}

impl LocalCluster {
    /// Writes the configurations of `count` nodes into `directory`, with free ports. `adjust` may
    /// change them. Starts nothing. `program` is the `kv` binary.
    ///
    /// # Errors
    /// [`Failure`] if there are no free ports, or the files cannot be written.
    pub fn create(
        program: &Path,
        directory: &Path,
        name: &str,
        count: u16,
        adjust: impl Fn(&mut ServerConfig),
    ) -> Result<Self, Failure> {
        Self::write_configs(program, directory, name, count, &adjust)
    }

    /// The body of `create`. It is not generic, so that it is compiled once, and not for each
    /// caller.
    fn write_configs(
        program: &Path,
        directory: &Path,
        name: &str,
        count: u16,
        adjust: &dyn Fn(&mut ServerConfig),
    ) -> Result<Self, Failure> {
        let ports = free_ports(2 * usize::from(count))?;
        let mut free = ports
            .into_iter()
            .map(|port| format!("127.0.0.1:{port}").parse::<Address>());
        let mut address = move || {
            let port = free.next().ok_or_else(|| Failure::new("no free port"))?;
            port.or_fail(|| "a free port".into())
        };

        let mut peers = BTreeMap::new();
        for id in 1..=u64::from(count) {
            let (raft, http) = (address()?, address()?);
            peers.insert(NodeName(id), PeerConfig { raft, http });
        }

        let mut cluster = Self {
            program: program.to_owned(),
            programs: BTreeMap::new(),
            directory: directory.to_owned(),
            configs: BTreeMap::new(),
            running: BTreeMap::new(),
        };
        for (name_of_node, peer) in &peers {
            let id = name_of_node.0;
            let data = directory.join(format!("node-{id}"));
            let mut config = ServerConfig {
                cluster: name.to_owned(),
                id,
                http: peer.http.clone(),
                https: false,
                open: false,
                access: AccessConfig::default(),
                autopilot: Autopilot::default(),
                recovery_epoch: 0,
                self_repair: true,
                limits: HttpLimits::default(),
                join: Vec::new(),
                peers: peers.clone(),
                raft: BackendConfig::new(data, peer.raft.clone()),
            };
            config.raft.transport = preferred_transport();
            adjust(&mut config);
            if config.raft.tls.is_none() {
                config.raft.tls = certified(name, id, config.raft.transport, directory)?;
            }

            let path = cluster.config_path(id);
            std::fs::write(&path, config.to_string())
                .or_fail(|| format!("cannot write {}", path.display()))?;
            cluster.configs.insert(id, config);
        }
        Ok(cluster)
    }

    /// The ID of every node.
    pub fn ids(&self) -> impl Iterator<Item = u64> + '_ {
        self.configs.keys().copied()
    }

    /// The path of this node's configuration.
    pub fn config_path(&self, id: u64) -> PathBuf {
        self.directory.join(format!("node-{id}.toml"))
    }

    /// The path of this node's data.
    pub fn data_directory(&self, id: u64) -> PathBuf {
        self.directory.join(format!("node-{id}"))
    }

    /// The URL of this node for clients.
    pub fn url(&self, id: u64) -> String {
        let config = self.configs.get(&id);
        config.and_then(|config| config.url(id)).unwrap_or_default()
    }

    /// The node with this URL.
    pub fn id_at(&self, url: &str) -> Option<u64> {
        self.ids().find(|id| self.url(*id) == url)
    }

    /// A client of all nodes.
    pub fn client(&self) -> Client {
        let client = Client::with_proof(self.ids().map(|id| self.url(id)), &self.proof());
        client.expect("the certificates were made with the cluster")
    }

    /// Transfers the leadership to this node, or to the most suitable one.
    ///
    /// # Errors
    /// [`Failure`] if the leader rejects it, or if there is no leader.
    pub fn transfer(&self, to: Option<u64>) -> Result<(), Failure> {
        self.admin().transfer(to)
    }

    /// Bootstraps a single-node cluster.
    ///
    /// # Errors
    /// [`Failure`] if it exists, or if the node does not answer.
    pub fn found(&self) -> Result<(), Failure> {
        self.admin().bootstrap()
    }

    fn admin(&self) -> AdminClient {
        let urls = self.ids().map(|id| format!("{}/raft", self.url(id)));
        AdminClient::new(urls.collect(), self.proof(), ASK_WITHIN)
    }

    /// The credentials of the first node, if there is one.
    fn proof(&self) -> ClientProof {
        let first = self.configs.first_key_value();
        first.map_or_else(ClientProof::default, |(_, config)| config.client_proof())
    }

    /// The process IDs, by node.
    pub fn processes(&self) -> impl Iterator<Item = (u64, u32)> + '_ {
        self.running
            .iter()
            .filter_map(|(id, process)| Some((*id, process.id()?)))
    }

    /// Makes a node run this `kv` binary from its next start on.
    pub fn set_program(&mut self, id: u64, program: &Path) {
        self.programs.insert(id, program.to_owned());
    }

    /// Starts a node that is not running.
    ///
    /// # Errors
    /// [`Failure`] if the system does not start the process.
    pub fn start(&mut self, id: u64) -> Result<(), Failure> {
        let log = self.directory.join(format!("node-{id}.log"));
        let program = self.programs.get(&id).unwrap_or(&self.program);
        let process = NodeProcess::start(program, &self.config_path(id), log)?;
        self.running.insert(id, process);
        Ok(())
    }

    /// Starts every node.
    ///
    /// # Errors
    /// As [`LocalCluster::start`].
    pub fn start_all(&mut self) -> Result<(), Failure> {
        let ids: Vec<u64> = self.ids().collect();
        ids.into_iter().try_for_each(|id| self.start(id))
    }

    /// Gives a stopped node another address for the other nodes, and returns it. Only the node's
    /// own configuration is changed.
    ///
    /// # Errors
    /// [`Failure`] if there is no such node or no free port, or the file cannot be written.
    pub fn relocate(&mut self, id: u64) -> Result<String, Failure> {
        let path = self.config_path(id);
        let port = free_ports(1)?.pop();
        let port = port.ok_or_else(|| Failure::new("no free port"))?;
        let address = format!("127.0.0.1:{port}").parse::<Address>();
        let address = address.or_fail(|| "a free port".into())?;
        let config = self.configs.get_mut(&id);
        let config = config.ok_or_else(|| Failure::new(format!("there is no node {id}")))?;
        config.raft.listen = address.clone();
        if let Some(peer) = config.peers.get_mut(&NodeName(id)) {
            peer.raft = address.clone();
        }
        std::fs::write(&path, config.to_string())
            .or_fail(|| format!("cannot write {}", path.display()))?;
        Ok(address.to_string())
    }

    /// Kills a node (SIGKILL).
    pub fn kill(&mut self, id: u64) {
        self.running.remove(&id);
    }

    /// Stops a node in an orderly way.
    ///
    /// # Errors
    /// [`Failure`] if it did not stop cleanly.
    pub async fn stop(&mut self, id: u64) -> Result<(), Failure> {
        match self.running.remove(&id) {
            Some(mut process) => process.stop(STOP_WITHIN).await,
            None => Ok(()),
        }
    }

    /// Stops every node in an orderly way.
    ///
    /// # Errors
    /// [`Failure`] if one did not stop cleanly; the others are stopped all the same.
    pub async fn stop_all(&mut self) -> Result<(), Failure> {
        let mut outcome = Ok(());
        while let Some((_, mut process)) = self.running.pop_first() {
            outcome = outcome.and(process.stop(STOP_WITHIN).await);
        }
        outcome
    }

    /// Detaches every node, so that it keeps running after this process ends.
    pub fn let_go(mut self) {
        while let Some((_, process)) = self.running.pop_first() {
            process.let_go();
        }
    }

    /// Waits until a node's status satisfies `wanted`, and returns it.
    ///
    /// # Errors
    /// [`Failure`] if the node's process ended, or time ran out.
    pub async fn wait_for(
        &mut self,
        id: u64,
        client: &Client,
        within: Duration,
        wanted: impl Fn(&NodeReport) -> bool,
    ) -> Result<NodeReport, Failure> {
        let (url, deadline) = (self.url(id), Instant::now() + within);
        loop {
            let heard = client.status_of(&url, LOOK_WITHIN).await;
            if let Some(report) = heard.as_ref().ok().filter(|report| wanted(report)) {
                return Ok(report.clone());
            }
            if let Some(process) = self.running.get_mut(&id)
                && let Some(status) = process.ended()
            {
                return Err(process.failed(&format!("(node {id}) ended with {status}")));
            }
            if Instant::now() > deadline {
                return Err(Failure::new(format!(
                    "node {id} did not reach the expected state within {within:?}: {heard:?}"
                )));
            }
            sleep(LOOK_AGAIN).await;
        }
    }
}

const STOP_WITHIN: Duration = Duration::from_secs(60);
const ASK_WITHIN: Duration = Duration::from_secs(60);
const LOOK_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(10);
