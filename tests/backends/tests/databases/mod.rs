//! Tests that the redb and RocksDB stores share, in addition to those of `../shared`.

mod adoption;
pub(crate) mod flips;
mod full_disk;
mod growth;
mod host;
mod host_rebuild;
pub(crate) mod tampering;
