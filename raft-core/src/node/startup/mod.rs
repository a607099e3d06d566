//! Reads the stores of a node, and restores its state machine.

mod scan;
pub(crate) mod stores;
