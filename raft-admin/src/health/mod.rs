//! The health of a group: whether it works, what to fix, and which nodes are safe to stop.

mod advice;
pub(crate) mod cluster;
mod foreign;
mod host_advice;
pub(crate) mod host_probe;
pub(crate) mod host_readiness;
pub(crate) mod hosts;
#[cfg(feature = "client")]
pub(crate) mod listed;
pub(crate) mod overview;
mod placement;
mod verdict;

pub use advice::{Health, HealthState, tolerance};
pub(crate) use advice::{TLS_REJECTED, days_of_old_certificate};
pub(crate) use cluster::ClusterReport;
pub(crate) use foreign::mark_foreign_disks;
pub use verdict::StopVerdict;
pub(crate) use verdict::{Fault, SILENT_MILLIS, Verdict, has_vote, readiness};
