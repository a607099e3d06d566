//! The name under which a group remembers a command and its response, so that a retry is not applied again.

use std::hash::{BuildHasher as _, RandomState};

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Identifies a command across its retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandName {
    /// The hash of the idempotency key. It must not depend on who is asking, or a retry by a different route would be applied
    /// again.
    pub(crate) key: u128,
    /// The hash of the client's request. `None` if only the commands can be compared.
    pub(crate) request_hash: Option<u64>,
    /// The hash of the request without its site and its certificate. `None` if it has neither.
    pub(crate) anonymous_hash: Option<u64>,
}

impl CommandName {
    pub(crate) fn new(key: u128) -> Self {
        Self {
            key,
            request_hash: None,
            anonymous_hash: None,
        }
    }

    /// A name for a command without a key.
    pub(crate) fn random() -> Self {
        // The standard library takes the 128-bit key of this hash from the system's random numbers.
        let random = RandomState::new();
        Self::new(u128::from(random.hash_one(0)) << 64 | u128::from(random.hash_one(1)))
    }

    pub(super) fn of_request(key: u128, anonymous: u64, sender: Option<u64>) -> Self {
        let with_sender = sender.map(|sender| xxh3_64_with_seed(&sender.to_le_bytes(), anonymous));
        Self {
            key,
            request_hash: Some(with_sender.unwrap_or(anonymous)),
            anonymous_hash: with_sender.map(|_| anonymous),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_hash_includes_the_asker_if_there_is_one() {
        let hashes = |sender| {
            let name = CommandName::of_request(1, 7, sender);
            (name.request_hash, name.anonymous_hash)
        };
        let with_sender = xxh3_64_with_seed(&[9, 0, 0, 0, 0, 0, 0, 0], 7);

        assert_eq!(hashes(None), (Some(7), None));
        assert_eq!(hashes(Some(9)), (Some(with_sender), Some(7)));
    }
}
