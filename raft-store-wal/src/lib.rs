//! [`LogStore`](raft_core::store::LogStore) and [`StableStore`](raft_core::store::StableStore) of raft-core
//! on an append-only log: pure Rust, and one synced write for each commit.
//!
//! ```no_run
//! let stores = raft_store_wal::open("data/node-1")?;
//! # Ok::<(), raft_core::store::StoreError>(())
//! ```
//!
//! # The directory
//!
//! ```text
//! data/node-1/
//!   lock          held by the process that has the directory open
//!   raft.wal/     the log, term and vote, identity, in segments
//!     000...1.segment
//!     spare       the file of the next segment
//!     spare-0...7 further files that wait to be used again
//!   floor         the watermark: how far the log had got, see raft_core::store::Watermark
//!   snapshots/    see raft_core::store::FileSnapshotStore
//!   snapshots-7/  those of group 7, if it shares the log
//!   damaged-1/    the damaged files, if these stores were rebuilt, see [`rebuild`]
//! ```
//!
//! # The log
//!
//! A commit is one or more frames, written at the end of the newest segment, and durable when the write returns. It
//! begins at a new block of 512 bytes, so no write contains an earlier commit. A frame has the number of its commit, the
//! salt of its segment, the checksum of the frame before, and checksums of its own header and body. The body consists of
//! records: the bounds of the log, entries as they were received, and the stable records. A truncation or a purge writes
//! only new bounds. Each entry contains the commit index of its leader, so a restarted node knows what is committed.
//!
//! Every record names its group, and one log serves all groups of a node ([`open_groups`]). Groups that write at the
//! same time share a commit, and so its sync.
//!
//! An entry is copied once, into the memory from which the disk fetches the commit. It is copied again only if several groups
//! share the commit, or if the commit begins or enlarges a file.
//!
//! A file grows in steps, ahead of the writes, so that most of them need not store a new size. A segment
//! whose entries are all purged is used again for a later segment ([`WalConfig::spare_segments`]).
//!
//! On Linux the log takes the disk space for its newest segment and for a spare one in advance, so even a new log uses
//! 33 MiB. If other programs fill the disk, the log goes on in that space. And on every system there is room for some hundred
//! votes and purges after the entries, so a node whose disk is full can start, vote, and give files back.
//!
//! A group that writes nothing for long would keep the segments of the others. Its
//! entries are written again to the newest segment if they fit there.
//!
//! The index in memory has one item for each 64 KiB of the log, not one for each entry. Each opening logs its size
//! (`index_bytes`). Each commit gives the readers a new version of the index, so they take no lock.
//!
//! A start reads the log once before the node can vote. While the opening verifies the entries, it collects their
//! [outline](raft_core::entry::LogOutline) for the node. The entries after the snapshot are read again to be applied.
//!
//! # After a crash
//!
//! | crash | files found | what the next opening does |
//! |---|---|---|
//! | while the log is created | `raft.wal.tmp` | replaces it; the directory is new |
//! | before the watermark is created | a log without commits, no file `floor` | creates the watermark |
//! | during a commit | incomplete frames, or not all of them | ends the log with the commit before; the remaining frames never count |
//! | while a segment is begun | a spare file, written in part | writes it again |
//! | after segments were given back | some of their names | ignores them, and gives them back again |
//! | while the watermark is written | one torn slot | uses the other slot |
//!
//! # Damage
//!
//! Every opening reads and verifies the whole log, and writes the last commit again because its sync may
//! have failed. Every read verifies its data. A frame that is not intact may be the end of the log, torn by
//! a crash. This is so only if no later commit follows it, and if the log still reaches its watermark.
//! Otherwise the frame had been stored, and the log is damaged: the stores do not open. [`rebuild`] puts
//! new stores in their place, and the node gets its data from the other members.
//!
//! # Faults that have lost the data of other logs
//!
//! The tests of this crate plant each of them.
//!
//! | fault | what prevents it here |
//! |---|---|
//! | A damaged record in the middle is taken for the end, and the acknowledged ones after it are dropped. | Later frames, and the watermark, show that the frame had been stored. |
//! | A failed sync is repeated and reports success, though the system has dropped the data. | After a failure the store accepts nothing more. The next opening writes the last commit again. |
//! | A file is used again, and its old records are read as new ones. | Each segment has another salt. |
//! | The rest of a torn commit completes the next one. | Each frame has the checksum of the frame before. |
//! | A new file disappears in a crash, because its directory was not synced. | A segment is named, and its directory synced, before its first commit is acknowledged. |
//! | The log ends early because the medium has lost a sync, and the node votes again. | The watermark shows it, unless that was lost too. |
//!
//! # Assumptions about the medium
//!
//! A synced write (`O_DSYNC`) and a sync that return without an error have stored the data; some FUSE file systems do
//! not keep to that. If the power fails during a write, the bytes around it stay as they were. A rename that was synced
//! stays. If the first assumption is wrong, a loss of power can lose acknowledged entries. The
//! watermark finds such a loss if it reached the disk itself.

mod blocks;
mod config;
mod draft;
mod frame;
mod group;
mod groups;
mod index;
mod log;
mod open;
mod read_only;
mod reader;
mod rebuild;
mod replay;
mod segment;
mod spares;
mod stable;
mod state;
mod synced_file;
mod wal;
mod writer;

pub use config::WalConfig;
pub use groups::{WalGroups, open_groups};
pub use open::{open, open_with};
pub use read_only::{open_group_read_only, open_read_only};
pub use rebuild::{open_or_rebuild, rebuild};
