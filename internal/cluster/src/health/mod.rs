//! The health of a group: whether it works, what to fix, and which nodes are safe to stop.
//!
//! Everything here is computed from the reports in [`api`](crate::api). Start with
//! [`ClusterReport::new`], which merges the nodes' views and assesses their [`Health`].

mod backups;
mod cluster;
pub(crate) mod conflicts;
mod connectivity;
mod destinations;
mod engines;
pub(crate) mod foreign;
mod group;
pub(crate) mod healings;
mod host_advice;
pub(crate) mod host_probe;
pub(crate) mod host_readiness;
pub(crate) mod hosts;
pub(crate) mod listed;
mod member_advice;
mod migrations;
pub(crate) mod node_advice;
mod placement;
mod restores;
pub(crate) mod strangers;
pub(crate) mod tasks;
pub(crate) mod unmigrated;
pub(crate) mod verdict;
pub(crate) mod zones;

pub use cluster::ClusterReport;
pub use group::{Health, HealthState, tolerance};
pub use verdict::StopVerdict;
pub(crate) use verdict::{Fault, SILENT_MILLIS, Verdict};
