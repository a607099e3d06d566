//! Shortens the test of a long log.

use raft_backends::StoreName;
use raft_conformance::{Backend, RegisteredStore};
use raft_core::store::Stores;
use raft_test_support::sampled;

/// The store of this name, with a long log as in [`ShortLog`].
pub fn registered(name: &str) -> RegisteredStore {
    let name: StoreName = name.parse().expect("a registered store");
    shortened(RegisteredStore::new(name))
}

/// The store with a long log as in [`ShortLog`].
pub fn shortened(store: RegisteredStore) -> RegisteredStore {
    store
        .long_log_entries(sampled(80_000, 1_000_000))
        .long_log_bytes(sampled(SAMPLED_BYTES, 320 << 20))
}

const SAMPLED_BYTES: usize = 4 << 20;

/// A backend whose long log has its full length only in the long tier.
pub struct ShortLog<B>(pub B);

impl<B: Backend> Backend for ShortLog<B> {
    fn open(&mut self) -> Stores {
        self.0.open()
    }

    /// The sample still has more entries than sixteen bits can count.
    fn long_log_entries(&self) -> usize {
        sampled(80_000, self.0.long_log_entries())
    }

    fn long_log_bytes(&self) -> usize {
        sampled(SAMPLED_BYTES, self.0.long_log_bytes())
    }
}
