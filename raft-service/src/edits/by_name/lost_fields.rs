//! The `ByName` fields that a program has removed on purpose, and that commands in its logs may still have.
//!
//! Decoding a command normally fails if it would drop a field. For these it must not, or the log could not be replayed.
//! The names reach `ByName`'s `Deserialize` through a thread-local variable.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::RwLock;

/// The names of those fields in one service. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LostFields(Arc<RwLock<BTreeSet<String>>>);

/// Restores [`CURRENT`] to this value, also after a panic.
struct Scope(Option<LostFields>);

thread_local! {
    /// Serde has no other way to tell a `Deserialize` which service it works for.
    static CURRENT: RefCell<Option<LostFields>> = const { RefCell::new(None) };
}

impl LostFields {
    pub(crate) fn set(&self, names: BTreeSet<String>) {
        *self.0.write() = names;
    }

    /// Lets the commands that are decoded within `decode` drop these fields.
    pub(crate) fn dropped_in<T>(&self, decode: impl FnOnce() -> T) -> T {
        let _scope = Scope(CURRENT.replace(Some(self.clone())));
        decode()
    }

    fn contains(&self, name: &str) -> bool {
        self.0.read().contains(name)
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

pub(super) fn is_lost(name: &str) -> bool {
    CURRENT.with_borrow(|current| current.as_ref().is_some_and(|lost| lost.contains(name)))
}
