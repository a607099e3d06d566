//! The node around the core. It has the channels, tasks, threads and the clock, and makes no decision of
//! the protocol.
//!
//! A node [starts](NodeBuilder::start) in `node/start.rs`, which reads from top to bottom. Then its event
//! loop runs (`node/event_loop`). The [crate's documentation](crate) follows a command on its way through
//! both.
//!
//! # Threads
//!
//! | thread | task | exists |
//! |---|---|---|
//! | `raft-1` | the event loop, and the transport's tasks | unless [`NodeBuilder::runtime`] is given |
//! | `raft-1-log` | owns the log store and the stable store | they [may block](crate::store::LogStore::may_block) |
//! | `raft-1-reader` | reads old entries for followers that lag | as `log` |
//! | `raft-1-apply` | owns the state machine | it [may block](crate::state_machine::StateMachine::may_block) |
//! | `raft-1-snapshots` | writes, opens and removes snapshots | always |
//! | `raft-1-restore` | reads a backup | during [`Node::restore`] |
//!
//! Calls that never block are made on the event loop itself, so a write to stores in memory needs no other
//! thread. A thread takes all queued work at once, and is woken once for it. Nothing waits for a batch to
//! fill. With [`blocking_sync_timeout`](crate::config::Config::blocking_sync_timeout), the log thread also runs the event
//! loop as long as the disk is fast.
//!
//! # The simulated part
//!
//! The work of a node is separate from the threads that do it. The simulator (`raft-sim`) runs the same code beside the
//! core: the preparation of the stores (`stores`), the writer of the log (`log_writer`), the applier with
//! its restorations (`applier`, `restore`), the callers that wait for a snapshot (`snapshotting`), and
//! those that wait for any other answer (`pending_requests`). The event loop, the threads and their
//! channels run only in the tests of the node.
//!
//! # Shutdown
//!
//! A node ends by [`Node::shutdown`], by the drop of its last handle, by a [fault](StopReason::Fault), or
//! by a failure of a store or the state machine. In the first two cases a leader transfers its leadership
//! before. First every waiting caller is answered with the reason, then the threads are joined and the
//! log closed, and then [`Node::stopped`] resolves. The last handle closes the snapshots. If the handles were
//! dropped, all this happens in the background.

pub(crate) mod applier;
mod backup;
mod blocking_sync;
mod builder;
mod check_config;
mod clock;
mod completion;
mod create_backup;
mod disk_space;
mod empty_stores;
mod error;
mod event_loop;
mod events;
mod forwarding;
mod handle;
pub(crate) mod jobs;
mod latency;
mod log_reader;
pub(crate) mod log_writer;
pub(crate) mod owed;
mod panic;
pub(crate) mod peers;
pub(crate) mod pending_changes;
pub(crate) mod pending_proposals;
pub(crate) mod pending_requests;
mod propose;
mod refusals;
pub(crate) mod reply_queue;
mod request;
mod restore;
pub(crate) mod results;
mod scan;
mod session_usage;
mod settings;
mod snapshots;
pub(crate) mod snapshotting;
mod start;
pub(crate) mod stated_addresses;
mod status;
pub(crate) mod stores;
mod threads;
mod versions;
mod workers;

pub use backup::{BackupDescription, BackupMeta, BackupRejection, ForeignBackup};
pub use builder::NodeBuilder;
pub use check_config::SetConfigError;
pub use error::{
    ChangeMembershipError, FoundError, Outcome, ProposeError, ReadError, RestoreError,
    SnapshotError, StartError, StopReason, TransferLeadershipError,
};
pub use events::{EventStream, NodeEvent};
pub use handle::Node;
pub use latency::{Histogram, Latencies};
pub use propose::ProposeOptions;
pub use restore::Restored;
pub use results::Applied;
pub use session_usage::{SessionMeter, SessionUsage};
pub use status::{Counters, ReadMode, ReadPoint, Status};
