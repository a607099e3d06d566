//! The status and the errors of the protocol, which a node passes on to its user. `consensus`
//! produces them, and [`crate::node`] exports them, so that a user never needs the core's own
//! interface.

mod errors;
mod leadership;
mod reasons;
mod status;

pub use errors::{ChangeRefusal, Fault, InvalidMessage, RecoveryError, TransferError};
pub use leadership::{Leadership, RoleName, TransferTarget};
pub use reasons::{LeadershipReason, Obstacle};
pub use status::{PeerStatus, RaftStatus};
