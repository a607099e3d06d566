//! Named requests at a member of the group, which finds out the group's time for them.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use super::client::{PAUSE_MAX, SessionError};
use super::limits::NamedLimits;
use super::once::execute_named_with;
use crate::node::{Node, Outcome, ProposeError, ReadError, ReadMode, ReadPoint};
use crate::time::ClusterTime;

/// The deadline of one call, and the group's time at its beginning. The call may consist of several named requests.
#[derive(Debug)]
pub struct NamedCall {
    lifetime: Duration,
    timeout: Duration,
    deadline: Instant,
    now: ClusterTime,
}

impl NamedCall {
    /// Begins a call of at most `timeout`, whose names are remembered for `lifetime`. `read` reads at `node`, with retries.
    ///
    /// # Errors
    /// That of `read`, which is called only if the node has no [estimate](Node::estimated_time).
    pub async fn begin<R: Future<Output = Result<ReadPoint, ReadError>>>(
        node: &Node,
        lifetime: Duration,
        timeout: Duration,
        read: impl FnOnce(ReadMode) -> R,
    ) -> Result<Self, ReadError> {
        let deadline = Instant::now() + timeout;
        let now = match node.estimated_time() {
            Some(now) => now,
            None => read_time(lifetime, read).await?,
        };

        Ok(Self {
            lifetime,
            timeout,
            deadline,
            now,
        })
    }

    /// The time until the deadline.
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Executes one request by `attempt`, which gets the `now` for [`execute_named_with`].
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn execute<R, A>(
        &self,
        read: impl FnOnce(ReadMode) -> R,
        attempt: impl Fn(ClusterTime) -> A,
    ) -> Result<Bytes, SessionError>
    where
        R: Future<Output = Result<ReadPoint, ReadError>>,
        A: Future<Output = Result<Bytes, SessionError>>,
    {
        // The lifetime counts from the entry, which the leader may append at any time until the caller gives up.
        let margin = self.timeout.min(self.lifetime);
        let executed = attempt(self.now.plus(margin)).await;

        // The estimate of the time was too early. A new deadline is safe only if no attempt can have been applied, because the
        // group has forgotten the name by now.
        if let Err(SessionError::Expired {
            outcome: Outcome::NeverApplied,
        }) = executed
            && let Ok(Ok(now)) = timeout_at(self.deadline, read_time(self.lifetime, read)).await
        {
            return attempt(now.plus(margin)).await;
        }
        executed
    }
}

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
    let read = |mode| read_until(node, mode, deadline);

    let call = NamedCall::begin(node, limits.lifetime, within, read).await;
    let call = call.map_err(not_proposed)?;

    let attempt = |now| execute_named_with(node, name, command.clone(), limits, now, call.left());
    call.execute(read, attempt).await
}

/// Asks the leader for a time that the group's has not passed. In an idle group this takes a commit.
async fn read_time<R: Future<Output = Result<ReadPoint, ReadError>>>(
    lifetime: Duration,
    read: impl FnOnce(ReadMode) -> R,
) -> Result<ClusterTime, ReadError> {
    let within = lifetime / 100;
    let asked = Instant::now();

    // Boxed, so that this rare step does not enlarge the future of every command.
    let point = Box::pin(read(ReadMode::Timed { within })).await?;
    Ok(point.time.plus(within).plus(asked.elapsed()))
}

/// Repeats a read through elections and repairs.
async fn read_until(
    node: &Node,
    mode: ReadMode,
    deadline: Instant,
) -> Result<ReadPoint, ReadError> {
    loop {
        let read = timeout_at(deadline, node.read_point(mode)).await;
        let read = read.unwrap_or(Err(ReadError::TimedOut));

        let is_settled = matches!(read, Ok(_) | Err(ReadError::Stopped(_)));
        if is_settled || Instant::now() + PAUSE_MAX >= deadline {
            return read;
        }
        sleep(PAUSE_MAX).await;
    }
}

/// The error of a request that has failed to read the group's time.
fn not_proposed(error: ReadError) -> SessionError {
    let outcome = Outcome::NeverApplied;
    let cause = match error {
        ReadError::Stopped(reason) => ProposeError::Stopped { reason, outcome },
        ReadError::NotLeader { leader } => ProposeError::NotLeader { leader },
        ReadError::Overloaded => ProposeError::Overloaded,
        _ => ProposeError::TimedOut { appended: None },
    };
    SessionError::Unanswered { outcome, cause }
}

/// A much longer time would overflow an `Instant`.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);
