//! The metrics of a node: one catalog, and two ways to publish it.

mod catalog;
mod cluster;
#[cfg(feature = "metrics")]
pub(super) mod facade;
mod host;
pub(super) mod prometheus;
