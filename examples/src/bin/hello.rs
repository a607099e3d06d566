//! Three nodes in one process add up numbers.
//!
//! This program starts its nodes itself, without files or sockets. `counter.rs` leaves that to a `Service`.
#![expect(clippy::print_stdout, reason = "this program talks to a person")]

use std::error::Error;

use raft_service::raft_core::sessions::Sessions;
use raft_service::raft_core::{Membership, MemoryStores, Network, Node, TypedAdapter};
use raft_service::{EntryMeta, Group, InMemory, Replicated};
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

/// Responses are stored for retries, so they grow in the same way.
#[derive(Serialize, Deserialize)]
enum Response {
    Sum(u64),
}

impl Replicated for Counter {
    type Command = Command;
    type Response = Response;

    /// Every node applies the same commands in the same order, so this must be deterministic.
    fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
        match command {
            Command::Add(amount) => self.value = self.value.wrapping_add(amount),
        }
        Response::Sum(self.value)
    }
}

async fn start(id: u64, network: &Network) -> Result<Group<Counter>, Box<dyn Error>> {
    // Any other store and transport can take the place of these two.
    let stores = MemoryStores::new().open();
    let transport = network.transport(id);

    let state = InMemory::new(Counter::default());
    // `Sessions` recognises a command that is retried, and does not apply it again.
    let machine = Sessions::new(TypedAdapter(state.share()));
    let members = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")])?;
    let node = Node::builder(id, stores, transport, machine)
        .initial_membership(members)
        .start()
        .await?;
    Ok(Group::of_node(node, &state))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let network = Network::new();
    let one = start(1, &network).await?;
    let two = start(2, &network).await?;
    let three = start(3, &network).await?;

    // Any node takes commands: it waits for the election, and forwards them to the leader.
    for amount in [1, 2, 39] {
        let Response::Sum(sum) = one.execute(Command::Add(amount)).await?;
        println!("added {amount}: the sum is {sum}");
    }

    // Reads are linearizable, so every node sees all three commands.
    for group in [&one, &two, &three] {
        let sum = group.read(|counter| counter.value).await?;
        println!("node {} reads {sum}", group.node().await?.id());
    }
    Ok(())
}
