//! The I/O side of a host: its event loop, threads, channels and timer. It is the real
//! [`Driver`](super::groups::Driver) of `groups/`. It makes no decision, and the simulator does not
//! run it.
//!
//! Begin with `start.rs`, then `event_loop.rs`. `workers.rs` performs the outputs of the replicas.

mod blocking_sync;
mod claims;
pub(super) mod common;
mod disk_space;
pub(super) mod event_loop;
pub(super) mod executor;
pub(super) mod leader_search;
mod log_thread;
mod mailbox;
mod open_files;
mod pipe;
mod pool;
mod requests;
mod snapshots;
mod sources;
mod spin;
pub(super) mod start;
mod threads;
mod timer;
mod wake_flag;
pub(super) mod workers;
