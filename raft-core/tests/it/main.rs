//! The integration tests of `raft-core`. They are one program, because each program is compiled and linked separately.

mod agreement;
mod assertions;
mod fuzzing;
mod golden;
mod hooks;
mod memory_network;
mod migration;
#[cfg(test)]
mod node;
mod recover;
mod round_trips;
mod tidy;
mod wire;
