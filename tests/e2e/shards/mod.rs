//! The example `shards`: its store in this process, and its demo.

#[path = "../../../examples/src/bin/shards/check/mod.rs"]
mod check;
mod cluster;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod demo;
mod faults;
#[cfg(all(feature = "wal", feature = "tcp"))]
pub(crate) mod processes;
mod range;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod restore;
#[path = "../../../examples/src/bin/shards/store/mod.rs"]
mod store;
