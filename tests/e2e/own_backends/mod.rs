//! The store and the transport of `docs/build/backends.md` pass the conformance suites, and
//! run a cluster.

mod cluster;
mod damage;
mod store;
mod transport;
