//! The costs of a request through a `Service`, and of a write on a host: three members, each with its WAL, over TCP.
//!
//! `raft-core/tests/costs.rs` has those of the core alone. If a rise is worth it, change the numbers, and say why in the
//! commit.

#![cfg(target_os = "linux")]
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]

mod costs;
mod host;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod program;
mod service;
