//! A Raft store on redb, a database in pure Rust: nothing to install, one file, and one fsync for
//! each commit. It implements raft-core's [`LogStore`](raft_core::store::LogStore) and
//! [`StableStore`](raft_core::store::StableStore).
//!
//! Use [`open`] for a node with one group, [`open_with`] to pass a [`RedbConfig`], and
//! [`open_host`] for a host with many groups. [`rebuild`] replaces corrupt stores, and
//! [`open_read_only`] and [`compact`] are for offline tools.
//!
//! ```no_run
//! let stores = raft_store_redb::open("data/node-1")?;
//! # Ok::<(), raft_core::store::StoreError>(())
//! ```
//!
//! # The directory
//!
//! ```text
//! data/node-1/
//!   lock          held by the process that has the directory open
//!   raft-format-2 empty; its name is the format version
//!   raft.redb     the log, term and vote, identity
//!   floor         the watermark: how far the database had got, see raft_core::store::Watermark
//!   snapshots/    see raft_core::store::FileSnapshotStore
//!   damaged-1/    the corrupt files, if these stores were rebuilt, see [`rebuild`]
//! ```
//!
//! # The database
//!
//! | table | key | value |
//! |---|---|---|
//! | `entries` | group, index | the entry's record ([`raft_core::entry`]), as it was received |
//! | `records` | `store` | format version and number of commits |
//! | | `log/GROUP` | the last purged link and the last link |
//! | | `stable/GROUP` | all stable records |
//!
//! The values of `records` have checksums, and so has the record of each
//! entry. So every read notices a value that was altered, or stored under a different key. All three records
//! exist from the creation of the database on, so a missing one is corruption and never "not yet set". Keys
//! contain the group, which is 0 for a lone node.
//!
//! The log store buffers its writes in memory until `sync`, which is one transaction with one
//! `fdatasync` (redb's one-phase commit), which removes ranges, inserts entries, and records the
//! log's bounds and the commit's number. A term and vote that come with entries join that
//! transaction. Any other stable record is a transaction of its own.
//!
//! # Many groups
//!
//! [`open_host`] keeps all groups of a host in one database, which then has version 2. A commit of
//! the host is one transaction, and opening a group needs no file or fsync. A commit that purges
//! entries also fsyncs the watermark.
//!
//! | place | difference from a lone node |
//! |---|---|
//! | `raft-format-3` | replaces `raft-format-2` before the first commit |
//! | record `group/ID` | the group's record in the catalog |
//! | record `host` | the number of groups, and the id of an adopted group. That group keeps key 0, and group 0 gets its key |
//! | `snapshots/<key mod 256>/<key>/` | a group's snapshots, from its first one on. Those of key 0 are in `snapshots/` |
//! | `rebuilding/` | exists while [`open_host_or_rebuild`] replaces the files |
//!
//! Corruption is detected as for a lone node. If it is found while the database opens,
//! [`open_host_or_rebuild`] keeps each group whose entries are intact, and whose records are in
//! pages that match their checksums. If it is found later, it stops the replica that reads it.
//! After a crash the database is verified twice, first without writing.
//!
//! # After a crash
//!
//! | crash | files found | what the next opening does |
//! |---|---|---|
//! | while the database is created | `raft.redb.tmp` | removes it; the directory is new |
//! | before the watermark is created | a database without commits, no file `floor` | creates the watermark |
//! | between two commits | the last commit | opens it |
//! | during a commit | pages whose checksums tell whether the commit is complete | opens that commit or the one before |
//! | while the watermark is written | one torn slot | uses the other slot |
//!
//! # Reading without writing
//!
//! [`open_read_only`] opens the files for reading only. Like every opening it verifies all pages,
//! undoes a commit that a crash cut off, and compares the database with the watermark. It keeps
//! redb's writes in memory. So it shows what a start would find, also after a crash, and not a byte
//! of the directory changes.
//!
//! # Corruption
//!
//! redb alone does not protect against corruption, for three reasons. It does not verify pages when
//! it reads them, and may panic on one that was altered. It copies data from such a page and gives
//! it new checksums. And if the pages of a commit do not match their checksums, it mistakes the
//! commit for an unfinished one and undoes it. Therefore:
//!
//! - every opening verifies the whole file (about a second per GiB);
//! - a page that is read again later is compared with a checksum kept in memory;
//! - every record is verified on every read;
//! - redb never reads a file that has failed its verification, so a rebuild also works with
//!   `panic = "abort"`;
//! - a database with fewer commits than its watermark is corrupt;
//! - a directory with a watermark or a snapshot but without a database is corrupt, and never gets a
//!   new log.
//!
//! Corrupt stores do not open, and are left as they are. [`rebuild`] moves them aside and creates
//! new stores, which record that the node has lost its state. A node that is started on them gets
//! its data from the other members and is then a voter again. [`open_or_rebuild`] does so whenever
//! it finds corruption. The source of [`raft_core::store::Rebuild`] lists the steps, and what a
//! crash between them leaves.
//!
//! One gap remains. After a power failure, the watermark on the disk may not count the newest
//! commits yet. If the disk has lost them although it had synced them, the loss is not noticed.
//!
//! The store assumes that the medium keeps what it has synced, and that writing a sector of one
//! slot does not corrupt the other slot. redb overwrites its header in place, so it needs a disk
//! that writes a sector completely or not at all.
//!
//! # Disk and memory
//!
//! Purged entries leave free pages, which later commits use again; the file does not shrink by
//! itself. Its size is that of the largest log so far, plus the pages that a commit in progress
//! needs. A test appends and purges 4 MiB at a time, and the file stays below 12 MiB indefinitely.
//! [`compact`] gives free space back, and so does a host while its disk is full. The store takes
//! memory for the cache, and 8 bytes for each page of the file.
//!
//! Write amplification is 1.8 if the entries have 1 KiB and each commit has 64 of them. For a
//! single entry of 128 bytes it is 170, because every commit writes several pages of 4 KiB. An
//! entry of more than 4 KiB has a page of its own, whose size is a power of two, and that page is
//! written once. `cargo test -p raft-test-backends --test redb written:: -- --nocapture` measures
//! all three cases again.

mod config;
mod database;
mod error;
mod gathered;
mod open;
mod overlay;
mod pages;
mod salvage;
mod tables;
mod verified;

#[cfg(test)]
mod tests;

pub use config::RedbConfig;
pub use open::{
    compact, open, open_host, open_host_or_rebuild, open_host_read_only, open_or_rebuild,
    open_read_only, open_with, rebuild, salvage_host,
};
