//! Scheduled backups, to a directory or an S3-compatible bucket.
//!
//! Pass a `BackupConfig` to `AdminOptions::backups` on every voter. The leader then writes one backup in each
//! interval, reads it back to verify it, and deletes the oldest ones. `raftctl backups` and `raftctl restore` read
//! that destination. See `docs/operate/back-up.md` in the repository.
//!
//! # When a backup is taken
//!
//! A backup is due while the destination has none from the current interval. So the first one is taken at once, and missed
//! intervals are not made up for. A new or restarted leader verifies the current interval's backup, or takes one. An interval gets an
//! extra backup after a restore, and if the leader changes during a backup.
//!
//! A host backs up the groups that it leads, four at a time, and looks for new groups and leaderships at least once a minute. It
//! skips a group that a restore has reserved, and one whose log has not changed since a backup that still exists. One event sums up
//! each pass over all groups.
//!
//! After a failure, the leader retries in 5 s, and doubles the pause up to 15 minutes or one interval. An error in listing or deleting
//! old files is a failure too, but the new backup is written first. On Linux, a backup to a folder fails if it would leave less than
//! `disk_reserve` free.
//!
//! # The last backup
//!
//! A group is also backed up just before it is destroyed or restored. The request waits up to 10 s for a quorum, 10 s for the
//! destination's listing, 5 minutes for the snapshot, and 10 s plus 1 s for each MiB for the file, but never more than half an hour in all.
//! If that fails, the node writes the backup to the folder `last-backups` in its data directory, within the same limits. If that fails
//! too, the request is rejected. A group whose replicas have stopped cannot be backed up, so its hosts set them aside.
//!
//! # Which backups are deleted
//!
//! After a backup is durable and has been read back intact, the leader deletes all but the newest `keep` of its own, the oldest first.
//! Older backups are not verified again. A backup is the leader's own only if its first line has this cluster, this group's bootstrap
//! id and the file's own name. These files are neither counted nor deleted:
//!
//! - Manual backups, and files that were renamed.
//! - Backups of a different cluster with the same name, or of a group that was lost and created again.
//! - A backup with a later time or a higher index than the new one.
//! - Backups with a different recovery epoch, because a drill may have recovered a copy of a group that still runs.
//! - A file that cannot be read, such as an archived object. The leader logs a warning.
//!
//! The leader also deletes the `.incomplete` files that crashes have left, unless their first line is that of a different group.
//!
//! If each node has its own folder, each applies these rules alone while it leads. Every folder then holds up to `keep` backups, and the
//! newest may be on any node.
//!
//! # Buckets
//!
//! Each backup is uploaded in parts of at least 8 MiB, and downloaded once for its verification. An upload has a SHA-256 checksum, which
//! Object Lock requires. If a server rejects the checksum, the first attempt after a start fails, and later ones omit it. If two clusters
//! with the same name and prefix begin a backup in the same second, with the same node id and log index, one object replaces the other.

#[cfg(feature = "server")]
pub(crate) mod archive;
#[cfg(feature = "client")]
pub(crate) mod catalog;
#[cfg(feature = "server")]
mod config;
#[cfg(feature = "server")]
pub(crate) mod destination;
pub(crate) mod document;
#[cfg(feature = "server")]
pub(crate) mod download;
pub(crate) mod file;
#[cfg(test)]
mod fuzzing;
#[cfg(feature = "server")]
pub(crate) mod last;
#[cfg(feature = "server")]
pub(crate) mod manifest;
#[cfg(feature = "server")]
pub(crate) mod manifest_writer;
#[cfg(feature = "server")]
pub(crate) mod marks;
#[cfg(feature = "server")]
pub(crate) mod name;
#[cfg(feature = "server")]
pub(crate) mod schedule;
#[cfg(feature = "server")]
pub(crate) mod stream;

#[cfg(feature = "server")]
pub use config::{BackupConfig, BackupConfigError, S3Config, S3Encryption, S3Role};
