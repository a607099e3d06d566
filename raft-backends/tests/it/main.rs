//! The integration tests of `raft-backends`. They are one program, because each program is compiled
//! and linked separately.

mod configuration;
#[cfg(test)]
mod key_value;
mod registered_stores;
mod registration;
mod store_crates;
