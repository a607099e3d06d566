//! Clusters of a `Service` in this process. They have real logs, and Raft's messages travel in memory.

use std::time::Duration;

use axum::Router;
use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::{Build, TestCluster};
use raft_service::{Group, Replicated, Service, TypedState};
use tokio::time::{Instant, sleep};

use crate::survey::kind::Unmeasured;
use crate::survey::nodes::{self, NAME};

/// The handles of the members of one group.
pub(super) struct Members<S> {
    pub(super) leader: Group<S>,
    pub(super) follower: Group<S>,
    /// The ID of that follower.
    pub(super) follower_id: usize,
}

/// The voters of an ordinary group.
pub(super) const MEMBERS: usize = 3;

const READY_WITHIN: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

pub(super) async fn start(nodes: usize, build: &Build) -> Result<TestCluster, Unmeasured> {
    Box::pin(nodes::start(nodes, build, "")).await
}

/// A service without routes, whose group `open` makes.
pub(super) fn one_group<S: TypedState>(open: fn() -> Group<S>) -> Build {
    Build::new(move || Service::one_group(NAME, open(), Router::new()))
}

pub(super) fn in_memory<S: Replicated + Default>() -> Build {
    one_group(|| Group::in_memory(S::default))
}

impl<S: TypedState> Members<S> {
    /// For a cluster of [`MEMBERS`] nodes.
    pub(super) async fn of(cluster: &TestCluster) -> Result<Self, Failure> {
        let leader_id = nodes::leader::<S>(cluster).await?;
        let follower_id = leader_id % MEMBERS + 1;
        Ok(Self {
            leader: cluster.group(leader_id)?,
            follower: cluster.group(follower_id)?,
            follower_id,
        })
    }
}

pub(super) async fn execute<S: TypedState>(
    group: &Group<S>,
    command: S::Command,
) -> Result<S::Response, Failure> {
    let executed = group.execute(command).await;
    executed.or_fail(|| "a command failed".into())
}

/// Repeats `look` until it finds `what` the set-up waits for.
pub(super) async fn until<T>(
    what: &str,
    look: impl AsyncFn() -> Result<Option<T>, Failure>,
) -> Result<T, Failure> {
    let deadline = Instant::now() + READY_WITHIN;
    while Instant::now() < deadline {
        if let Some(found) = look().await? {
            return Ok(found);
        }
        sleep(LOOK_AGAIN).await;
    }

    Err(Failure::new(format!(
        "the cluster lacks {what} after {READY_WITHIN:?}"
    )))
}
