//! The identity of a program's code.

use serde::{Deserialize, Serialize};

/// Identifies a build of a program. Two processes with the same one give every command the same result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BuildId(u64);

impl BuildId {
    /// The build that these bytes name or summarize.
    pub fn of(bytes: &[u8]) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(bytes))
    }

    /// A shorter number that differs between builds too.
    pub(crate) fn short(self) -> u32 {
        crc32c::crc32c(&self.0.to_le_bytes())
    }
}
