//! The cluster directory and placement.
//!
//! `state` is the directory's replicated state machine, and `handle` has the calls on it. `placement` says where a group
//! belongs, and `step` chooses the next membership change on the way there. `tasks` does that work in the background, and
//! reaches the other hosts through `messages`.

mod answer;
mod contacts;
mod creation;
mod destruction;
mod eligibility;
mod handle;
mod host_changes;
mod last_backup;
mod local;
mod messages;
mod options;
mod permits;
mod placement;
mod readmission;
mod report;
mod reserved;
mod restore;
mod search;
mod startup;
mod state;
mod step;
mod tasks;
mod verdict;

pub use handle::Directory;
pub use host_changes::HostChanges;
pub use local::{UPGRADE_NEEDED, no_directory, no_group};
pub use messages::{Answer, Environment, Request};
pub use options::{DirectoryOptions, PlacementConfig};
pub use placement::{needs_zone, place, target};
pub use report::is_reachable;
pub use restore::Restores;
pub use search::Shortfall;
