//! The decisions that keep a cluster on [`raft_core`] running: which groups exist, where their replicas belong, whether they
//! are healthy, and when to replace a dead member.
//!
//! A service needs no dependency on this crate: `raft-service` runs it, and `raft-admin` serves it over HTTP and re-exports its
//! API. Depend on it to plan placement or to read the admin API's reports, without compiling the stores or `raftctl`.
//!
//! Placement is a pure function, so any program can compute where a group belongs:
//!
//! ```
//! use raft_cluster::{HostRecord, place};
//! use raft_core::id::GroupId;
//!
//! let weight = 100;
//! let hosts = [
//!     HostRecord::active(1, "east", weight),
//!     HostRecord::active(2, "east", weight),
//!     HostRecord::active(3, "west", weight),
//!     HostRecord::active(4, "north", weight),
//! ];
//!
//! // Three replicas go to three zones, so the group keeps its quorum if one zone fails.
//! let voters = place(&hosts, GroupId::new(7), 3);
//! assert_eq!(voters.len(), 3);
//! assert!(voters.contains(&3) && voters.contains(&4));
//! ```
//!
//! # How the parts fit together
//!
//! - The [`Directory`] records the cluster's hosts and groups, and creates groups by name. It is an ordinary Raft group with a
//!   replica on every host, so look-ups are local. Existing groups keep serving while it has no quorum.
//! - [`place`] and [`target`] compute a group's voters from the hosts' zones and weights. Each leader moves its own group there.
//! - [`api`] has the reports in which nodes and hosts describe themselves, and the requests that operators send.
//! - [`health`] turns those reports into a verdict: whether a group works, what to fix, and which nodes are safe to stop.
//! - The [`autopilot`] uses that verdict to replace or remove members that have been dead for a long time.
//!
//! This crate opens no socket, so its tests run the same code on simulated clusters under seeded faults.
//! `docs/internals/directory.md` in the repository has the design.
//!
//! # Features
//!
//! The default feature `server` enables the whole public API.

#[cfg(feature = "server")]
pub mod api;
#[cfg(feature = "server")]
pub mod autopilot;
#[cfg(feature = "server")]
mod cluster;
mod directory_id;
mod group_name;
#[cfg(feature = "server")]
pub mod health;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "server")]
mod join;
#[cfg(feature = "server")]
mod previous_release;
#[cfg(test)]
#[cfg(feature = "server")]
mod simulation;

#[cfg(feature = "server")]
pub use api::directory::{
    DirectoryReport, DirectoryState, GroupRecord, GroupSample, HostRecord, HostRemoval, HostShare,
    HostState, MoveList, MoveReport, NewHost, NewPlacedGroup, NewPlacement, RecordList,
    RecordState, WaitReport, ZoneReport,
};
#[cfg(feature = "server")]
pub use api::restore::{LastRestore, RestoreReport};
#[cfg(feature = "server")]
pub use cluster::{Directory, DirectoryOptions, PlacementConfig, place, target};
