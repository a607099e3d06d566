//! The sections of all stores, for tools that open several data directories.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::keys::{KnownKey, SectionOf};
use crate::names::StoreName;
use crate::registry;
use crate::sections::{RedbSection, RocksdbSection, WalSection};
use crate::settings::Settings;
use crate::store::StoreConfig;

/// The stores' part of a [`BackendConfig`](crate::BackendConfig). Only for the crates of this
/// workspace.
///
/// The values of the other keys are not read, because a tool may lack the node's transport. An
/// unknown key is rejected, because it may be a misspelt section.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreSettings {
    redb: RedbSection,
    wal: WalSection,
    rocksdb: RocksdbSection,
    sections: BTreeMap<&'static str, Settings>,
}

impl StoreSettings {
    /// The settings that `store` was made with, including those of other stores.
    pub fn of(store: &StoreConfig) -> Self {
        let mut settings = Self::default();
        settings.redb.clone_from(&store.redb);
        settings.wal.clone_from(&store.wal);
        settings.rocksdb.clone_from(&store.rocksdb);
        settings.sections.clone_from(&store.sections);
        settings
    }

    /// As [`StoreConfig::named`], with these settings.
    pub fn named(&self, name: StoreName, directory: impl Into<PathBuf>) -> StoreConfig {
        let mut store = StoreConfig::named(name, directory);
        store.redb.clone_from(&self.redb);
        store.wal.clone_from(&self.wal);
        store.rocksdb.clone_from(&self.rocksdb);
        store.sections.clone_from(&self.sections);
        store
    }

    /// As [`StoreConfig::detect`], with these settings.
    pub fn detect(&self, directory: impl Into<PathBuf>) -> Option<StoreConfig> {
        StoreConfig::detect(directory).map(|found| self.named(found.name(), found.directory))
    }
}

impl<'de> Deserialize<'de> for StoreSettings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(SettingsVisitor)
    }
}

struct SettingsVisitor;

impl<'de> Visitor<'de> for SettingsVisitor {
    type Value = StoreSettings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<StoreSettings, A::Error> {
        let mut settings = StoreSettings::default();

        while let Some(key) = map.next_key_seed(KnownKey)? {
            match key {
                "redb" => settings.redb = map.next_value()?,
                "wal" => settings.wal = map.next_value()?,
                "rocksdb" => settings.rocksdb = map.next_value()?,
                store if registry::store(store).is_some() => {
                    let section = map.next_value_seed(SectionOf(store))?;
                    settings.sections.insert(store, section);
                }
                _ => {
                    map.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(settings)
    }
}
