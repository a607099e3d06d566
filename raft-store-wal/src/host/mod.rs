//! The store of a host: one log for any number of groups, in which no commit visits all of them.
//!
//! It has the frames and the writer of the other logs, and its own state. Each frame belongs to one group.

pub(crate) mod adopt;
mod extents;
mod files;
mod frames;
mod group;
mod log;
pub(crate) mod open;
pub(crate) mod read_only;
mod rebuild;
mod replay;
mod rewrite;
mod salvage;
mod snapshot_files;
mod snapshot_view;
mod snapshots;
mod state;
pub(crate) mod store;
mod upkeep;
mod watermark;
