//! A Raft store on RocksDB, a log-structured database in C++. It is fast for many small writes, and
//! slow to build. It implements raft-core's [`LogStore`](raft_core::store::LogStore) and
//! [`StableStore`](raft_core::store::StableStore).
//!
//! Use [`open`] for a node with one group, [`open_with`] to pass a [`RocksdbConfig`], and
//! [`open_host`] for a host with many groups. [`rebuild`] replaces corrupt stores, and
//! [`open_read_only`] and [`compact`] are for offline tools.
//!
//! ```no_run
//! let stores = raft_store_rocksdb::open("data/node-1")?;
//! # Ok::<(), raft_core::store::StoreError>(())
//! ```
//!
//! # The directory
//!
//! ```text
//! data/node-1/
//!   lock            held by the process that has the directory open
//!   raft-format-2   empty; its name is the format version
//!   raft.rocksdb/   the log, term and vote, identity
//!   floor           the watermark: how far the database had got, see raft_core::store::Watermark
//!   snapshots/      see raft_core::store::FileSnapshotStore
//!   torn/           the torn ends of files that were last cut off, after a crash
//!   damaged-1/      the corrupt files, if these stores were rebuilt, see [`rebuild`]
//! ```
//!
//! # The database
//!
//! | column family | key | value |
//! |---|---|---|
//! | `entries` | group, index; both of 8 bytes, big-endian | the entry's record ([`raft_core::entry`]), as it was received |
//! | `records` | `store` | format version and number of commits |
//! | | `log/GROUP` | the last purged link and the last link |
//! | | `stable/GROUP` | all stable records |
//!
//! The values of `records` have checksums, and so has the record of each
//! entry. So every read notices a value that was altered, or stored under a different key. All three records
//! exist from the creation of the database on, so a missing one is corruption and never "not yet set". Keys
//! contain the group, which is 0 for a lone node.
//!
//! The log store buffers its writes in memory until `sync`, which is one atomic batch with one
//! `fdatasync` of the write-ahead log: the range tombstones, the new entries, the log's bounds and
//! the commit's number. A term and vote that come with entries join that batch. Any other stable
//! record is a batch of its own.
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
//! Corruption is detected as for a lone node. If it is found while the database opens, it concerns
//! all groups. If it is found later, it stops the replica that reads it.
//!
//! # After a crash
//!
//! | crash | files found | what the next opening does |
//! |---|---|---|
//! | while the database is created | `raft.rocksdb.tmp` | removes it; the directory is new |
//! | before the watermark is created | a database without commits, no file `floor` | creates the watermark |
//! | between two commits | the last commit, in the write-ahead log | replays it |
//! | during a commit | a torn end of the write-ahead log | opens that commit or the one before |
//! | while a table file is written or merged | files that are in no list | RocksDB removes them |
//! | while the watermark is written | one torn slot | uses the other slot |
//!
//! # Corruption
//!
//! RocksDB verifies the checksum of every block of its tables on every read, including those for
//! its own merges. When it is opened, it verifies the size of each table, the manifest and the list
//! of write-ahead logs. But none of its modes of replay can distinguish a torn end of the
//! write-ahead log from a flipped bit in it.
//!
//! | corruption to a write-ahead log of 300 commits | `AbsoluteConsistency` | `TolerateCorruptedTailRecords` | `PointInTime` | this store |
//! |---|---|---|---|---|
//! | the last is truncated | rejected | 299 | 299 | 299 |
//! | the end of the last is zeros | rejected | rejected | 299 | 299 |
//! | the end of the last is garbage | rejected | rejected | 299 | 299 |
//! | a bit of the last is flipped | rejected | rejected | 299 | corruption, by the watermark |
//! | a bit in the middle is flipped | rejected | rejected | 149 | corruption |
//! | a bit of a length is flipped | rejected | 255 | 255 | corruption |
//!
//! The numbers are the commits that are left. The first three cases are left by a power failure,
//! and the database must open. The others would lose acknowledged commits, and it must not. So the
//! store uses the strictest mode and adds its own checks:
//!
//! - before every opening, it reads the write-ahead log and the manifest. Each record is synced
//!   before the next is written, so a broken record with an intact one after it was acknowledged:
//!   that is corruption. A broken end was torn by a crash; it is cut off and kept in `torn`;
//! - a database with fewer commits than its watermark is corrupt. This reveals a broken record at
//!   the very end, a missing write-ahead log, and a manifest whose end is missing;
//! - every record is verified on every read, and RocksDB's own checks are always on;
//! - a directory with a watermark or a snapshot but without a database is corrupt, and never gets a
//!   new log.
//!
//! An error of the system, such as a denied permission or too many open files, is not corruption,
//! although RocksDB may call it so. The exceptions are a missing file, and a read that the disk
//! fails.
//!
//! One gap remains. After a power failure, the watermark on the disk may not count the newest
//! commits yet. If the disk has lost them although it had synced them, the loss is not noticed. A
//! flipped bit is overlooked only in the very last commit.
//!
//! RocksDB writes several records to its manifest with one sync. If the power fails at that moment,
//! the disk may keep a later record and lose an earlier one. The store reports this as corruption,
//! because it looks the same. No data is lost, and the node repairs itself as after any corruption.
//! After any other loss of power the database opens. The conformance suite tests a power failure
//! and a failure at every system call (see `raft_conformance::disk`).
//!
//! The store assumes that the medium keeps what it has synced, and that writing a sector of one
//! slot of the watermark does not corrupt the other slot. RocksDB appends within a sector that
//! holds earlier commits, so it needs a disk that writes a sector completely or not at all.
//!
//! On macOS every sync is an `F_FULLFSYNC`, which also flushes the drive's cache. The crate
//! `raft-rocksdb-fullfsync` arranges that.
//!
//! # Disk and memory
//!
//! A log is written at its end and purged at its beginning. The settings are chosen for this:
//!
//! | setting | reason |
//! |---|---|
//! | a write buffer of 64 MiB | most entries are purged before they leave the buffer, and are written once |
//! | one mark for each purged range, then whole tables are dropped | no entry is read or merged to remove it |
//! | tables of a buffer's size, merged when there are four | tables of a log do not overlap: a merge moves them as they are |
//! | table format 7, with XXH3 checksums | a later RocksDB with different defaults writes tables that this one still reads |
//! | no compression | left to the program that knows the commands; no codec is compiled in |
//! | both families leave the buffer together | the rare writes of one do not keep the write-ahead log of the other |
//! | indexes in the block cache, 256 open tables | the memory is bounded, whatever the log's size |
//! | two background threads, and none to open files | leaves the machine to the rest of the node |
//! | no file `LOG` | RocksDB's errors go to `tracing`, and its warnings too, at the level `info` |
//! | iterators with bounds on both sides | a read skips removed entries |
//!
//! The bytes that are written for 100 bytes of entries, if the entries have 1 KiB and each commit
//! has 64 of them:
//!
//! | the write buffer | the log | written |
//! |---|---|---|
//! | 64 MiB | 1 to 2 MiB | 104: no buffer was ever full |
//! | 4 MiB | 256 to 512 KiB | 132: the write-ahead log, and the entries that were not purged yet when a buffer was full |
//! | 2 MiB | 8 to 16 MiB | 310: the write-ahead log, a table for each buffer, and some merges; it would be 395 if purged tables were not dropped |
//!
//! `cargo test -p raft-test-backends --test rocksdb --features rocksdb written:: -- --nocapture`
//! measures the last two again, and fails above 150 and 350.
//!
//! Purged entries take disk space until their table is dropped or merged. A test appends and purges
//! 4 MiB at a time with a buffer of 1 MiB, and the directory stays below 16 MiB indefinitely.
//! [`compact`] gives the remaining space back.
//!
//! # The end of the process
//!
//! Close RocksDB before the process ends. Its C++ library destroys its locks at exit, and a thread
//! that closes a database after that aborts the process (`pthread lock: Invalid argument`,
//! SIGABRT). No data is lost, but the exit code is wrong. So wait for
//! [`Node::shutdown`](raft_core::node::Node::shutdown), or for
//! [`Node::stopped`](raft_core::node::Node::stopped), before `main` returns: both resolve when the
//! stores are closed. Dropping the last handle is not enough, because nothing waits for the threads
//! then.

mod config;
mod database;
mod error;
mod open;
mod salvage;
mod transaction;
mod verified;

#[cfg(test)]
mod tests;

#[cfg(target_os = "macos")]
use raft_rocksdb_fullfsync as _;

pub use config::RocksdbConfig;
pub use open::{
    compact, open, open_host, open_host_or_rebuild, open_host_read_only, open_or_rebuild,
    open_read_only, open_with, rebuild, salvage_host,
};
