//! Tools for operators of a service on [`raft_core`].
//!
//! The command `raftctl` works on the directory of a stopped node, whatever service the node belongs to:
//!
//! ```text
//! raftctl inspect data/one --verify                    shows the node's data; changes nothing
//! raftctl migrate --from old --to new --to-store wal   moves the data to another kind of store
//! raftctl recover data/one                             recovers a group whose majority is lost for ever
//! raftctl certs --cluster orders --node 1,2,3 --directory certs
//! ```
//!
//! It also watches and changes a running group, whose nodes serve the [admin API](server):
//!
//! ```text
//! export RAFT_NODES=https://10.0.0.1:9001/raft RAFT_CA=authority.pem RAFT_CERT=alice.pem RAFT_KEY=alice.key
//! raftctl status                                       shows the health, and how to repair it
//! raftctl replace 2 4 10.0.0.4:7000                    moves a voter to another machine
//! raftctl drain 3                                      keeps the leadership away from a machine to be stopped
//! raftctl backup state.backup                          writes the state of the group to a file
//! raftctl settings snapshot_entries=1000000 --all      changes a setting of all nodes while they run
//! ```
//!
//! A service that has a command line of its own gets the commands for stopped nodes by [`OfflineCommand`], which is
//! a [`clap::Subcommand`], and the others by `OnlineCommand`:
//!
//! ```
//! use clap::Parser;
//! use raft_admin::OfflineCommand;
//!
//! #[derive(Parser)]
//! enum Orders {
//!     /// Run a node.
//!     Serve,
//!     #[command(flatten)]
//!     Offline(OfflineCommand),
//! }
//! ```

#[cfg(feature = "server")]
pub mod autopilot;
#[cfg(feature = "server")]
mod backup_file;
#[cfg(feature = "certs")]
pub mod certs;
pub mod failure;
#[cfg(feature = "server")]
pub mod health;
#[cfg(feature = "server")]
pub mod http;
pub mod inspect;
pub mod migrate;
#[cfg(feature = "server")]
/// Metrics, alerts and the dashboard: see `docs/metrics.md` in the repository.
pub mod monitoring {}
mod offline;
#[cfg(feature = "client")]
pub mod online;
/// How to operate a group: see `docs/operations.md` in the repository.
pub mod operating {}
#[cfg(any(feature = "certs", feature = "client"))]
mod private_file;
pub mod recover;
#[cfg(feature = "server")]
pub mod reload;
mod salvage;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "server")]
pub mod signals;
pub mod terminal;

pub use offline::{DescribeCommand, OfflineCommand};
