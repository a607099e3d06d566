//! Reads the stores of a node, and restores its state machine.

mod outlived;
mod scan;
pub(crate) mod state_repair;
pub(crate) mod stores;
#[cfg(test)]
mod tests;
