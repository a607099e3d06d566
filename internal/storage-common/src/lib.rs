//! The code that `raft-store-wal`, `raft-store-redb`, `raft-store-rocksdb` and the `KeyValueStore`
//! of `raft-backends` share.
//!
//! A store implements up to three traits. With `Format` it creates and salvages its files, and
//! this crate opens and rebuilds its data directory. With `Engine` it commits and reads, and this
//! crate supplies the log store and the stable store. `DatabaseFormat` combines both for a
//! `KeyedDatabase`, and adds the store of a host.
//!
//! Only those crates of the same version may use this one. Anything in it may change in any
//! release. To write a store of your own, use the `KeyValueEngine` of `raft-backends`, or
//! [`raft_core::store`].

mod database;
mod directory;
mod engine;
mod functions;
mod host;
mod loss;
mod open;

#[doc(hidden)]
pub use database::{ALL_RECORDS, Commit, KeyedDatabase, LONE_KEY, Layout, Records};
#[doc(hidden)]
pub use directory::{
    Format, Paths, WATERMARK, exists, is_of_host, mark_as_host, reject_directory_per_group,
    share_with_readers,
};
#[doc(hidden)]
pub use engine::{Engine, StableUpdate, by_key, stores, upgrade};
#[doc(hidden)]
pub use host::HostDatabase;
#[doc(hidden)]
pub use host::read_only::read_only_host;
#[doc(hidden)]
pub use host::salvage::{FoundEntry, SalvagedDatabase};
#[doc(hidden)]
pub use loss::{Loss, affected_group, copy_watermark, is_tombstone};
#[doc(hidden)]
pub use open::DatabaseFormat;
