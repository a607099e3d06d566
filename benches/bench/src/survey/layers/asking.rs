//! An async state machine that asks a task for each command, beside a `Replicated` state.

use std::io::Read;

use axum::Router;
use raft_admin::failure::{Failure, OrFail as _};
use raft_core::{Async, AsyncStateMachine, EntryMeta, SnapshotView, StateMachineError};
use raft_service::testing::Build;
use raft_service::{Group, Machine, Opening, Service};
use tokio::sync::{mpsc, oneshot};

use super::tally::{self, Command, PAYLOAD_BYTES, Tally};
use crate::survey::kind::{Outcome, Pair, Trial, Unmeasured, check};
use crate::survey::nodes::{NAME, concurrently, leader, start};

/// The way to a task that owns the number of elements.
#[derive(Clone)]
struct Asking(mpsc::UnboundedSender<(Change, oneshot::Sender<u64>)>);

enum Change {
    Add(u64),
    Set(u64),
}

type State = Machine<Async<Asking>, Asking>;

const NODES: usize = 3;
const WRITES: u64 = 20_000;
const TASK_RUNS: &str = "the task runs while the machine has its sender";

/// The cost of one write on all nodes.
pub(super) async fn write(trial: &Trial) -> Outcome {
    let count = trial.repeats(WRITES).max(trial.size);
    let ours = with_task(trial, count).await?;
    let reference = replicated(trial, count).await?;
    Ok(Pair { ours, reference }.each_of(count))
}

async fn with_task(trial: &Trial, count: u64) -> Result<f64, Unmeasured> {
    let build = Build::new(|| {
        let group = Group::of_async_machine(async |_: Opening<'_>| {
            let asking = Asking::spawn();
            Ok((asking.clone(), asking))
        });
        Service::one_group(NAME, group, Router::new())
    });
    let cluster = start(NODES, &build, "").await?;
    let group = cluster.group::<State>(leader::<State>(&cluster).await?)?;

    let command = Command::payload(PAYLOAD_BYTES);
    let call = move || {
        let (group, command) = (group.clone(), command.clone());
        async move { group.execute(command).await }
    };
    let write = async |count| concurrently(trial.size, count, call.clone()).await;
    let elements = async |node| {
        let asking = cluster.group::<State>(node)?.read(Asking::clone).await;
        let asking = asking.or_fail(|| format!("cannot read at node {node}"))?;
        Ok(asking.ask(Change::Add(0)).await)
    };

    let cost = measure(trial, count, write, elements).await?;
    cluster.shutdown().await?;
    Ok(cost)
}

async fn replicated(trial: &Trial, count: u64) -> Result<f64, Unmeasured> {
    let cluster = start(NODES, &tally::build(), "").await?;
    let group = cluster.group(leader::<Tally>(&cluster).await?)?;

    let command = Command::payload(PAYLOAD_BYTES);
    let write = async |count| tally::write(&group, trial.size, count, &command).await;
    let elements = async |node| tally::elements(&cluster, node).await;

    let cost = measure(trial, count, write, elements).await?;
    cluster.shutdown().await?;
    Ok(cost)
}

/// The cost of `count` writes after a warm-up, until every node has counted their `elements`.
async fn measure(
    trial: &Trial,
    count: u64,
    write: impl AsyncFn(u64) -> Result<(), Failure>,
    elements: impl AsyncFn(usize) -> Result<u64, Failure>,
) -> Result<f64, Failure> {
    let warm_up = trial.size;
    write(warm_up).await?;

    let expected = (warm_up + count) * PAYLOAD_BYTES as u64;
    let work = async {
        write(count).await?;
        for node in 1..=NODES {
            check("the number of bytes", &elements(node).await?, &expected)?;
        }
        Ok(())
    };
    trial.cost.of(work).await
}

impl Asking {
    fn spawn() -> Self {
        let (sender, mut changes) = mpsc::unbounded_channel::<(Change, oneshot::Sender<u64>)>();
        tokio::spawn(async move {
            let mut elements = 0;
            while let Some((change, reply)) = changes.recv().await {
                match change {
                    Change::Add(more) => elements += more,
                    Change::Set(all) => elements = all,
                }
                // Fails if the node has stopped meanwhile.
                let _ = reply.send(elements);
            }
        });
        Self(sender)
    }

    /// Returns the number of elements after the change.
    async fn ask(&self, change: Change) -> u64 {
        let (reply, response) = oneshot::channel();
        self.0.send((change, reply)).expect(TASK_RUNS);
        response.await.expect(TASK_RUNS)
    }
}

impl AsyncStateMachine for Asking {
    type Command = Command;
    type Response = ();

    async fn apply(&mut self, _: EntryMeta, command: Command) {
        self.ask(Change::Add(command.elements())).await;
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let elements = self.ask(Change::Add(0)).await;
        Ok(SnapshotView::of_bytes(elements.to_string()))
    }

    async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let text = std::io::read_to_string(from)?;
        let elements = text.parse().map_err(StateMachineError::new)?;
        self.ask(Change::Set(elements)).await;
        Ok(())
    }
}
