//! The ends of a lone node after which it starts again. A host repairs its replicas while it runs.

use std::path::PathBuf;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_backends::OpenError;
use raft_core::id::RecoveryEpoch;
use raft_core::internal::without_remedy;
use raft_core::store::StoreError;
use tokio::time::{Instant, sleep};

use super::corrupt_state::move_aside;
use crate::config::ServiceConfig;
use crate::service::Parts;

/// The reason why a node has ended, or has not started, although nobody has told it to stop.
pub(super) enum End {
    /// The service ends too.
    Failed(Failure),
    /// The stores are corrupt, and the node is to get its data from the others.
    CorruptStores(String),
    /// The state machine's files are corrupt, and the node is to start without them.
    CorruptState { paths: Vec<PathBuf>, reason: String },
    /// The node has no data, and its cluster has this recovery epoch.
    LaterEpoch(RecoveryEpoch),
}

impl End {
    /// Prepares the next start, or fails if there is to be none.
    pub(super) async fn repair(self, parts: &Parts, config: &ServiceConfig) -> Result<(), Failure> {
        match self {
            Self::Failed(failure) => Err(failure),
            Self::CorruptStores(reason) => rebuild(config, &reason).await,
            Self::CorruptState { paths, reason } => {
                replace_state(parts, config, &paths, &reason).await
            }
            Self::LaterEpoch(later) => {
                tracing::info!(
                    "node {} starts again, to join recovery epoch {later}",
                    config.id
                );
                await_closed(parts, config).await;
                Ok(())
            }
        }
    }
}

impl From<Failure> for End {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// A repair of the stores if they are corrupt and the node repairs itself, and otherwise the failure.
pub(super) fn corrupt_stores_or(
    parts: &Parts,
    config: &ServiceConfig,
    is_corrupt: bool,
    failure: Failure,
) -> End {
    match is_corrupt && parts.stores.is_none() && config.repairs_itself() {
        true => End::CorruptStores(failure.to_string()),
        false => End::Failed(failure),
    }
}

/// As [`corrupt_stores_or`], if the corruption is in these files of the state machine.
pub(super) fn corrupt_state_or(config: &ServiceConfig, paths: &[PathBuf], failure: Failure) -> End {
    match config.repairs_itself() {
        true => End::CorruptState {
            paths: paths.to_vec(),
            reason: failure.to_string(),
        },
        false => End::Failed(failure),
    }
}

async fn replace_state(
    parts: &Parts,
    config: &ServiceConfig,
    paths: &[PathBuf],
    reason: &str,
) -> Result<(), Failure> {
    tracing::warn!(
        "node {} is being repaired, and moves its state aside: {reason}",
        config.id
    );
    await_closed(parts, config).await;
    move_aside(paths, &config.raft.directory)
        .or_fail(|| format!("{reason}; node {} cannot be repaired", config.id))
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

async fn await_closed(parts: &Parts, config: &ServiceConfig) {
    if parts.stores.is_none() {
        // The next start reports any error.
        drop(when_closed(|| config.raft.open_stores()).await);
    }
}

/// Repeats `open` while the stopped node still has its directory.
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
