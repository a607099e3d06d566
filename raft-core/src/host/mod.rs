//! Many groups in one process: one event loop, one log, one port, and one heartbeat for each pair of hosts. An idle group
//! costs memory and nothing else.
//!
//! ```
//! # use std::io::Read;
//! # use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedAdapter, TypedStateMachine};
//! use raft_core::host::GroupInfo;
//! use raft_core::id::GroupId;
//! use raft_core::memory::MemoryHostStores;
//! use raft_core::typed::TypedHost;
//! use raft_core::{Membership, Network};
//! # struct Sum(u64);
//! # impl TypedStateMachine for Sum {
//! #     type Command = u64;
//! #     type Response = u64;
//! #     fn apply(&mut self, _: EntryMeta, number: u64) -> u64 { self.0 += number; self.0 }
//! #     fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> { Ok(SnapshotView::of_bytes(self.0.to_string())) }
//! #     fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
//! #         self.0 = std::io::read_to_string(from)?.parse().map_err(StateMachineError::new)?;
//! #         Ok(())
//! #     }
//! # }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (network, mut hosts) = (Network::new(), Vec::new());
//! for id in [1, 2, 3] {
//!     let machines = |_: &GroupInfo| Ok(TypedAdapter(Sum(0)));
//!     let store = MemoryHostStores::new().open();
//!     hosts.push(TypedHost::builder(id, store, network.transport(id), machines).start().await?);
//! }
//! // Create a group on one host. The other members create their replicas themselves.
//! let members = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")])?;
//! let orders = hosts[0].create(GroupId::new(7), members).label("orders").await?;
//! let (_entry, sum) = orders.propose(&42).await?;
//! assert_eq!(sum, 42);
//! # Ok(())
//! # }
//! ```
//!
//! `docs/build/core-api.md` is the guide, and `docs/internals/hosts.md` has the design.
//!
//! # Source layout
//!
//! `groups/` has all replicas and makes every decision, with `link/` and `catalog.rs`. `log.rs` and `work.rs` do the work that
//! may block. None of these has a thread, a timer or I/O of its own, so the simulator (`raft-sim`) runs them. `shell/` has the
//! event loop and the threads. [`Node::builder`](crate::node::Node::builder) makes a host with one group, without links and a
//! catalog (`lone.rs`).
//!
//! # Threads
//!
//! | thread | task | exists |
//! |---|---|---|
//! | `raft-1` | runs the event loop and the transport's tasks, joins the other threads | always. With [`HostBuilder::runtime`] it ends after it has opened the store |
//! | `raft-1-log` | stages the writes of all groups, and commits them | the store [may block](crate::store::HostStore::may_block) |
//! | `raft-1-reader` | reads entries for subscriptions, and for followers that lag | as `log`; up to 4 |
//! | `raft-1-apply` | calls the state machines that [may block](crate::state_machine::StateMachine::may_block) | usually up to 64 |
//! | `raft-1-snapshots` | writes, opens and removes snapshots | usually up to 2 |
//! | `raft-1-open` | starts and deletes replicas | usually up to 4 |
//! | `raft-1-disk` | checks the free disk space | the store has a disk |
//! | `raft-1-restore` | reads a backup | during [`Node::restore_backup`](crate::node::Node::restore_backup) |
//!
//! A pool begins with one thread, and uses a further one when a job has waited for 2 ms. Beyond the usual number it adds one
//! whenever no job has begun for 10 ms, up to 512, and these end after a second without work. A lone node has at most one of each,
//! and no `open`. Calls that never block are made on the event loop itself, so a write to stores in memory needs no other
//! thread. A thread takes all queued work at once, and is woken once for it. Nothing waits for a batch to fill. With
//! [`blocking_sync_timeout`](crate::config::Config::blocking_sync_timeout), the log thread also runs the event loop as long as
//! the disk is fast.

pub(crate) mod builder;
pub(crate) mod catalog;
mod copies;
mod create;
mod error;
pub(crate) mod groups;
mod handle;
mod health;
pub(crate) mod layer;
mod limits;
pub(crate) mod link;
pub(crate) mod log;
pub(crate) mod lone;
pub(crate) mod machines;
pub(crate) mod manual;
pub(crate) mod recovered_record;
mod set_aside;
mod shell;
pub(crate) mod snapshot_gate;
mod status;
mod stored;
pub(crate) mod work;

pub use builder::HostBuilder;
pub use create::Create;
pub use error::{DestroyedGroup, GroupError};
pub use handle::Host;
pub use health::{CopySums, Finding, GroupHealth, HealthSums};
pub use limits::HostLimits;
pub use machines::{GroupInfo, LABEL_BYTES_MAX, StateMachines};
pub use set_aside::listing::ReplicaCopy;
pub use status::{
    GroupCounts, GroupPage, GroupQuery, GroupState, GroupSummary, HostCounters, HostEvent,
    HostStatus, LinkState, PeerHost,
};
pub use stored::{StoredGroup, StoredState};
