//! The requests and responses of the admin API, which the server and the command line share.
//!
//! Those that are public, or that the cluster's decisions read, are defined in `raft-cluster`.

mod copies;
mod healings;
mod leaders;
mod snapshots;

pub(crate) use copies::{CopyList, CopyReport, Deleted};
pub(crate) use healings::Dismissed;
pub(crate) use leaders::{Drained, Rebalanced};
pub(crate) use raft_cluster::api::*;
pub(crate) use raft_cluster::internal::api::*;
#[cfg(test)]
pub(crate) use raft_cluster::internal::samples;
pub(crate) use snapshots::SnapshotTaken;

/// The request header with the id of the host that should answer. Any other host relays the request
/// to it.
pub(crate) const RELAY_TO: &str = "raft-relay-to";
