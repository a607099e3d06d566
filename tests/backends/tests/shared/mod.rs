//! Tests that the WAL, redb and RocksDB stores share. Each of them includes this folder, and
//! describes itself in its module `store`.
//!
//! They are not among the public suites, because they know the files of a data directory and the
//! texts of errors.

#[cfg(target_os = "linux")]
mod commits;
#[cfg(target_os = "linux")]
mod denied;
pub(crate) mod files;
pub(crate) mod opening;
#[cfg(target_os = "linux")]
mod own_disk;
mod read_only;
pub(crate) mod rebuild;
pub(crate) mod rejoin;
pub(crate) mod used;
