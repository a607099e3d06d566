//! The store and the transport of `docs/build/backends.md` pass the conformance suites, and
//! run a cluster.

#[cfg(all(unix, feature = "wal", feature = "tcp"))]
mod by_name;
mod damage;
mod store;
mod transport;
