//! Replacements for generic functions that are slow to compile.
//!
//! Each type of future or closure gets its own copy of Tokio's task, of `FuturesUnordered` or of a sort: dozens of functions
//! for each call in the source. These helpers hide the type first, so that all calls share one copy. That costs an allocation or
//! an indirect call, so they are not for hot paths.

mod collections;
#[cfg(feature = "server")]
mod futures;

pub use collections::{IntoTree, sort_by, sort_by_key};
#[cfg(feature = "server")]
pub use futures::{boxed, join_all, keep_running, spawn_blocking};
