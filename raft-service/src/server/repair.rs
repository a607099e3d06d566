//! Decides whether a lone node that has failed can repair itself, and prepares its next start.
//!
//! Corrupt stores or a corrupt state are moved aside, and the restarted node gets its data from the others. Any other
//! failure ends the service, unless `full_disk` retries it. A host repairs its replicas while it runs, and needs none
//! of this.

use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_backends::OpenError;
use raft_core::internal::cluster::{BadState, REPAIRS_MAX, StateRepair};
use raft_core::internal::stores::without_remedy;
use raft_core::store::StoreError;
use tokio::time::{Instant, sleep};

use super::members_file::stored_members;
use crate::config::ServiceConfig;

/// The reason why a node has ended, or has not started, although nobody has told it to stop.
pub(super) enum NodeExit {
    /// The service ends too.
    Failed(Failure),
    /// The state machine has failed without corruption. The service ends too, unless the disk is full.
    MachineFailed(Failure),
    /// The start has failed. The service ends too, unless it retries because of a full disk.
    NotStarted(Failure),
    /// The stores are corrupt, and the node is to get its data from the others.
    CorruptStores(String),
    /// Only the state is corrupt or lost.
    CorruptState(StateRepair),
}

/// The repairs of a node's state, across its starts.
#[derive(Default)]
pub(super) struct StateRepairs {
    /// Set if the next start must run without this state, and wait for a replacement from a peer.
    pub(super) awaited: Option<BadState>,
    replaced: usize,
}

impl NodeExit {
    /// Prepares the next start, or fails if there is to be none.
    pub(super) async fn repair(
        self,
        config: &ServiceConfig,
        repairs: &mut StateRepairs,
    ) -> Result<(), Failure> {
        match self {
            Self::Failed(failure) | Self::MachineFailed(failure) | Self::NotStarted(failure) => {
                Err(failure)
            }
            Self::CorruptStores(reason) => rebuild(config, &reason).await,
            Self::CorruptState(repair) => {
                tracing::warn!("node {}: {repair}", config.id);
                await_closed(config).await;
                repairs.prepare(repair, config)
            }
        }
    }
}

impl StateRepairs {
    fn prepare(&mut self, repair: StateRepair, config: &ServiceConfig) -> Result<(), Failure> {
        let fault = repair.fault;
        if !repair.has_replacement {
            self.awaited = Some(fault);
            return Ok(());
        }
        if self.replaced == REPAIRS_MAX {
            return Err(Failure::new(format!(
                "{fault}; node {} has replaced its state too often: check the disk",
                config.id
            )));
        }

        self.replaced += 1;
        fault
            .move_aside(Some(&config.raft.directory))
            .or_fail(|| format!("node {} cannot be repaired", config.id))
    }
}

impl From<Failure> for NodeExit {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<OpenError> for NodeExit {
    fn from(error: OpenError) -> Self {
        Self::Failed(Failure::of(&error))
    }
}

/// Whether the node may discard corrupt data, which it does only if the other voters form a quorum. The configuration
/// decides until the node has stored its members. Blocks.
pub(super) fn repairs_itself(config: &ServiceConfig) -> bool {
    let Some(members) = stored_members(&config.raft.directory) else {
        return config.repairs_itself();
    };

    let has_quorum = |voters: &Vec<u64>| {
        let others = voters.iter().filter(|id| **id != config.id);
        2 * others.count() > voters.len()
    };
    config.self_repair && members.voter_sets.iter().all(has_quorum)
}

/// Whether the configuration or the stored members name a different node. Blocks.
fn has_peer(config: &ServiceConfig) -> bool {
    let members = stored_members(&config.raft.directory).unwrap_or_default();
    let mut voters = members.voter_sets.iter().flatten();
    config.repairs_itself() || config.peers.len() > 1 || voters.any(|id| *id != config.id)
}

/// A repair of the stores if they are corrupt and the node repairs itself, and otherwise the failure.
pub(super) fn corrupt_stores_or(
    config: &ServiceConfig,
    is_corrupt: bool,
    failure: Failure,
) -> NodeExit {
    match is_corrupt && repairs_itself(config) {
        true => NodeExit::CorruptStores(failure.to_string()),
        false => NodeExit::Failed(failure),
    }
}

/// As [`corrupt_stores_or`], for a corrupt state. That repair keeps the node's log and vote, so one peer is enough.
pub(super) fn corrupt_state_or(
    config: &ServiceConfig,
    repair: StateRepair,
    failure: Failure,
) -> NodeExit {
    if config.self_repair && has_peer(config) {
        NodeExit::CorruptState(repair)
    } else {
        NodeExit::Failed(failure)
    }
}

async fn rebuild(config: &ServiceConfig, reason: &str) -> Result<(), Failure> {
    let reason = without_remedy(reason);
    tracing::warn!(
        "node {} is being repaired, and gets its data from the other nodes: {reason}",
        config.id
    );
    let store = config.raft.store_config();
    let rebuilt = when_closed(|| store.rebuild(reason)).await;
    let cannot = || format!("node {} cannot be repaired", config.id);
    rebuilt.map(drop).or_fail(cannot)
}

pub(super) async fn await_closed(config: &ServiceConfig) {
    // The next start reports any error.
    drop(when_closed(|| config.raft.open_stores()).await);
}

/// Retries `open` while the stopped node still holds the lock of its directory.
async fn when_closed<T>(open: impl Fn() -> Result<T, OpenError>) -> Result<T, OpenError> {
    let deadline = Instant::now() + CLOSED_WITHIN;
    loop {
        match open() {
            // A client's last request may still hold the node.
            Err(OpenError::Store {
                source: StoreError::InUse { .. },
                ..
            }) if Instant::now() < deadline => {}
            opened => return opened,
        }
        sleep(CLOSED_WITHIN / 100).await;
    }
}

/// The time within which a stopped node closes its directory.
const CLOSED_WITHIN: Duration = Duration::from_secs(5);
