//! Examples to read and copy.
//!
//! | example | shows |
//! |---|---|
//! | `src/bin/hello.rs` | three nodes in one process |
//! | `src/bin/register.rs` | the core API on redb and QUIC, with certificates; needs the features `redb` and `quic` |
//! | `src/bin/counter.rs` | the template for a service on [`raft_service`], with a configuration file, mTLS and the admin API |
//! | `src/bin/locks/` | a lock service with leases and fencing tokens, and a rolling upgrade of its commands |
//! | `src/bin/sqlite/` | a replicated SQLite database on `raft-sqlite`; needs the feature `sqlite` |
//! | `src/bin/tenants/` | a SQLite database for each tenant, on a cluster that places them; needs the feature `sqlite` |
//! | `src/bin/shards/` | a range-sharded key-value store, with many groups on a [`raft_core::Host`] |
//! | `src/rocks.rs` | a state machine on RocksDB, with checkpoints; needs the feature `rocksdb` |
//! | [`own`], `src/bin/tickets.rs` | a store and a transport of your own, and a service whose file chooses them |
//! | `src/own/fjall_store.rs` | a store in three methods, on the key-value engine fjall; needs the feature `fjall` |
//!
//! This package also builds the program `kv`, whose code is in [`raft_kv`].

#[doc(hidden)]
pub mod local_demo;
pub mod own;
#[cfg(doctest)]
mod pages;
#[cfg(feature = "rocksdb")]
pub mod rocks;
