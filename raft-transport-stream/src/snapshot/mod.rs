//! Snapshot transfer. Each snapshot has a connection of its own, and is sent in chunks with offset and checksum.

mod receive;
mod send;

pub(crate) use receive::receive;
pub(crate) use send::send;
