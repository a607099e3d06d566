//! The integration tests of `raft-store-rocksdb`. They are one program, because each program is
//! compiled and linked separately.

// With `required-features`, Cargo would reject the patterns by which scripts/test.sh selects tests.
#![cfg(feature = "rocksdb")]
#![expect(clippy::indexing_slicing, reason = "a test that fails panics")]

mod conformance;
mod corruption;
#[path = "../databases/mod.rs"]
mod databases;
mod rejections;
mod repair;
#[path = "../shared/mod.rs"]
mod shared;
mod store;
mod written;
