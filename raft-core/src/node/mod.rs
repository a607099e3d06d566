//! One member of one group: its handle, and everything around its core that needs no thread or timer. It makes no decision
//! of the protocol.
//!
//! In the source, `startup/` reads a node's stores. `replica/` passes every input to the core and executes its effects.
//! `requests/` has the callers that wait for an answer, `workers/` the work that may block, and `restore/` the restore of a
//! backup. A node runs in a [host](crate::host), which has the event loop and the threads: [`Node::builder`] makes a host
//! with one group. `docs/internals/architecture.md` follows a write through them.
//!
//! # Shutdown
//!
//! A node ends by [`Node::shutdown`], by the drop of its last handle, by a [fault](StopReason::Fault), or
//! by a failure of a store or the state machine. In the first two cases a leader transfers its leadership
//! before. First every waiting caller is answered with the reason, then the threads are joined and the
//! log closed, and then [`Node::stopped`] resolves. The last handle closes the snapshots. If the handles were
//! dropped, all this happens in the background.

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
pub use crate::state_machine::meter::{SessionMeter, SessionUsage};
pub use handle::Node;
pub use propose::ProposeOptions;
pub use subscription::Subscription;

pub use crate::entry::Healed;
