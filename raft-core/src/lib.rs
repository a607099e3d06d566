//! The Raft consensus algorithm, with pluggable stores, transports and state machines.
//!
//! A [`Node`] reaches its disk, its network and your state through five traits:
//!
//! | trait | purpose | implemented by |
//! |---|---|---|
//! | [`LogStore`] | stores the log | `raft-store-wal`, `raft-store-redb`, `raft-store-rocksdb` |
//! | [`StableStore`] | stores the term, the vote and the node's identity | the same three |
//! | [`SnapshotStore`] | stores snapshots | this crate's [`FileSnapshotStore`](store::FileSnapshotStore), which those three use |
//! | [`Transport`] | carries messages and snapshots | `raft-transport-tcp`, `raft-transport-quic`, `raft-transport-grpc` |
//! | [`StateMachine`] | applies committed commands | your program, or `raft-sqlite` |
//!
//! [`Stores`] holds the first three. Stores and transports are values, not type parameters, so a
//! configuration file can select them. [`memory`] implements them for tests, and the crate
//! `raft-conformance` tests your own implementation against the traits' contracts.
//!
//! **To write a service, start with the crate `raft-service`** (`cargo doc --open -p raft-service`).
//! It turns your state and its HTTP routes into a server, with configuration, TLS, retries,
//! self-repair and an admin API. Use this crate directly to write a backend, or to run Raft without
//! that server.
//!
//! # Example
//!
//! Implement a state machine, choose stores and a transport, and start a [`Node`] on each machine.
//! This example runs three nodes in one process, with stores and a network in memory:
//!
//! ```
//! use std::io::Read;
//!
//! use raft_core::{
//!     EntryMeta, Membership, MemoryStores, Network, SnapshotView, StateMachineError,
//!     TypedAdapter, TypedNode, TypedStateMachine,
//! };
//!
//! /// The replicated state: the sum of all proposed numbers.
//! struct Sum(u64);
//!
//! /// Commands are stored in the log: add new variants at the end, and never change old ones.
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Command {
//!     Add(u64),
//! }
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Response {
//!     Total(u64),
//! }
//!
//! impl TypedStateMachine for Sum {
//!     type Command = Command;
//!     type Response = Response;
//!
//!     fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
//!         match command {
//!             Command::Add(number) => self.0 = self.0.wrapping_add(number),
//!         }
//!         Response::Total(self.0)
//!     }
//!
//!     fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
//!         Ok(SnapshotView::of_bytes(self.0.to_string()))
//!     }
//!
//!     fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
//!         self.0 = std::io::read_to_string(from)?.parse().map_err(StateMachineError::new)?;
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let network = Network::new();
//!     let members = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")])?;
//!     let mut nodes = Vec::new();
//!     for id in [1, 2, 3] {
//!         let (stores, transport) = (MemoryStores::new().open(), network.transport(id));
//!         let builder = TypedNode::builder(id, stores, transport, TypedAdapter(Sum(0)));
//!         nodes.push(builder.initial_membership(members.clone()).start().await?);
//!     }
//!
//!     // Only the leader accepts commands, so wait for the election.
//!     let elected = nodes[0].watch().wait_for(|now| now.leader.is_some()).await?.leader;
//!     let leader = nodes.iter().find(|node| Some(node.id()) == elected).ok_or("no leader")?;
//!
//!     // Returns when a quorum has stored the command, and the leader has applied it.
//!     let (_entry, Response::Total(sum)) = leader.propose(&Command::Add(42)).await?;
//!     assert_eq!(sum, 42);
//!     Ok(())
//! }
//! ```
//!
//! # Where to look
//!
//! | to | use |
//! |---|---|
//! | write a state machine | [`TypedStateMachine`] for Rust values, [`DurableStateMachine`] for a database, [`StateMachine`] for bytes |
//! | await in a state machine | [`AsyncStateMachine`], [`AsyncDurableStateMachine`] |
//! | keep a large state on disk | [`SnapshotView::placeholder`], [`checkpoint`] |
//! | start and tune a node | [`NodeBuilder`], [`Config`] |
//! | write | [`Node::propose`]; after an error, [`Outcome`] says whether a retry is safe |
//! | apply retried commands exactly once | [`sessions`] |
//! | read, linearizably or with bounded staleness | [`Node::read_barrier`], [`ReadMode`] |
//! | follow the committed commands | [`Node::subscribe`] |
//! | run a task only on the leader | [`Node::while_leader`] |
//! | add and remove nodes | [`Node::change_membership`], [`Node::ensure_membership`], [`MembershipChange`] |
//! | monitor a node | [`Node::status`], [`Node::wait_for`], [`Node::watch`], [`Node::events`] |
//! | back up and restore | [`Node::create_backup`], [`Node::restore_backup`] |
//! | find a diverged or corrupt state | [`Node::verify`], [`StateMachineError::corrupt`] |
//! | recover from a lost quorum | [`recover`] |
//! | run many groups in one process | [`host`] |
//! | write a store or a transport | [`store`], [`transport`], [`wire`] |
//!
//! The manual is the folder `docs` of the repository. Begin with `docs/start/getting-started.md`;
//! `docs/internals/architecture.md` follows a write through the code. The documentation search also knows the names
//! that other Raft libraries use, such as `client_write` or `AddVoter`.

// Before `host`, so that rustdoc lists `Node::propose` as the first method.
pub mod node;

pub mod address;
pub mod change;
pub mod checkpoint;
pub mod config;
#[doc(hidden)]
pub mod consensus;
pub mod entry;
pub mod host;
pub mod id;
#[doc(hidden)]
pub mod internal;
pub mod membership;
pub mod memory;
pub mod message;
#[doc(hidden)]
pub mod migrate;
pub mod recover;
#[doc(hidden)]
pub mod restoration;
pub mod sessions;
pub mod snapshot;
pub mod state_machine;
pub mod store;
pub mod time;
pub mod transport;
pub mod typed;
pub mod units;
pub mod wire;

mod collections;
mod hard_state;
mod machine_error;
mod old_formats;
mod remedy;
mod replica;
mod report;

#[doc(inline)]
pub use raft_shape::codec;

// The front page lists the re-exports in this order. The blank lines keep rustfmt from sorting it.

// The five traits.
pub use store::{LogStore, SnapshotStore, StableStore};

pub use transport::Transport;

pub use state_machine::StateMachine;

// Running a group.
pub use node::{Node, NodeBuilder, Outcome, ProposeError, ReadMode, StopReason};

pub use change::MembershipChange;
pub use config::Config;
pub use host::Host;
pub use id::NodeId;
pub use membership::Membership;

// Writing a state machine.
pub use typed::{DurableStateMachine, EntryMeta, TypedAdapter, TypedNode, TypedStateMachine};

pub use typed::{Async, AsyncDurableStateMachine, AsyncStateMachine};

pub use state_machine::{Committed, SnapshotView, StateMachineError};

// Plugging in a backend, and testing without one.
pub use hard_state::Identity;
pub use memory::{MemoryStores, Network};
pub use store::{StoreError, Stores};

// Short paths for types that are documented in their modules.
#[doc(hidden)]
pub use {
    config::ConfigError,
    membership::MembershipError,
    node::{
        ChangeMembershipError, FoundError, ReadError, RestoreError, SetConfigError, SnapshotError,
        StartError, SubscriptionError, TransferLeadershipError,
    },
    store::{FormerIncarnations, HardState},
    typed::TypedError,
};
