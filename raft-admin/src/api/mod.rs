//! The requests and responses of the admin API. The server and the command line share them.
//!
//! Those that users can name, or that the cluster's decisions read, are defined in `raft-cluster`.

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

/// The request header with the id of the host that is to answer. A different host passes the request on.
pub(crate) const RELAY_TO: &str = "raft-relay-to";
