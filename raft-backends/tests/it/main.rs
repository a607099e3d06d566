//! The integration tests of `raft-backends`. They are one program, because each program is compiled and linked separately.

mod configuration;
mod registered_stores;
mod registration;
