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

mod backup;
pub(crate) mod builds;
mod calls;
pub(crate) mod clock;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod handle;
pub(crate) mod latency;
pub(crate) mod peer_request;
pub(crate) mod program;
pub(crate) mod replica;
pub(crate) mod requests;
pub(crate) mod restore;
pub(crate) mod results;
pub(crate) mod startup;
mod status;
pub(crate) mod verification;
pub(crate) mod watched;
pub(crate) mod workers;

pub use crate::host::lone::NodeBuilder;
pub use crate::state_machine::meter::{SessionMeter, SessionUsage};
pub use backup::{BackupDescription, BackupMeta, BackupRejection, ForeignBackup};
pub use calls::propose::ProposeOptions;
pub use calls::subscription::Subscription;
pub use error::{
    ChangeMembershipError, FoundError, Outcome, ProposeError, ReadError, RestoreError,
    SnapshotError, StartError, StopReason, SubscriptionError, TransferLeadershipError,
};
pub use events::{EventStream, NodeEvent};
pub use handle::Node;
pub use latency::{Histogram, Latencies};
pub use requests::check_config::SetConfigError;
pub use requests::restore_order::Restored;
pub use results::{Applied, ReadMode, ReadPoint};
pub use status::{Counters, RestorePhase, RestoreStatus, Status};
pub use verification::report::{Agreement, Verification, VerifiedMember};

pub use crate::entry::Healed;
