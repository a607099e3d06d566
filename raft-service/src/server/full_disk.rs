//! Restarts a lone node whose state machine has failed because the disk is full.
//!
//! The process does not exit, because a supervisor gives up after a few quick exits, and an embedded service has none.
//! The node restarts with a backoff and does not wait for free space, because it may be able to purge its own log.

use std::time::Duration;

use raft_core::internal::stores::least_free_bytes;
use tokio::time::Instant;

use super::repair::NodeExit;
use crate::config::ServiceConfig;

/// The backoff between the starts.
#[derive(Default)]
pub(super) struct FullDiskBackoff {
    /// The last pause, and its end.
    last: Option<(Duration, Instant)>,
}

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// A node that has run for longer than this begins with the shortest pause again.
const PAUSE_MAX: Duration = Duration::from_secs(30);

impl FullDiskBackoff {
    /// The pause before the next start. `None` unless a full disk may have caused this end.
    pub(super) fn pause_after(
        &mut self,
        end: &NodeExit,
        config: &ServiceConfig,
    ) -> Option<Duration> {
        let last = self
            .last
            .take()
            .filter(|(_, ended)| ended.elapsed() < PAUSE_MAX);
        let failure = match end {
            NodeExit::MachineFailed(failure) => failure,
            NodeExit::NotStarted(failure) if last.is_some() => failure,
            _ => return None,
        };
        let free = least_free_bytes(&config.raft.directory)?;
        if free > config.raft.tuning.disk_reserve {
            return None;
        }

        let pause = last.map_or(PAUSE_MIN, |(pause, _)| PAUSE_MAX.min(2 * pause));
        tracing::warn!(
            "{failure}; the disk is nearly full, so free some space. The node starts again in {pause:?}"
        );
        self.last = Some((pause, Instant::now() + pause));
        Some(pause)
    }
}
