//! The commands that work on all groups of a cluster, or on a selection.

mod backup;
mod debug;
mod directory;
mod each;
mod events;
mod inventory;
mod journal;
mod moves;
mod placement;
mod replace;
mod restore;
mod roster;
mod settings;
mod verify;

pub(in crate::cli::online) use backup::backup;
pub(in crate::cli::online) use debug::{collect as collect_debug, or_error};
pub(in crate::cli::online) use events::HostEvents;
pub(super) use placement::{ForgetGroup, PinGroups, PlaceGroups};
pub(in crate::cli::online) use replace::replace;
pub(in crate::cli::online) use restore::restore;
pub(super) use roster::RosterCommand;
pub(in crate::cli::online) use settings::settings;
pub(in crate::cli::online) use verify::verify;
