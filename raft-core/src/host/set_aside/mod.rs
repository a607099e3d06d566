//! An undo for deletions. A host deletes replicas by itself, on evidence that may be wrong, so it
//! first *sets the replica aside*: it saves a copy, and keeps it for a limited time. This module
//! does the I/O, and `groups/lifecycle/copies.rs` decides when.
//!
//! ```text
//! set-aside/7-3/          copy 3 of this host, a replica of group 7
//!     description         the catalog record, the stable records, and the checksums of the other parts
//!     snapshot            the bytes of a whole snapshot
//!     log                 the records of the intact entries after it
//!     state               a snapshot of the state machine, if that has commands which the two above lack
//!     files/              the group's own directory, if it has one whose store is too corrupt to open
//! set-aside/7-3.pending/  a complete copy, while the catalog record changes
//! set-aside/7-3.tmp/      a copy that is being written or removed
//! ```
//!
//! A replica comes back with its incarnation, and so with its vote. That is safe only if the
//! incarnation has not run since the copy was made. So the catalog record decides atomically
//! whether the replica or the copy counts: after a crash, a pending copy is removed if the host has
//! the replica, and kept if the replica is being deleted.

pub(super) mod description;
pub(super) mod job;
pub(super) mod listing;
mod read;
mod save;
pub(super) mod storage;
