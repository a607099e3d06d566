//! The files of the benchmark that give every library the same load, and count its costs alike.

#[path = "../../bench/src/load.rs"]
pub(crate) mod load;
#[path = "../../bench/src/thread.rs"]
pub(crate) mod thread;
#[path = "../../bench/src/usage.rs"]
mod usage;
