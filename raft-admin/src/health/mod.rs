//! The health of a group in one line.

pub(crate) mod cluster;
mod group;

pub(crate) use cluster::ClusterReport;
pub use group::{Health, HealthState, tolerance};
pub(crate) use group::{SILENT_MILLIS, days_of_old_certificate};
