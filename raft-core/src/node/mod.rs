//! [`Node`], the handle to one member of a Raft group, with its results, errors, status and events.
//!
//! Start a node with [`Node::builder`], write with [`Node::propose`], and call
//! [`Node::read_barrier`] before you read your state. [`Node::status`] and [`Node::events`] show
//! what the node is doing.
//!
//! In the source, this module only sends requests and waits for their answers. `replica/` serves
//! them, in a [host](crate::host), which has the event loop and the threads: [`Node::builder`]
//! makes a host with one group. `docs/internals/architecture.md` follows a write through them.
//!
//! # Shutdown
//!
//! A node stops when [`Node::shutdown`] is called or its last handle is dropped. In those two cases
//! a leader first transfers its leadership. A node also stops at a [fault](StopReason::Fault), or
//! when a store or the state machine fails.
//!
//! First every waiting caller is answered with the reason. Then the threads are joined and the
//! stores are closed, and then [`Node::stopped`] resolves. If the handles were dropped, all this
//! happens in the background.

// Rustdoc lists the methods of `Node` in this order. The blank lines keep rustfmt from sorting it.
mod propose;

mod read;

mod leader;

mod members;

mod monitor;

mod subscription;

mod backup;

mod restore;

mod verify;

mod settings;

mod bootstrap;

mod lifecycle;

pub(crate) mod handle;
mod stamped;

pub use crate::entry::Healed;
pub use crate::host::lone::NodeBuilder;
pub use crate::replica::api::backup::{
    BackupDescription, BackupMeta, BackupRejection, ForeignBackup,
};
pub use crate::replica::api::error::{
    ChangeMembershipError, FoundError, Outcome, ProposeError, ReadError, RestoreError,
    SnapshotError, StartError, StopReason, SubscriptionError, TransferLeadershipError,
};
pub use crate::replica::api::events::{EventStream, NodeEvent};
pub use crate::replica::api::latency::{Histogram, Latencies};
pub use crate::replica::api::results::{Applied, ReadMode, ReadPoint};
pub use crate::replica::api::status::{Counters, RestorePhase, RestoreStatus, Status};
pub use crate::replica::api::verification::{Agreement, Verification, VerifiedMember};
pub use crate::replica::requests::check_config::SetConfigError;
pub use crate::replica::requests::restore_order::Restored;
pub use crate::report::{
    ChangeRefusal, Fault, InvalidMessage, Leadership, LeadershipReason, Obstacle, PeerStatus,
    RaftStatus, RecoveryError, RoleName, TransferError, TransferTarget,
};
pub use crate::state_machine::meter::{SessionMeter, SessionUsage};
pub use handle::Node;
pub use propose::ProposeOptions;
pub use subscription::Subscription;
