//! Tests that the redb and RocksDB stores share, in addition to those of `../shared`.

mod adoption;
pub(crate) mod flips;
mod growth;
mod host;
mod host_rebuild;
mod kill;
pub(crate) mod tampering;
