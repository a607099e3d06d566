//! Tests that the redb and RocksDB stores share, in addition to those of `../shared`.

pub(crate) mod flips;
mod growth;
mod kill;
pub(crate) mod tampering;
