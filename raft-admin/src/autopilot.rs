//! Replaces or removes voters that have been dead for a long time, without an operator.
//!
//! Pass the settings to [`AdminOptions::autopilot`](crate::server::AdminOptions::autopilot). [`raft_cluster::autopilot`] explains
//! the decisions.

pub use raft_cluster::autopilot::{Autopilot, Decision, Mode};
pub(crate) use raft_cluster::internal::autopilot::*;
