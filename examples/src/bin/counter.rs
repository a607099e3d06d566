//! `counter`: a replicated counter, and the template for a service of your own.

use std::process::ExitCode;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use raft_service::{EntryMeta, Group, Problem, Replicated, Service};
use serde::{Deserialize, Serialize};

/// The state. Every node has a copy, and serde writes it to snapshots.
#[derive(Default, Serialize, Deserialize)]
struct Counter {
    value: u64,
}

/// Commands are stored in the log: add new variants at the end, and never change old ones.
#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
}

impl Replicated for Counter {
    type Command = Command;
    type Response = u64;

    /// Every node applies the same commands in the same order, so this must be deterministic.
    fn apply(&mut self, _: EntryMeta, command: Command) -> u64 {
        match command {
            Command::Add(amount) => self.value = self.value.wrapping_add(amount),
        }
        self.value
    }
}

/// Works on any node. The command is applied exactly once, even if the leader fails meanwhile.
async fn add(group: State<Group<Counter>>, Path(amount): Path<u64>) -> Result<String, Problem> {
    let value = group.execute(Command::Add(amount)).await?;
    Ok(format!("{value}\n"))
}

/// The read is linearizable: it sees every write that was acknowledged before the request.
async fn value(group: State<Group<Counter>>) -> Result<String, Problem> {
    group.read(|counter| format!("{}\n", counter.value)).await
}

#[tokio::main]
async fn main() -> ExitCode {
    let group = Group::in_memory(Counter::default);
    let routes = Router::new()
        .route("/add/{amount}", post(add))
        .route("/value", get(value))
        .with_state(group.clone());
    let service = Service::one_group("counter", group, routes);
    service.version(env!("CARGO_PKG_VERSION")).run().await
}
