//! A small and complete store and transport, which the manual's chapter "your own backend" builds.

pub mod file_store;
#[cfg(unix)]
pub mod unix_transport;
