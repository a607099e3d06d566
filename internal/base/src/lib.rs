//! The error type `Problem`, and the small helpers that the crates above `raft-core` share.
//!
//! A service needs no dependency on this crate, because `raft-service` and `raft-admin` re-export `Problem`. The hidden items are only
//! for the crates of the same version, and may change in any release.

#[doc(hidden)]
pub mod erased;
#[doc(hidden)]
pub mod printable;
#[cfg(feature = "server")]
mod problem;

#[cfg(feature = "server")]
pub use problem::Problem;
