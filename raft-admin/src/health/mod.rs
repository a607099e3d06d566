//! The health of a group: whether it works, what to fix, and which nodes are safe to stop.

mod advice;
pub(crate) mod cluster;
pub(crate) mod hosts;
pub(crate) mod overview;
mod verdict;

pub(crate) use advice::days_of_old_certificate;
pub use advice::{Health, HealthState, tolerance};
pub(crate) use cluster::ClusterReport;
pub use verdict::StopVerdict;
pub(crate) use verdict::{Fault, SILENT_MILLIS, Verdict, has_vote, readiness};
