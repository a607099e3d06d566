//! Tells whether a rolling upgrade from 0.1.6 or earlier is under way.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The last time that a node of 0.1.6 or earlier has announced itself, or has answered an announcement. Clones share it. Only
/// `raft-service` of the same version may use this.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct OlderPeers(Arc<Mutex<Option<Instant>>>);

/// Four rounds of announcements.
const GONE_AFTER: Duration = Duration::from_secs(120);

impl OlderPeers {
    /// Whether such a node was heard recently.
    pub fn are_running(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < GONE_AFTER)
    }

    pub(super) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_older_node_counts_until_it_has_long_been_silent() {
        let peers = OlderPeers::default();
        assert!(!peers.are_running());

        peers.note();
        tokio::time::advance(GONE_AFTER / 2).await;
        assert!(peers.are_running());

        tokio::time::advance(GONE_AFTER / 2).await;
        assert!(!peers.are_running());
    }
}
