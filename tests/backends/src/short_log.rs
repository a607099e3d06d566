//! Shortens the test of a long log.

use raft_backends::StoreName;
use raft_conformance::{Backend, RegisteredStore};
use raft_core::store::Stores;
use raft_test_support::sampled;

/// The store of this name, with a long log as in [`ShortLog`].
pub fn registered(name: &str) -> RegisteredStore {
    let name: StoreName = name.parse().expect("a registered store");
    RegisteredStore::new(name).long_log_entries(sampled(80_000, 1_000_000))
}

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
}
