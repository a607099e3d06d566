//! The groups of the hosts' fixtures, and hosts that run on their directories.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_backends::{StoreConfig, StoreName};
use raft_core::codec::encode;
use raft_core::id::{ClusterId, GroupId};
use raft_core::sessions::{SessionLimits, execute_named};
use raft_core::units::ByteSize;
use raft_core::{Config, Host, Network, Node};

use super::journal::Journals;
use crate::common::PATIENCE;
use crate::released_data::catch_up;

pub(super) const ONLY_LOG: GroupId = GroupId::new(u64::MAX);
pub(super) const SNAPSHOTS: GroupId = GroupId::new(1);
pub(super) const PLACEHOLDERS: GroupId = GroupId::new(2);
pub(super) const CHECKPOINTS: GroupId = GroupId::new(3);
pub(super) const MOVED: GroupId = GroupId::new(4);
pub(super) const DESTROYED: GroupId = GroupId::new(5);
pub(super) const DISCARDED: GroupId = GroupId::new(6);

/// The groups that exist in the end, with their labels.
pub(super) const LIVE: [(GroupId, &str); 5] = [
    (ONLY_LOG, ""),
    (SNAPSHOTS, "snapshots of Zürich"),
    (PLACEHOLDERS, "disk with placeholders"),
    (CHECKPOINTS, "disk with checkpoints"),
    (MOVED, "moved"),
];

pub(super) struct Hosts {
    directory: PathBuf,
    store: StoreName,
    network: Network,
    pub(super) running: BTreeMap<u64, Running>,
}

pub(super) struct Running {
    pub(super) host: Host,
    pub(super) journals: Journals,
}

impl Hosts {
    pub(super) fn new(store: StoreName, directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            store,
            network: Network::new(),
            running: BTreeMap::new(),
        }
    }

    pub(super) fn store(&self, id: u64) -> StoreConfig {
        let mut config = StoreConfig::named(self.store, self.directory.join(id.to_string()));
        config.wal.segment = ByteSize(256 << 10);
        config
    }

    /// Starts a host without self-repair, which would hide data that does not open.
    pub(super) async fn start(&mut self, id: u64) {
        let journals = Journals::new(self.directory.join(format!("machines-{id}")));
        let mut config = Config::default();
        config.election_timeout = Duration::from_secs(1);
        config.disk_stall_timeout = PATIENCE;
        config.trailing_entries = 2;
        config.disk_reserve = 0;
        let store = self.store(id).open_host().unwrap();
        let transport = Box::new(self.network.transport(id));
        let builder = Host::builder_boxed(id, store, transport, Box::new(journals.clone()))
            .cluster(ClusterId::from_name("fixture"))
            .config(config);
        let host = builder.start().await.unwrap();
        self.running.insert(id, Running { host, journals });
    }

    pub(super) async fn stop(&mut self, id: u64) {
        let running = self.running.remove(&id).unwrap();
        running.host.shutdown().await.unwrap();
    }

    pub(super) fn host(&self, id: u64) -> &Host {
        &self.running[&id].host
    }

    /// The running replicas of a group.
    pub(super) fn nodes(&self, group: GroupId) -> Vec<Node> {
        let hosts = self.running.values();
        hosts.filter_map(|it| it.host.node(group)).collect()
    }

    /// Appends each number in a request that has the number as its name. Waits until the running replicas have all.
    pub(super) async fn append(&self, group: GroupId, numbers: impl IntoIterator<Item = u64>) {
        let nodes = self.nodes(group);
        catch_up(&nodes).await;
        let now = nodes[0].status().await.unwrap().raft.time;
        for number in numbers {
            let command = encode("command", &number).unwrap();
            let limits = SessionLimits::default();
            let executed = execute_named(&nodes, number.into(), command, limits, now, PATIENCE);
            executed.await.unwrap();
        }
        catch_up(&nodes).await;
    }
}

/// Waits until `is_done` holds. It is checked after each event of the host.
pub(super) async fn until(host: &Host, is_done: impl AsyncFn() -> bool) {
    let mut events = host.events();
    while !is_done().await {
        let event = tokio::time::timeout(PATIENCE, events.next()).await;
        assert!(event.unwrap().is_some(), "the host has stopped");
    }
}
