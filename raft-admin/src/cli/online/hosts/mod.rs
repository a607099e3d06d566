//! The commands for hosts with many groups.

mod commands;
mod fleet;
mod groups;
mod leaders;
mod replace;
mod status;

pub use commands::HostCommand;
pub(super) use leaders::{can_stop, drain};
pub(super) use replace::replace;
pub(super) use status::{health, show as show_status, watch as watch_status};
