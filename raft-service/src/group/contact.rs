//! Tells a subscriber that its replica has stopped receiving commands.
//!
//! A replica that is removed, partitioned or waiting for an upgrade looks like one in an idle group, so its subscriber
//! would wait forever. This module checks each second whether the replica still hears a leader.
//!
//! It only looks at the heartbeats that arrive anyway, so an idle subscriber costs no message and wakes no idle group.

use std::future::pending;
use std::time::Duration;

use raft_core::node::{Node, RoleName};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Watches the contact of one replica with its leader.
pub(super) struct LeaderContact {
    node: Node,
    /// Runs the timer, because the subscriber's thread may have no runtime. `None` if there is none, or if it has ended.
    runtime: Option<Handle>,
    /// Ends when the next check is due.
    timer: Option<JoinHandle<()>>,
    /// The time without contact. It grows only with each check, so it does not count while the subscriber is not
    /// waiting.
    missing_for: Duration,
    timeout: Duration,
}

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The lower bounds of `timeout`, as a time and in election timeouts. Each outlasts several elections.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
const ELECTION_TIMEOUTS_MIN: u32 = 10;

impl LeaderContact {
    /// `timeout` is that of the group's handle.
    pub(super) fn new(node: Node, timeout: Duration, runtime: Option<Handle>) -> Self {
        let of_elections = ELECTION_TIMEOUTS_MIN * node.config().election_timeout;
        Self {
            node,
            runtime,
            timer: None,
            missing_for: Duration::ZERO,
            timeout: timeout.max(of_elections).max(TIMEOUT_MIN),
        }
    }

    /// Returns when the contact has been missing for too long. Cancel safe: the next call continues the count.
    pub(super) async fn lost(&mut self) {
        while self.missing_for < self.timeout {
            self.check_is_due().await;
            if self.gets_commands().await {
                self.missing_for = Duration::ZERO;
            } else {
                self.missing_for += CHECK_EVERY;
            }
        }
        self.missing_for = Duration::ZERO;
    }

    async fn check_is_due(&mut self) {
        let Some(runtime) = &self.runtime else {
            return pending().await;
        };

        let start = || runtime.spawn(async { sleep(CHECK_EVERY).await });
        let ended = self.timer.get_or_insert_with(start).await;
        self.timer = None;
        if ended.is_err() {
            self.runtime = None;
        }
    }

    async fn gets_commands(&self) -> bool {
        let node = &self.node;
        if !node.is_fit_to_serve()
            && node
                .status()
                .await
                .is_ok_and(|status| status.unknown_entry.is_some())
        {
            return false;
        }

        // A leader without a quorum steps down.
        let is_recent = |silence| silence <= CHECK_EVERY.max(node.config().election_timeout);
        node.leadership().role == RoleName::Leader || node.last_contact().is_some_and(is_recent)
    }
}
