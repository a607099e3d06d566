//! The commands for hosts with many groups.

mod can_stop;
mod commands;
mod copies;
mod fleet;
mod groups;
mod leaders;
pub(super) mod many;
mod status;

pub(super) use can_stop::can_stop;
pub use commands::HostCommand;
pub(super) use leaders::drain;
pub(super) use status::{health, show as show_status, watch as watch_status};
