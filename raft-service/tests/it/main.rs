//! The tests of `raft-service` that use only its public API.
#![cfg(all(feature = "wal", feature = "tcp"))]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]
#![expect(
    clippy::disallowed_types,
    reason = "the states of users have hash collections"
)]

mod async_machines;
mod dev;
mod edits;
mod first_state;
mod held_back;
mod large_commands;
mod order;
mod outside_database;
mod overload;
mod plain_command;
mod state_codec;
mod suites;
mod test_cluster;
mod unusual_states;
mod watchers;
