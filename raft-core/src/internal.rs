//! Items that the project's other crates need, and that are not public API. There is one module for
//! each purpose.
//!
//! Only those crates of the same version may use this module. Anything in it may change in any
//! release.

pub mod batches;
pub mod calls;
pub mod cluster;
pub mod program;
pub mod sim;
pub mod stamps;
pub mod states;
pub mod stores;
pub mod tasks;
pub mod text;
