//! The integration tests of `raft-core`. They are one program, because each program is compiled and
//! linked separately.

#![cfg(test)] // Tells Clippy that the helpers are test code too.

mod agreement;
mod async_runtime;
mod election_timer;
#[path = "../../src/memory/fixtures.rs"]
mod fixtures;
mod fuzzing;
mod golden;
mod host;
mod memory_network;
mod migration;
mod node;
mod recover;
mod round_trips;
mod snapshot_files;
mod wire;

// The fixtures find these in `crate`, as they do in the library.
use raft_core::{Identity, entry, id, membership, snapshot, time};
