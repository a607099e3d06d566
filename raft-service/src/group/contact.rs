//! Notices that a replica gets no commands, because it is removed, cut off or outdated (rule 401).
//!
//! It only looks at the heartbeats that arrive anyway, so an idle subscriber costs no message and wakes no idle group.

use std::time::Duration;

use raft_core::consensus::RoleName;
use raft_core::node::Node;
use tokio::time::{Instant, sleep_until};

/// Watches the contact of one replica with its leader.
pub(super) struct Contact {
    node: Node,
    check_at: Instant,
    /// Grows only with each check, so the time in which nobody has waited does not count.
    missing_for: Duration,
    timeout: Duration,
}

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The lower bounds of `timeout`, as a time and in election timeouts. Each outlasts several elections.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
const ELECTION_TIMEOUTS_MIN: u32 = 10;

impl Contact {
    /// `timeout` is that of the group's handle.
    pub(super) fn new(node: Node, timeout: Duration) -> Self {
        let of_elections = ELECTION_TIMEOUTS_MIN * node.config().election_timeout;
        Self {
            node,
            check_at: Instant::now() + CHECK_EVERY,
            missing_for: Duration::ZERO,
            timeout: timeout.max(of_elections).max(TIMEOUT_MIN),
        }
    }

    /// Returns when the contact has been missing for too long. If the future is dropped, the next call goes on.
    pub(super) async fn lost(&mut self) {
        while self.missing_for < self.timeout {
            sleep_until(self.check_at).await;
            if self.gets_commands().await {
                self.missing_for = Duration::ZERO;
            } else {
                self.missing_for += CHECK_EVERY;
            }
            self.check_at = Instant::now() + CHECK_EVERY;
        }
        self.missing_for = Duration::ZERO;
    }

    async fn gets_commands(&self) -> bool {
        let node = &self.node;
        if !node.is_fit_to_serve()
            && node
                .status()
                .await
                .is_ok_and(|it| it.unknown_entry.is_some())
        {
            return false;
        }

        // A leader without a quorum steps down.
        let is_recent = |silence| silence <= CHECK_EVERY.max(node.config().election_timeout);
        node.leadership().role == RoleName::Leader || node.last_contact().is_some_and(is_recent)
    }
}
