//! Snapshots that are sets of files, for a state machine whose database has immutable files, such as RocksDB.
//!
//! The machine keeps its database in a [`StateDirectory`]. Its snapshots are then [checkpoints](Checkpoint):
//!
//! - The node copies no file to take one.
//! - A member that needs one receives only the files that it lacks, and continues after a restart.
//! - The machine's new state consists of the received files, without another copy.
//!
//! Everyone else sees a checkpoint as one stream of bytes: backups, stores, transports, and machines that wrap
//! this one. `docs/build/large-state.md` has an example, the format of the stream, and the limits.
//!
//! A database that exports its state to one file uses a [`ScratchDirectory`] instead.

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
