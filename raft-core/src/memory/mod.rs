//! Reference backends in memory: for tests, for examples, and for groups that need no disk.
//!
//! They follow the contracts exactly, and are the shortest example of them. The data exists as long
//! as any handle to it: a node can be stopped, crashed and started again on the same
//! [`MemoryStores`], as on a disk. [`Network`] connects the nodes of one process.

mod disk;
#[cfg(test)]
pub(crate) mod fixtures;
mod host_store;
mod log;
mod log_image;
mod network;
mod snapshots;
mod stable;
mod stores;

pub use host_store::MemoryHostStores;
pub use network::{Network, NetworkCounts, NetworkTransport};
pub use stores::MemoryStores;
