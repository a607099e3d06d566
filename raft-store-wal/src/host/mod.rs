//! The store of a host: one WAL for any number of groups.
//!
//! It shares the frame format and the writer with a lone node's log. But a lone node repeats its
//! whole state in each segment, which would be too slow with many groups. Here each frame belongs
//! to one group, and no commit visits all groups.
//!
//! Start with `store`, the public type. `log` commits, `files` reads, `state` indexes the segments,
//! and `upkeep` frees old ones. `open` and `replay` verify the log at the start; `adopt` and
//! `rebuild` replace it.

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
