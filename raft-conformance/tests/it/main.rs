//! The integration tests of `raft-conformance`. They are one program, because each program is compiled and linked separately.

#[cfg(test)]
mod broken_stores;
#[cfg(test)]
mod broken_transports;
#[cfg(test)]
mod contract;
#[cfg(test)]
mod host_stores;
mod quiet;
mod state_machines;
mod stores;
mod transports;
