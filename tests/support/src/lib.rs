//! The parts that the tests of this workspace share. `CONTRIBUTING.md` shows how to use them.
//!
//! A test with the attribute [`cluster_test`] runs on several [variants](Variant): on lone nodes and on an idle group of hosts,
//! in memory and on real stores. It gets its nodes from [`Cluster`], and is the same for all variants.

#![expect(
    clippy::indexing_slicing,
    clippy::missing_errors_doc,
    clippy::panic,
    clippy::unwrap_used,
    missing_debug_implementations,
    missing_docs,
    reason = "only tests use this crate, and they fail by panicking"
)]

mod assertions;
mod clock;
mod cluster;
mod disk;
mod distance;
mod hooks;
mod load;
mod machines;
mod nodes;
mod recorder;
mod runner;
mod transport;
mod variant;
mod waits;

pub use assertions::*;
pub use clock::*;
pub use cluster::*;
pub use disk::*;
pub use distance::*;
pub use hooks::*;
pub use load::*;
pub use machines::*;
pub use nodes::*;
pub use raft_test_macros::cluster_test;
pub use recorder::*;
pub use runner::*;
pub use transport::*;
pub use variant::*;
pub use waits::*;
