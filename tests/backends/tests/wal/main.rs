//! Tests for this store alone: its files, the effect of crashes and corruption on them, and their
//! size.

#![expect(clippy::indexing_slicing, reason = "a test that fails panics")]

mod conformance;
mod corruption;
mod crashes;
mod fuzzing;
mod growth;
mod host;
#[cfg(target_os = "linux")]
mod io;
mod nodes;
mod on_disk;
mod read_only;
mod reading;
mod rejections;
#[path = "../shared/mod.rs"]
mod shared;
mod small_segments;
mod store;
mod used;
#[cfg(target_os = "linux")]
mod written;
