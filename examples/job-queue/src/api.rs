//! The gRPC service, and the leader's task.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{BoxStream, try_unfold};
use raft_core::Async;
use raft_core::node::SubscriptionError;
use raft_service::{Group, IdempotencyKey, LogIndex, Machine, Problem};
use tokio::sync::RwLock;
use tonic::{Request, Response, Result, Status};

use crate::proto::command::Action;
use crate::proto::queue_server::Queue;
use crate::proto::{Command, Event, Expire, Job, Lease, Position, Task, TaskId};
use crate::state::{State, Tasks};

type Jobs = Group<Machine<Async<State>, Arc<RwLock<Tasks>>>>;

pub(crate) struct Api(pub(crate) Jobs);

/// The node keeps up to this much of its log for a slow watcher.
const HELD_BYTES_MAX: u64 = 256 << 20;

#[tonic::async_trait]
impl Queue for Api {
    type WatchStream = BoxStream<'static, Result<Event>>;

    async fn submit(&self, request: Request<Job>) -> Result<Response<Task>> {
        self.execute(request.map(Action::Submit)).await
    }

    async fn take(&self, request: Request<Lease>) -> Result<Response<Task>> {
        self.execute(request.map(Action::Take)).await
    }

    async fn finish(&self, request: Request<TaskId>) -> Result<Response<Task>> {
        self.execute(request.map(Action::Finish)).await
    }

    async fn watch(&self, request: Request<Position>) -> Result<Response<Self::WatchStream>> {
        let from = LogIndex::new(request.get_ref().index);
        let subscription = self.0.subscribe(from, HELD_BYTES_MAX).await?;

        let events = try_unfold(subscription, async |mut subscription| {
            let (at, command) = subscription.next().await.map_err(status_of)?;
            let event = Event {
                index: at.id.index.get(),
                command: Some(command.into_inner()),
            };
            Ok(Some((event, subscription)))
        });
        Ok(Response::new(Box::pin(events)))
    }
}

impl Api {
    async fn execute(&self, request: Request<Action>) -> Result<Response<Task>> {
        let key = IdempotencyKey::from(&request);
        let action = Some(request.into_inner());

        match self.0.execute_keyed(key, Command { action }.into()).await? {
            Some(task) => Ok(Response::new(task.into_inner())),
            None => Err(Status::not_found("there is no such task")),
        }
    }
}

/// After `UNAVAILABLE`, a watcher continues at a different node.
fn status_of(error: SubscriptionError) -> Status {
    match error {
        SubscriptionError::OutOfTouch | SubscriptionError::Stopped(_) => {
            Status::unavailable(error.to_string())
        }
        other => Status::aborted(other.to_string()),
    }
}

/// Runs on one node at a time, and returns the tasks of dead workers to the queue.
pub(crate) async fn expire_leases(leader: Jobs) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if let Err(problem) = expire_once(&leader).await {
            tracing::warn!("cannot expire the leases: {problem}");
        }
    }
}

async fn expire_once(leader: &Jobs) -> Result<(), Problem> {
    let tasks = leader.read(Arc::clone).await?;

    // The guard must end before the command, whose `apply` takes the lock.
    let has_leases = !tasks.read().await.leased.is_empty();
    if has_leases {
        let action = Some(Action::Expire(Expire {}));
        leader.execute(Command { action }.into()).await?;
    }
    Ok(())
}
