//! Scheduled backups, to a directory or an S3-compatible bucket.
//!
//! Pass a `BackupConfig` to `AdminOptions::backups` on every voter. The leader then writes one backup in each
//! interval, reads it back to verify it, and deletes the oldest ones. `raftctl inspect` and `raftctl restore` read
//! these files. See `docs/operate/back-up.md` in the repository.

#[cfg(feature = "server")]
pub(crate) mod archive;
#[cfg(feature = "client")]
pub(crate) mod catalog;
#[cfg(feature = "server")]
mod config;
#[cfg(feature = "server")]
pub(crate) mod destination;
pub(crate) mod document;
pub(crate) mod file;
#[cfg(test)]
mod fuzzing;
#[cfg(feature = "server")]
pub(crate) mod manifest;
#[cfg(feature = "server")]
pub(crate) mod manifest_writer;
#[cfg(feature = "server")]
pub(crate) mod name;
#[cfg(feature = "server")]
pub(crate) mod schedule;
#[cfg(feature = "server")]
pub(crate) mod stream;

#[cfg(feature = "server")]
pub use config::{BackupConfig, BackupConfigError, S3Config, S3Encryption, S3Role};
