//! The work of a replica that may block: log writes and reads, the state machine and snapshots. The host gives it to its
//! threads, and the simulator does it in simulated time.

pub(crate) mod applier;
pub(crate) mod checking;
pub(crate) mod completion;
pub(crate) mod jobs;
pub(crate) mod load_progress;
pub(crate) mod loan;
pub(crate) mod log_reader;
pub(crate) mod log_writer;
mod replacing;
pub(crate) mod replay_start;
pub(crate) mod shared_replay;
pub(crate) mod snapshot_worker;
mod spooling;
pub(crate) mod trial;
