//! Reads the configuration files of the first release of `kv`, whose keys have moved since.

use std::collections::BTreeMap;
use std::path::PathBuf;

use raft_backends::{
    Address, BackendConfig, RedbSection, RocksdbSection, StoreKind, TlsSection, TomlDocument,
    TransportConfig, TransportKind,
};
use raft_cluster::internal::erased::IntoTree as _;
use raft_core::units::{ByteSize, HumanDuration};
use serde::Deserialize;

use super::server_config::{NodeName, PeerConfig, ServerConfig, is_of_this_machine, yes};

/// The edits that make a file of the current form.
pub(super) const NEW_KEYS: &str = "rename `clients` to `http`, also in [peers.N], and add `open = true` \
    unless it is a loopback address; move `listen`, `directory`, `store` and `transport` to [raft], and write \
    `store = \"redb\"` if there is no `store`; move the keys of [timing] and [limits] to [raft.tuning]; rename \
    [tls], [network], [redb] and [rocksdb] to [raft.tls] and so on. Paths are then relative to the file, and \
    not to the working directory";

/// Whether a file has the keys of the first release.
pub(super) fn is_written_for_it(file: &TomlDocument<'_>) -> bool {
    file.contains("clients") && !file.contains("raft")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    cluster: String,
    id: u64,
    listen: Address,
    clients: Address,
    directory: PathBuf,
    store: Option<StoreKind>,
    transport: TransportKind,
    #[serde(default)]
    recovery_epoch: u64,
    #[serde(default = "yes")]
    self_repair: bool,
    peers: BTreeMap<NodeName, Peer>,
    #[serde(default)]
    timing: Timing,
    #[serde(default)]
    limits: Limits,
    #[serde(default)]
    redb: RedbSection,
    #[serde(default)]
    rocksdb: RocksdbSection,
    #[serde(default)]
    network: TransportConfig,
    tls: Option<TlsSection>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Peer {
    raft: Address,
    clients: Address,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Timing {
    heartbeat_interval: Option<HumanDuration>,
    election_timeout: Option<HumanDuration>,
    disk_stall_timeout: Option<HumanDuration>,
    snapshot_interval: Option<HumanDuration>,
    lease_reads: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Limits {
    entry_bytes_max: Option<ByteSize>,
    snapshot_entries: Option<u64>,
    snapshot_bytes: Option<ByteSize>,
    trailing_entries: Option<u64>,
}

impl File {
    /// The configuration with the same meaning.
    pub(super) fn upgrade(self) -> ServerConfig {
        let mut raft = BackendConfig::new(self.directory, self.listen);
        // With the current default, the node would not find its data.
        raft.store = self.store.unwrap_or(StoreKind::Redb);
        raft.transport = self.transport;
        (raft.tls, raft.network) = (self.tls, self.network);
        (raft.redb, raft.rocksdb) = (self.redb, self.rocksdb);

        let (tuning, timing, limits) = (&mut raft.tuning, self.timing, self.limits);
        for (setting, value) in [
            (&mut tuning.heartbeat_interval, timing.heartbeat_interval),
            (&mut tuning.election_timeout, timing.election_timeout),
            (&mut tuning.disk_stall_timeout, timing.disk_stall_timeout),
        ] {
            replace(setting, value.map(|duration| duration.0));
        }
        tuning.snapshot_interval = timing.snapshot_interval.map(|duration| duration.0);
        replace(&mut tuning.lease_reads, timing.lease_reads);
        let entry_bytes_max = limits.entry_bytes_max.map(ByteSize::in_memory);
        replace(&mut tuning.entry_bytes_max, entry_bytes_max);
        replace(&mut tuning.snapshot_entries, limits.snapshot_entries);
        let snapshot_bytes = limits.snapshot_bytes.map(|size| size.0);
        replace(&mut tuning.snapshot_bytes, snapshot_bytes);
        replace(&mut tuning.trailing_entries, limits.trailing_entries);

        let peer = |(name, Peer { raft, clients }): (NodeName, Peer)| {
            let http = clients;
            (name, PeerConfig { raft, http })
        };
        ServerConfig {
            cluster: self.cluster,
            id: self.id,
            // The first release served every client that reached this address.
            open: !is_of_this_machine(&self.clients),
            http: self.clients,
            https: false,
            access: Default::default(),
            autopilot: Default::default(),
            recovery_epoch: self.recovery_epoch,
            self_repair: self.self_repair,
            limits: Default::default(),
            join: Vec::new(),
            raft,
            peers: self.peers.into_iter().map(peer).into_map(),
        }
    }
}

fn replace<T>(setting: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *setting = value;
    }
}
