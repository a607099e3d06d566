//! Runs the migrations of a lone node's database without waiting for a request.
//!
//! Otherwise a node whose migration will fail would look ready, and a rolling upgrade would
//! continue to the last node. Also, an unready node gets no requests, so it would never notice that
//! the rows were corrected. A host does none of this, so that its idle tenants stay closed.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::id::GroupId;
use raft_core::internal::stamps::prepare;
use tokio::time::{Instant, sleep, timeout};

use crate::health::Unmigrated;
use crate::server::replica::ReplicaApi;
use crate::server::state::Admin;

/// The timeout of each step of an attempt. A migration that takes longer continues, and the next
/// attempt waits for it.
const STEP_WITHIN: Duration = Duration::from_secs(10);
/// The pause while the node is unready only because no attempt has had a result.
const PENDING_PAUSE: Duration = Duration::from_millis(200);
/// The shortest pause otherwise.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// A pause is this many times as long as the preceding attempt. That limits the load, because each
/// change of the rows lets a failed migration run again, on all members.
const PAUSE_FACTOR: u32 = 10;

/// The state that is kept between attempts.
#[derive(Default)]
struct Attempts {
    /// Whether an attempt has shown that the migrations succeed, or that they fail.
    has_result: bool,
    last_error: String,
}

/// Runs until the node stops, or the API is dropped.
pub(crate) async fn run(admin: Weak<Admin>, group: GroupId) {
    let mut attempts = Attempts::default();

    while let Some(api) = admin
        .upgrade()
        .and_then(|it| ReplicaApi::of_group(&it, group))
    {
        let attempt = Box::pin(attempts.attempt_if_due(&api));
        let Some(took) = api.while_running(attempt).await else {
            return;
        };

        let pause = if api.unmigrated() == Some(Unmigrated::Pending) {
            PENDING_PAUSE
        } else {
            PAUSE_MIN.max(PAUSE_FACTOR * took)
        };
        drop(api);
        sleep(pause).await;
    }
}

impl Attempts {
    /// Returns how long the migrations took.
    async fn attempt_if_due(&mut self, api: &ReplicaApi) -> Duration {
        let is_due = !self.has_result || api.unmigrated().is_some();
        if !is_due || !matches!(timeout(STEP_WITHIN, api.node.caught_up()).await, Ok(Ok(_))) {
            return Duration::ZERO;
        }

        let began = Instant::now();
        match prepare(&api.node, STEP_WITHIN).await {
            Ok(()) => {
                self.has_result = true;
                api.awaits_migrations.store(false, Ordering::Release);
            }
            // Migrations that wait for the upgrade of a different member must not halt the rollout.
            Err(error) if error.is_held_back() => {
                api.awaits_migrations.store(false, Ordering::Release);
            }
            Err(error) => self.log(error.to_string()),
        }
        began.elapsed()
    }

    fn log(&mut self, error: String) {
        if error != self.last_error {
            tracing::warn!(%error, "the migrations have not run yet, and this node keeps trying");
            self.last_error = error;
        }
    }
}
