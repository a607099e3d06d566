//! Identifies the build of the running program. Two builds may give the same command different
//! results, so the node tracks which one has applied its entries.

use serde::{Deserialize, Serialize};

/// Identifies a build of a program. Two processes with the same one give every command the same
/// result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BuildId(u64);

impl BuildId {
    /// Hashes the bytes that identify a build.
    pub fn of(bytes: &[u8]) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(bytes))
    }

    /// A 32-bit hash of the ID.
    pub(crate) fn short(self) -> u32 {
        crc32c::crc32c(&self.0.to_le_bytes())
    }
}
