//! The commands of `raftctl` that work on many groups.

#![cfg(all(feature = "redb", feature = "wal"))]

mod backups;
mod dry_runs;
mod full_disks;
mod losses;
mod names;
mod offline;
mod one_cluster;
mod panics;
mod plans;
mod restores;
mod roster;
mod tenants;
mod undo;
mod without_directory;
