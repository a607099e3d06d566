//! The integration tests of `raft-sim`. They are one program, because each program is compiled and linked separately.

mod faults;
mod model;
mod simulation;
