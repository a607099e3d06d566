//! An implementation of the Raft consensus algorithm, for services that replicate their state.
//!
//! To use it, implement the trait [`StateMachine`](state_machine::StateMachine), choose the stores and a
//! transport, and start a [`Node`](node::Node). Stores and transports are values, not type parameters, so a
//! configuration file can select them.
//!
//! # The journey of a command
//!
//! Each step names its functions, with their files below `src`.
//!
//! 1. The caller's thread computes the checksum of the command, and puts the command into the queue of the
//!    event loop, with a channel for the answer (`node/propose.rs::admit`,
//!    `node/propose.rs::send_proposals`).
//! 2. The event loop takes all waiting commands, and passes them to the core as one batch
//!    (`node/event_loop/sources.rs::wait`, `node/event_loop/requests.rs::on_requests`).
//! 3. The leader's core assigns an index in the log to each command
//!    (`consensus/step.rs::on_proposed`, `consensus/replication/leader.rs::on_proposed`).
//! 4. The same step requests a write and messages to the followers, so disk and network work at the same
//!    time (`consensus/all_roles.rs::issue_write`, `consensus/replication/mod.rs::replicate_to_all`).
//! 5. The event loop passes the write to the log thread, and the messages to the transport
//!    (`node/event_loop/execute.rs::execute`).
//! 6. A follower's core compares the entries with its own log, and also requests a write. Its
//!    acknowledgement waits for that write (`consensus/replication/follower.rs::on_append`,
//!    `consensus/state/pending.rs::defer`).
//! 7. The log thread makes all queued writes durable with one sync. The core then sends the messages that
//!    were waiting for them (`node/workers/log_writer.rs::perform`, `consensus/step.rs::on_persisted`).
//! 8. The leader counts the durable copies, including its own, and advances the commit index
//!    (`consensus/replication/commit.rs::advance_commit`).
//! 9. The state machine applies the committed entries (`consensus/replication/apply.rs::pump_apply`,
//!    `node/workers/applier.rs::perform`).
//! 10. The response goes to the caller of the command with that index and term. If the leadership was lost,
//!     the caller gets an error that says whether the command may still be applied
//!     (`node/requests/mod.rs::progressed`, `node/requests/pending_proposals.rs::applied`).
//!
//! # Where to read on
//!
//! The [manual] contains a glossary, a map from the thesis to the code, the rules with their tests, and the
//! differences from the thesis. The crate has four layers, and a test checks that inner layers do not use
//! outer ones: the data types ([`id`], [`entry`], [`membership`], [`message`], [`config`]), the protocol
//! without input and output ([`consensus`]), the contracts ([`store`], [`transport`], [`state_machine`]),
//! and the node that connects them ([`node`]).

pub mod address;
pub mod change;
pub mod codec;
pub mod config;
pub mod consensus;
pub mod entry;
pub mod id;
#[doc(hidden)]
pub mod internal;
pub mod manual;
pub mod membership;
pub mod memory;
pub mod message;
pub mod migrate;
pub mod node;
pub mod recover;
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

mod deprecated;
mod first_release;
mod former_incarnations;
mod hard_state;
mod queue;

pub use deprecated::*;
pub use former_incarnations::FormerIncarnations;
pub use hard_state::{HardState, Identity};
