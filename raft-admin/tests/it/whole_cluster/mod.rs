//! The commands of `raftctl` that work on many groups.

#![cfg(all(feature = "redb", feature = "wal"))]

mod backups;
#[cfg(feature = "s3")]
mod bucket;
mod dry_runs;
mod full_disks;
mod losses;
mod names;
mod offline;
mod one_cluster;
mod panics;
mod restores;
mod roster;
mod tenants;
mod without_directory;
