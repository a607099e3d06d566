//! Turns a [`KeyValueEngine`] into a [`StoreProvider`], which a configuration can select.

use std::fmt;
use std::path::Path;

use raft_core::store::{HostStore, StoreError, Stores};
use raft_storage_common::{DatabaseFormat, Format};
use serde::{Deserialize, Deserializer};

use super::engine::KeyValueEngine;
use super::folder::Folder;
use crate::provider::StoreProvider;

/// The store on the engine `E`: a log and stable records for a lone node, and one database with
/// group commit for a host. Snapshots are files beside the database.
///
/// Pass it to [`register_store`](crate::register_store), which also gives it self-repair and the
/// offline commands. Its section of the configuration is deserialized as the engine's
/// [settings](KeyValueEngine::Settings).
///
/// The database is within `raft-engine-NAME` in the data directory. On a host, a corrupt entry
/// affects one group, and a corrupt vote or catalog record affects all groups. The engine gets one
/// call at a time, so a read for a lagging follower waits for a commit. To use the store without a
/// configuration file, call `StoreProvider::open` or `open_host` on it.
///
/// ```
/// use raft_backends::{KeyValueEngine, KeyValueStore, RegisterError, StoreName, register_store};
///
/// fn register<E: KeyValueEngine<Settings = ()>>() -> Result<StoreName, RegisterError> {
///     register_store(E::NAME, KeyValueStore::<E>::default())
/// }
/// ```
pub struct KeyValueStore<E: KeyValueEngine> {
    settings: E::Settings,
}

impl<E: KeyValueEngine> KeyValueStore<E> {
    /// The store with these settings.
    pub fn new(settings: E::Settings) -> Self {
        Self { settings }
    }
}

impl<E: KeyValueEngine> StoreProvider for KeyValueStore<E> {
    fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        Folder::<E>::new(&self.settings, directory)?.open_stores(directory)
    }

    fn owns(&self, file_name: &str) -> bool {
        file_name.strip_suffix(".tmp").unwrap_or(file_name) == Folder::<E>::NAME
    }

    fn open_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        let store = Folder::<E>::new(&self.settings, directory)?.open_host(directory)?;
        Ok(Box::new(store))
    }
}

impl<E: KeyValueEngine<Settings: Default>> Default for KeyValueStore<E> {
    fn default() -> Self {
        Self::new(E::Settings::default())
    }
}

impl<E: KeyValueEngine> Clone for KeyValueStore<E> {
    fn clone(&self) -> Self {
        Self::new(self.settings.clone())
    }
}

impl<'de, E: KeyValueEngine<Settings: Deserialize<'de>>> Deserialize<'de> for KeyValueStore<E> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        E::Settings::deserialize(deserializer).map(Self::new)
    }
}

/// Leaves out the settings, which may contain a secret.
impl<E: KeyValueEngine> fmt::Debug for KeyValueStore<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyValueStore")
            .field("engine", &E::NAME)
            .finish_non_exhaustive()
    }
}
