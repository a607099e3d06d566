//! The health of a group: whether it works, what to fix, and which nodes are safe to stop.

pub(crate) mod overview;

pub(crate) use raft_cluster::health::ClusterReport;
pub use raft_cluster::health::{Health, HealthState, StopVerdict, tolerance};
pub(crate) use raft_cluster::internal::health::*;
