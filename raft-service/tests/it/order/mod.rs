//! The calls of one task are applied in their order, and exactly once.

mod nodes;
mod services;
mod writers;
