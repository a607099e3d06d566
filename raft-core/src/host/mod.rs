//! Multi-Raft: many groups in one process, called a [`Host`].
//!
//! Separate nodes would each need threads, fsyncs, connections and heartbeats. On a host, the
//! groups share one event loop, one log, one port, and one heartbeat for each pair of hosts, so an
//! idle group costs only memory. A group's member on a host is called a *replica*, and a node with
//! a single group is called a *lone node*.
//!
//! ```
//! # use std::io::Read;
//! # use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedAdapter, TypedStateMachine};
//! use raft_core::host::{GroupInfo, Host};
//! use raft_core::id::GroupId;
//! use raft_core::memory::MemoryHostStores;
//! use raft_core::{Membership, Network, codec};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Command {
//!     Add(u64),
//! }
//! # struct Sum(u64);
//! # impl TypedStateMachine for Sum {
//! #     type Command = Command;
//! #     type Response = u64;
//! #     fn apply(&mut self, _: EntryMeta, Command::Add(number): Command) -> u64 { self.0 += number; self.0 }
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
//!     hosts.push(Host::builder(id, store, network.transport(id), machines).start().await?);
//! }
//! // Create a group on one host. The other members create their replicas themselves.
//! let members = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")])?;
//! let orders = hosts[0].create(GroupId::new(7), members).label("orders").await?;
//! let applied = orders.propose(codec::encode("command", &Command::Add(42))?).await?;
//! assert_eq!(codec::decode::<u64>("response", &applied.response)?, 42);
//! # Ok(())
//! # }
//! ```
//!
//! `docs/build/core-api.md` is the guide, and `docs/internals/hosts.md` has the design.
//!
//! # Failures
//!
//! An error or a panic of a state machine stops only its replica, and a failed commit of the host's
//! store stops the host. While the disk is stalled, the host leads no group. When a host dies, the
//! others notice it within an election timeout, or within 11 under overload, and its groups elect
//! leaders without any client's request.
//!
//! If a stored replica's `open` fails, or its state machine or an I/O error stops it, the host
//! starts it again after pauses that double from an election timeout to a minute. They start over
//! once it has run for a minute. The host repeats a failed `delete` after pauses that double from a
//! second to an hour.
//!
//! A machine whose `may_block` is false runs on the event loop, and delays every group while it
//! works. Any other call that is slow or hangs gets a thread of its own, and delays the calls
//! behind it once, by about 10 ms. `restart`, `destroy` and `discard` wait for the machine until
//! [`HostLimits::call_timeout`]. The work continues after that, and if you drop their future.
//! `shutdown` has no deadline, because it promises closed stores.
//!
//! A host declines a new replica if it has [`HostLimits::groups_max`] already, and the leader asks
//! again. On Linux, it opens no further machine when the process is within 64 descriptors of its
//! limit of open files, so that its log can still open files. A service raises that limit at its
//! start; any other program must raise it itself.
//!
//! If every disk with a group's entries is lost, only a backup has its data. An initial voter that
//! has never received an entry cannot tell that the group has ever run. It asks the other initial
//! voters to create their replicas, and the group starts again, empty and with a new bootstrap ID.
//!
//! # Differences from a lone node
//!
//! - The timeouts, the heartbeat interval and the disk reserve belong to the host. [`HostLimits`]
//!   bounds the sums over all groups.
//! - A lease read on an idle leader takes one round of heartbeats, and then has a lease again.
//! - The histograms in a replica's status are those of the whole host.
//! - Single groups log their usual events at the debug level. The host logs one summary a second.
//! - One event loop uses one core. On a large machine, run a host for each disk.
//!
//! # Groups with lone members
//!
//! Hosts and lone nodes can be members of the same group. A lone member gets the group's own
//! heartbeats, so the group is idle only when every member is a host. A lone leader cannot create a
//! replica: a host that is new or has lost its disk gets one when a host leads.
//!
//! A host has one address for each node id. So among the members of all its groups, an id must name
//! one process: two lone nodes of different groups, or a lone node and a host, must not share it.
//!
//! # Source layout
//!
//! `groups/` has all replicas and makes every decision, with `link/` and `catalog/`. `log.rs` and
//! `work.rs` do the work that may block. None of these has a thread, a timer or I/O of its own, so
//! the simulator (`raft-sim`) runs them. `shell/` has the event loop and the threads.
//! [`Node::builder`](crate::node::Node::builder) makes a host with one group, without links and a
//! catalog (`lone.rs`).
//!
//! # Threads
//!
//! | thread | task | exists |
//! |---|---|---|
//! | `raft-1` | runs the event loop and the transport's tasks, joins the other threads | always. With [`HostBuilder::runtime`] it ends after it has opened the store |
//! | `raft-1-log` | stages the writes of all groups, and commits them | the store [may block](crate::store::HostStore::may_block) |
//! | `raft-1-reader` | reads entries for subscriptions and followers that lag | as `log`; up to 4 |
//! | `raft-1-apply` | calls the state machines that [may block](crate::state_machine::StateMachine::may_block) | usually up to 64 |
//! | `raft-1-snapshots` | writes, opens and removes snapshots | usually up to 2 |
//! | `raft-1-open` | starts and deletes replicas | usually up to 4 |
//! | `raft-1-disk` | checks the free disk space | the store has a disk |
//! | `raft-1-restore` | reads a backup | during [`Node::restore_backup`](crate::node::Node::restore_backup) |
//!
//! A pool begins with one thread, and adds one when a job has waited for 2 ms. Beyond the usual
//! number, it adds one whenever no job has begun for 10 ms, up to 512. These extra threads end
//! after a second without work. A lone node has at most one thread of each kind, and no `open`
//! thread.
//!
//! Calls that never block are made on the event loop itself, so a write to stores in memory needs
//! no other thread. A thread takes all queued work at once, and is woken once for it. Nothing waits
//! for a batch to fill. For a single writer on a fast disk, the log thread also runs the event
//! loop: see [`blocking_sync_timeout`](crate::config::Config::blocking_sync_timeout).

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
#[doc(hidden)]
pub use stored::{StoredGroup, StoredState};
