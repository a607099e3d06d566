//! The node around the core. It has the channels, tasks, threads and the clock, and makes no decision of
//! the protocol.
//!
//! In the source, a node [starts](NodeBuilder::start) in `startup/`. `replica/` passes every input to the core and
//! executes its effects, and `event_loop/` connects it to the transport and the threads. `requests/` has the callers
//! that wait for an answer, `workers/` the work that may block, and `restore/` the restore of a backup.
//! `docs/architecture.md` follows a write through them.
//!
//! # Threads
//!
//! | thread | task | exists |
//! |---|---|---|
//! | `raft-1` | opens the stores, runs the event loop and the transport's tasks, joins the other threads | always. With [`NodeBuilder::runtime`] it ends after it has opened the stores |
//! | `raft-1-log` | owns the log store and the stable store | the log store [may block](crate::store::LogStore::may_block) |
//! | `raft-1-reader` | reads entries for subscriptions, and for followers that lag | as `log` |
//! | `raft-1-apply` | owns the state machine | the state machine [may block](crate::state_machine::StateMachine::may_block) |
//! | `raft-1-snapshots` | writes, opens and removes snapshots | always |
//! | `raft-1-disk` | checks the free disk space | the snapshot store [reports it](crate::store::SnapshotStore::free_bytes) |
//! | `raft-1-restore` | reads a backup | during [`Node::restore_backup`] |
//!
//! Calls that never block are made on the event loop itself, so a write to stores in memory needs no other
//! thread. A thread takes all queued work at once, and is woken once for it. Nothing waits for a batch to
//! fill. With [`blocking_sync_timeout`](crate::config::Config::blocking_sync_timeout), the log thread also runs the event
//! loop as long as the disk is fast.
//!
//! # The simulated part
//!
//! The work of a node is separate from the threads that do it. The simulator (`raft-sim`) runs the same code: the
//! preparation of the stores, the replica with its core and its callers, the writer of the log, and the applier. Only the
//! tests of the node run the event loop, the threads and their channels, and these parts of the replica: subscriptions,
//! the queue of a restore's parts, the bootstrap of a running node, the status, the transfer before a shutdown, and the
//! results of reads from the log.
//!
//! # Shutdown
//!
//! A node ends by [`Node::shutdown`], by the drop of its last handle, by a [fault](StopReason::Fault), or
//! by a failure of a store or the state machine. In the first two cases a leader transfers its leadership
//! before. First every waiting caller is answered with the reason, then the threads are joined and the
//! log closed, and then [`Node::stopped`] resolves. The last handle closes the snapshots. If the handles were
//! dropped, all this happens in the background.

mod backup;
mod check_config;
mod clock;
mod error;
mod event_loop;
mod events;
mod handle;
mod latency;
mod leader;
mod members;
mod propose;
pub(crate) mod replica;
pub(crate) mod requests;
pub(crate) mod restore;
pub(crate) mod results;
pub(crate) mod startup;
mod status;
mod subscription;
pub(crate) mod workers;

pub use backup::{BackupDescription, BackupMeta, BackupRejection, ForeignBackup};
pub use check_config::SetConfigError;
pub use error::{
    ChangeMembershipError, FoundError, Outcome, ProposeError, ReadError, RestoreError,
    SnapshotError, StartError, StopReason, SubscriptionError, TransferLeadershipError,
};
pub use events::{EventStream, NodeEvent};
pub use handle::Node;
pub use latency::{Histogram, Latencies};
pub use propose::ProposeOptions;
pub use restore::Restored;
pub use results::{Applied, ReadMode, ReadPoint};
pub use startup::builder::NodeBuilder;
pub use status::{Counters, SessionMeter, SessionUsage, Status};
pub use subscription::Subscription;
