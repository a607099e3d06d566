//! The name under which a group remembers a command.

use std::hash::{BuildHasher as _, RandomState};

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Identifies the repetitions of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    /// The hash of the idempotency key. It must not depend on who is asking, or a retry by a different route would be applied
    /// again.
    pub(crate) key: u128,
    /// The hash of the client's request. `None` if only the commands can be compared.
    pub(crate) request_hash: Option<u64>,
    /// The hash of the request without its site and its certificate. `None` if it has neither.
    pub(crate) anonymous_hash: Option<u64>,
    /// Those two hashes as a different release computes them. `None` where they do not differ.
    pub(crate) alternative_hashes: [Option<u64>; 2],
}

impl Name {
    pub(crate) fn new(key: u128) -> Self {
        Self {
            key,
            request_hash: None,
            anonymous_hash: None,
            alternative_hashes: [None; 2],
        }
    }

    /// A name for a command without a key.
    pub(crate) fn random() -> Self {
        // The standard library takes the 128-bit key of this hash from the system's random numbers.
        let random = RandomState::new();
        Self::new(u128::from(random.hash_one(0)) << 64 | u128::from(random.hash_one(1)))
    }

    pub(super) fn of_request(
        key: u128,
        stored: u64,
        alternative: Option<u64>,
        asker: Option<u64>,
    ) -> Self {
        let hashes = |anonymous: u64| match asker {
            Some(asker) => [
                Some(xxh3_64_with_seed(&asker.to_le_bytes(), anonymous)),
                Some(anonymous),
            ],
            None => [Some(anonymous), None],
        };

        let [request_hash, anonymous_hash] = hashes(stored);
        Self {
            key,
            request_hash,
            anonymous_hash,
            alternative_hashes: alternative.map(hashes).unwrap_or_default(),
        }
    }
}
