//! The items that this project's other crates use besides the public API, in one module for each kind of user.
//!
//! Only those crates of the same version may use this module. Anything in it may change in any release.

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
