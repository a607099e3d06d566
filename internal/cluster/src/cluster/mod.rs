//! The cluster directory and placement.
//!
//! A host knows only its own replicas. To create groups by name and spread them over the hosts, the
//! cluster needs one agreed list of hosts and groups. That list is the *directory*: a Raft group
//! with a replica on every host.
//!
//! `state` is its replicated state machine, and `handle` has the calls on it. `placement` says
//! where a group belongs, and `step` chooses the next membership change on the way there. `tasks`
//! does that work in the background, and reaches the other hosts through `messages`.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | copy | This host's applied state of the directory. It may lag. |
//! | catalog | A host's own list of its replicas and of the tombstones of deleted ones. |
//! | census | The phase in which every host reports its groups to a new, rebuilt or recovered directory. |
//! | roster | The directory's list of hosts. |
//! | silent, heard | Whether this host's link to another host is down or up. |
//! | placed, pinned | Whether placement or an operator chooses a group's members. |
//! | rival | A replica with a recorded group's id, but a different bootstrap id. |
//! | set aside | Take a replica out of service, and keep a copy of its data on disk. |

mod answer;
mod contacts;
mod creation;
mod current;
mod destruction;
mod eligibility;
mod errors;
mod handle;
mod host_changes;
mod inbox;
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

pub use current::UPGRADE_NEEDED;
pub use errors::{no_directory, no_group};
pub use handle::Directory;
pub use host_changes::HostChanges;
pub use messages::{Answer, Environment, Request};
pub use options::{DirectoryOptions, PlacementConfig};
pub use placement::{needs_zone, place, target};
pub use report::is_reachable;
pub use restore::Restores;
pub use search::Shortfall;
