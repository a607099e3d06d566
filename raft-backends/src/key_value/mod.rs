//! A complete store on any key-value engine.
//!
//! `raft-storage-common` supplies the lock, the watermark, the failure latch and the group commit,
//! as it does for redb and RocksDB. This folder only maps its commits to keys and values.

mod contents;
mod database;
mod engine;
mod entries;
mod folder;
mod store;

pub use engine::{Changes, KeyValueEngine};
pub use store::KeyValueStore;
