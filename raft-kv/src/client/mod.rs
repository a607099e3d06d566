//! The client of the key-value store. [`Client`] finds the leader, and retries unanswered requests
//! without applying a write twice. Its errors tell whether a write may have been applied.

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
