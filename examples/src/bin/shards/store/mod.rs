//! The store itself. It names no disk and no network, so the tests run it in memory.

pub(crate) mod api;
pub(crate) mod balancer;
pub(crate) mod client;
pub(crate) mod range;
pub(crate) mod replicas;
pub(crate) mod server;
