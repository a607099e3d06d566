//! The integration tests of `raft-store-redb`. They are one program, because each program is
//! compiled and linked separately.

#![expect(clippy::indexing_slicing, reason = "a test that fails panics")]

mod conformance;
mod corruption;
#[path = "../databases/mod.rs"]
mod databases;
mod host_salvage;
mod rejections;
#[path = "../shared/mod.rs"]
mod shared;
mod store;
mod without_unwinding;
mod written;
