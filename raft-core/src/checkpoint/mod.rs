//! Cheap snapshots for a large state on disk. If a database consists of immutable files, as RocksDB
//! does, a snapshot can be a set of hard links instead of a copy.
//!
//! The machine keeps its database in a [`StateDirectory`]. Its snapshots are then
//! [checkpoints](Checkpoint):
//!
//! - The node copies no file to take one.
//! - A member that needs one receives only the files that it lacks, and continues after a restart.
//! - The machine's new state consists of the received files, without another copy.
//!
//! Everyone else sees a checkpoint as one stream of bytes: backups, stores, transports, and
//! machines that wrap this one. `docs/internals/snapshots.md` describes the transfer, and
//! `examples/src/rocks.rs` is a complete machine.
//!
//! A database that exports its state to one file uses a [`ScratchDirectory`] instead.
//!
//! # Steps
//!
//! 1. Call [`StateDirectory::open`] with a function that tells which files never change. Open the
//!    database at [`StateDirectory::current`].
//! 2. Return a clone from the machine's `state_directory`.
//! 3. In `snapshot`, call [`StateDirectory::checkpoint`] with a function that makes a folder of
//!    hard links.
//! 4. In `restore`, call [`StateDirectory::restore`]. Open the database at [`NewState::path`],
//!    store the position durably, and [commit](NewState::commit).
//!
//! # Limits
//!
//! - **Files are compared whole.** Members that have applied the same commands independently share
//!   no files. A member shares files with the node that last sent it a checkpoint, until
//!   compactions rewrite them on either side.
//! - The receiver must read one file within the sender's `write_timeout`, so keep files below about
//!   1 GiB.
//! - A checkpoint has no subdirectories. Its manifest has at most 16 MiB: 29 bytes and the name for
//!   each file.
//! - A retained checkpoint keeps files that the database has deleted since. If the node uses
//!   placeholders (snapshots that record only a log position), it is soon replaced.
//! - Without hard links, files are copied. If the session table has more than 64 MiB, the receiver
//!   stores the checkpoint as an ordinary snapshot.
//! - `disk_reserve` watches the node's data directory, so keep the state directory on the same file
//!   system.

mod directory;
mod files;
mod incoming;
mod manifest;
mod reader;
mod scratch;
pub(crate) mod search;
pub(crate) mod spool;
pub(crate) mod store;
pub(crate) mod stub;

pub use self::directory::{Checkpoint, NewState, StateDirectory};
pub use self::scratch::{ScratchDirectory, ScratchFile};

#[cfg(test)]
mod tests;
