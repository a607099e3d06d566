//! The client of the key-value store. [`Client`] finds the leader and repeats unanswered requests without making
//! a change twice. Its errors tell whether a change may have been made.

mod changes;
mod cluster;
mod error;
mod sender;
mod server;
mod servers;
mod session;
mod watch;

pub use cluster::Client;
pub use error::{CallError, ClientError};
