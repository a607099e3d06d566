//! The commands for hosts with many groups.
//!
//! Other commands that work on many groups build on four of these modules: `fleet` finds the hosts,
//! `directory` talks to the cluster directory, `inventory` lists the groups, and `each` runs a step
//! for each.

mod can_stop;
mod commands;
mod confirmation;
mod copies;
mod create;
mod deletion;
pub(super) mod directory;
pub(super) mod each;
pub(super) mod fleet;
mod groups;
pub(super) mod inventory;
mod leaders;
mod moves;
mod placement;
mod replace;
mod roster;
mod status;
mod unsaved;

pub(super) use can_stop::can_stop;
pub(crate) use commands::HostCommand;
pub(super) use leaders::drain;
pub(super) use replace::replace;
pub(super) use status::{health, show as show_status, watch as watch_status};
pub(super) use unsaved::warn_of_unsaved;
