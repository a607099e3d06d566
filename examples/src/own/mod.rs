//! A small and complete store and transport, which `docs/build/backends.md` explains.

pub mod file_store;
#[cfg(unix)]
pub mod unix_transport;
