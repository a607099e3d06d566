//! Helpers for tests of stores. The folder `tests` has one test program for each store and
//! transport of this workspace. They are in one package because they share most of their tests.

#![expect(
    clippy::indexing_slicing,
    clippy::missing_errors_doc,
    missing_debug_implementations,
    missing_docs,
    reason = "only tests use this crate"
)]

pub mod script;
mod short_log;

pub use short_log::{ShortLog, registered, shortened};
