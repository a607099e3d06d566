//! The store and the transport of `docs/backends.md` pass the conformance suites, and
//! run a cluster.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]

mod cluster;
mod damage;
mod store;
mod transport;
