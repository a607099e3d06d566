//! Executes a named request through a local node. A named request needs a deadline in the group's
//! time, so this module first estimates that time, or asks the leader for it.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use super::client::PAUSE_MAX;
use super::error::SessionError;
use super::limits::NamedLimits;
use super::once::execute_named_with;
use crate::node::{Node, Outcome, ProposeError, ReadError, ReadMode};
use crate::time::ClusterTime;

/// Executes one named request with the default limits.
pub(crate) async fn execute_at_node(
    node: &Node,
    name: u128,
    command: Bytes,
    within: Duration,
) -> Result<Bytes, SessionError> {
    let limits = NamedLimits::default();
    let within = within.min(TIMEOUT_MAX);
    let deadline = Instant::now() + within;
    let attempt = |now: ClusterTime| {
        // The lifetime counts from the entry, which the leader may append at any time until the
        // caller gives up.
        let latest = now.plus(within.min(limits.lifetime));
        let left = deadline.saturating_duration_since(Instant::now());
        execute_named_with(node, name, command.clone(), limits, latest, left)
    };

    let outcome = Outcome::NeverApplied;
    if let Some(now) = node.estimated_time() {
        match attempt(now).await {
            // The estimate was too early, so the deadline had already passed. Retrying with a new
            // deadline is safe only if no attempt can have been applied, because the group has
            // forgotten the name by now.
            Err(SessionError::Expired { outcome: found }) if found == outcome => {}
            executed => return executed,
        }
    }

    loop {
        match read_time(node, limits.lifetime / 100, deadline).await {
            Ok(now) => return attempt(now).await,
            Err(cause @ ProposeError::Stopped { .. }) => {
                return Err(SessionError::Unanswered { outcome, cause });
            }
            Err(cause) if Instant::now() + PAUSE_MAX >= deadline => {
                return Err(SessionError::Unanswered { outcome, cause });
            }
            Err(_) => sleep(PAUSE_MAX).await,
        }
    }
}

/// Asks the leader once for an upper bound of the group's current time, which is at most about
/// `within` too high. In an idle group this takes a commit.
///
/// # Errors
/// The [`ProposeError`] to report for the command that needed the time. That command was not
/// proposed.
pub async fn read_time(
    node: &Node,
    within: Duration,
    deadline: Instant,
) -> Result<ClusterTime, ProposeError> {
    let asked = Instant::now();
    let read = timeout_at(deadline, node.read_point(ReadMode::Timed { within })).await;

    match read.unwrap_or(Err(ReadError::TimedOut)) {
        Ok(point) => Ok(point.time.plus(within).plus(asked.elapsed())),
        Err(ReadError::Stopped(reason)) => Err(ProposeError::Stopped {
            reason,
            outcome: Outcome::NeverApplied,
        }),
        Err(ReadError::NotLeader { leader }) => Err(ProposeError::NotLeader { leader }),
        Err(ReadError::Overloaded) => Err(ProposeError::Overloaded),
        Err(_) => Err(ProposeError::TimedOut { appended: None }),
    }
}

/// The upper limit of a caller's timeout. A much longer one would overflow an `Instant`.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);
