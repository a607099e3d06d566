//! The store and the transport of `docs/build/backends.md` pass the conformance suites, and
//! run a cluster.

#[cfg(all(unix, feature = "wal", feature = "tcp"))]
mod by_name;
mod damage;
#[cfg(feature = "fjall")]
mod fjall_store;
mod store;
mod transport;
