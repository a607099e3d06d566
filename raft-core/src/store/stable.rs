//! [`StableStore`], the trait of the storage for the term, the vote and a few other small records.

use super::StoreError;

/// Keeps a few small records, each replaced as a whole.
///
/// **Thread.** The thread that owns the log store owns this store too, and makes every call. Every
/// call may block, unless [`StableStore::may_block`] says otherwise.
///
/// **Durability.** When [`StableStore::set`] returns, the new record is durable. A crash during the
/// call leaves the old record or the new one, never a mixture and never none.
///
/// **Checks.** To the store a record is opaque bytes; the node adds a version and a checksum. If
/// the medium reports corruption, return [`StoreError::Damaged`], never `None`.
pub trait StableStore: Send + 'static {
    /// The record under `key`, or `None` if none was ever set.
    ///
    /// # Errors
    /// [`StoreError`] if it cannot be read.
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError>;

    /// Replaces the record under `key`, durably.
    ///
    /// # Errors
    /// [`StoreError`]; whether the record was replaced is then unknown.
    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError>;

    /// As [`StableStore::set`], but the record need not be durable before the next sync of the
    /// [`LogStore`](super::LogStore) that was opened together with this store. So a vote and the
    /// entries after it cost one sync, if both are in one file.
    ///
    /// [`StableStore::get`] returns the new record at once. After a crash, the effect of a later
    /// call on the log is there only if the record is there too. The default is
    /// [`StableStore::set`].
    ///
    /// # Errors
    /// As [`StableStore::set`].
    fn set_with_log(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.set(key, value)
    }

    /// Whether calls may block on a device.
    fn may_block(&self) -> bool {
        true
    }
}

/// The records that a node keeps in a [`StableStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum StableKey {
    /// Term and vote ([`HardState`](super::HardState)).
    HardState,
    /// The owner of the data ([`crate::Identity`]).
    Identity,
    /// The state of a migration to or from other stores.
    MigrationMarker,
    /// The earlier incarnations of the node whose data was corrupt
    /// ([`FormerIncarnations`](super::FormerIncarnations)).
    FormerIncarnations,
    /// The reason why the node stopped to protect its data.
    ProtectiveStop,
}

impl StableKey {
    /// All keys. A copy of a store must contain all of them.
    pub const ALL: [Self; 5] = [
        Self::HardState,
        Self::Identity,
        Self::MigrationMarker,
        Self::FormerIncarnations,
        Self::ProtectiveStop,
    ];

    /// The key as text, for stores with named keys. Part of the format.
    pub const fn name(self) -> &'static str {
        match self {
            Self::HardState => "hard_state",
            Self::Identity => "identity",
            Self::MigrationMarker => "relocation",
            Self::FormerIncarnations => "former_lives",
            Self::ProtectiveStop => "protective_stop",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Forces a new key to be added here, and the test then looks for it in the list.
    fn after(key: StableKey) -> Option<StableKey> {
        match key {
            StableKey::HardState => Some(StableKey::Identity),
            StableKey::Identity => Some(StableKey::MigrationMarker),
            StableKey::MigrationMarker => Some(StableKey::FormerIncarnations),
            StableKey::FormerIncarnations => Some(StableKey::ProtectiveStop),
            StableKey::ProtectiveStop => None,
        }
    }

    #[test]
    fn the_list_has_every_key() {
        let all = std::iter::successors(Some(StableKey::HardState), |key| after(*key));
        assert_eq!(all.collect::<Vec<_>>(), StableKey::ALL);
    }
}
