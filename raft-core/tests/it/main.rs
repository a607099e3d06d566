//! The integration tests of `raft-core`. They are one program, because each program is compiled and linked separately.

mod agreement;
mod fuzzing;
mod golden;
mod memory_network;
mod migration;
mod node;
mod recover;
mod round_trips;
#[path = "../../../raft-conformance/tests/it/sampled.rs"]
mod sampled;
mod scenarios;
mod tidy;
mod wire;
