//! The commands of `raftctl`, which any service can add to its own command line.
//!
//! `online` has those that talk to running nodes, and `offline` those that open the data directory
//! of a stopped one. `raftctl` joins both into one parser.

mod backup_input;
mod bulk;
#[doc(hidden)]
pub mod config_source;
mod dry_run;
pub mod failure;
pub(crate) mod offline;
#[cfg(feature = "client")]
pub mod online;
#[cfg(any(feature = "certs", feature = "client"))]
mod private_file;
#[cfg(feature = "client")]
pub(crate) mod raftctl;
#[cfg(feature = "client")]
mod runtime;
pub mod terminal;
#[cfg(feature = "client")]
mod time;
