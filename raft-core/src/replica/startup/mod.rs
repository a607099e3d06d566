//! Reads the stores of a node, and restores its state machine.

mod first_state;
mod outlived;
mod scan;
pub(crate) mod state_repair;
pub(crate) mod stores;
#[cfg(test)]
mod tests;
