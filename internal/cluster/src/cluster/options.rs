//! The settings of a host in a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use raft_core::host::HostBuilder;
use raft_core::id::NodeId;
use raft_core::internal::cluster::with_internal_machines;
use raft_core::units::HumanDuration;
use serde::{Deserialize, Serialize};

use super::state::{Copies, WEIGHT_DEFAULT, check_zone_and_weight};
use crate::api::directory::REPLICAS_MAX;

/// Configures how a host takes part in the cluster directory. Create one for each start of a host,
/// [install](Self::install) it, and pass it to `raft_admin::server::AdminOptions::directory`.
#[derive(Clone)]
pub struct DirectoryOptions {
    pub(super) address: String,
    pub(super) peers: BTreeMap<u64, String>,
    pub(super) placement: PlacementConfig,
    pub(super) only_joins: bool,
    replicas: u8,
    pub(super) copies: Copies,
}

/// The section `[placement]` of a host's configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PlacementConfig {
    /// The host's failure domain, such as a rack or an availability zone, of at most 64 bytes. Default: empty.
    pub zone: String,
    /// The host's share of the replicas, relative to the other hosts, from 1 to 10,000. Default 100.
    pub weight: u32,
    /// The number of voters, from 1 to 9, of groups that are created through this host. `None` uses
    /// the program's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u8>,
    /// How long the set of hosts must be stable before replicas move, so that several changes in a
    /// row cause only one move. Repairs do not wait. Default 5 s.
    pub move_delay: HumanDuration,
}

const REPLICAS_DEFAULT: u8 = 3;

impl DirectoryOptions {
    /// Creates the options for a host whose transport the other hosts reach at `address`.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            peers: BTreeMap::new(),
            placement: PlacementConfig::default(),
            only_joins: false,
            replicas: REPLICAS_DEFAULT,
            copies: Copies::default(),
        }
    }

    /// Sets the ids and transport addresses of the cluster's hosts. A new directory waits for all
    /// of them. Later, these addresses are tried whenever a host is unreachable.
    #[must_use]
    pub fn peers<N: Into<NodeId>, A: Into<String>>(
        mut self,
        peers: impl IntoIterator<Item = (N, A)>,
    ) -> Self {
        self.peers = peers
            .into_iter()
            .map(|(id, address)| (id.into().get(), address.into()))
            .collect();
        self
    }

    /// With `true`, the host waits to join an existing cluster instead of bootstrapping one. Set it
    /// on every host but the first ones, so that a wrong address cannot cause a split brain.
    /// Default `false`.
    ///
    /// If all hosts set it and none has had a directory, they still bootstrap in two cases: three
    /// or more list exactly each other, or the host with the lowest id shares a group with others.
    /// Otherwise they wait for [`Directory::rebuild`](super::Directory::rebuild).
    #[must_use]
    pub fn only_joins(mut self, only_joins: bool) -> Self {
        self.only_joins = only_joins;
        self
    }

    /// Sets the host's placement settings. Call [`PlacementConfig::check`] first, because a host
    /// with invalid ones cannot join.
    #[must_use]
    pub fn placement(mut self, placement: PlacementConfig) -> Self {
        self.placement = placement;
        self
    }

    /// The number of voters of a new group, from 1 to 9, unless [`PlacementConfig::replicas`] is set. Default 3.
    #[must_use]
    pub fn replicas(mut self, replicas: u8) -> Self {
        self.replicas = replicas;
        self
    }

    /// Prepares `builder` to run a replica of the directory. That replica is hidden from the host's
    /// own state machines, lists, totals and events.
    pub fn install(&self, builder: HostBuilder) -> HostBuilder {
        with_internal_machines(builder, Box::new(self.copies.clone()))
    }

    pub(super) fn default_replicas(&self) -> u8 {
        self.placement.replicas.unwrap_or(self.replicas)
    }
}

impl PlacementConfig {
    /// Validates every field.
    ///
    /// # Errors
    /// A message that names the invalid key and its limits.
    pub fn check(&self) -> Result<(), String> {
        let checked = check_zone_and_weight(&self.zone, self.weight)
            .and(self.replicas.map_or(Ok(()), check_replicas));
        checked.map_err(|reason| format!("[placement] {reason}"))
    }
}

impl Default for PlacementConfig {
    fn default() -> Self {
        Self {
            zone: String::new(),
            weight: WEIGHT_DEFAULT,
            replicas: None,
            move_delay: HumanDuration(Duration::from_secs(5)),
        }
    }
}

impl fmt::Debug for DirectoryOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirectoryOptions")
            .field("address", &self.address)
            .field("peers", &self.peers)
            .field("placement", &self.placement)
            .finish_non_exhaustive()
    }
}

pub(super) fn check_replicas(replicas: u8) -> Result<(), String> {
    match (1..=REPLICAS_MAX).contains(&replicas) {
        true => Ok(()),
        false => Err(format!(
            "replicas is {replicas}: choose a number from 1 to {REPLICAS_MAX}"
        )),
    }
}
