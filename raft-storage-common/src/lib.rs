//! The code that `raft-store-wal`, `raft-store-redb` and `raft-store-rocksdb` share.
//!
//! [`Format`] creates and salvages its files, and gets the rules for opening and
//! rebuilding a data directory. [`Engine`] commits and reads, and gets the log store and the stable store.
//! [`SingleGroup`] joins the two for a store that holds one group.
//!
//! Only those crates of the same version may use this one. Anything in it may change in any release. To write a store
//! of your own, use [`raft_core::store`].

mod directory;
mod engine;
mod functions;

pub use directory::{Format, Paths, SingleGroup, WATERMARK, exists};
pub use engine::{Engine, StableUpdate, by_key, stores, upgrade};
