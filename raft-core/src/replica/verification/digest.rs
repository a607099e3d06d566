//! The digest of a member's state, as members send it to their leader.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digest {
    /// The latest command version of the program. A program with new commands usually has new parts of the state.
    pub(crate) command_version: u16,
    /// The version of the state machine's `DigestView`, mixed with the build if the process knows
    /// it. So the digests of different builds never contradict each other.
    pub(crate) version: u32,
    pub(crate) sum: u128,
}

impl Digest {
    /// Whether the two digests are comparable and differ.
    pub(super) fn contradicts(self, other: Self) -> bool {
        self.command_version == other.command_version
            && self.version == other.version
            && self.sum != other.sum
    }
}
