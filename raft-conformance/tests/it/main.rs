//! The integration tests of `raft-conformance`. They are one program, because each program is compiled and linked separately.

mod broken_stores;
mod broken_transports;
mod quiet;
mod sampled;
mod short_log;
mod state_machines;
mod stores;
mod transports;
