//! Turns a node's stores into a running core and a restored state machine, after any crash.
//! `stores.rs` lists the steps.

mod first_state;
mod outlived;
mod scan;
pub(crate) mod state_repair;
pub(crate) mod stores;
#[cfg(test)]
mod tests;
