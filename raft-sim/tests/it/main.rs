//! The integration tests of `raft-sim`. They are one program, because each program is compiled and linked separately.

mod durable;
mod faults;
mod hosts;
mod large_state;
mod model;
mod real_parts;
mod self_healing;
mod simulation;
