//! Reads and writes a [`BackendConfig`]. The registered backends add sections at run time, so serde
//! cannot derive this.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::backend_config::BackendConfig;
use super::defaults::GivenKeys;
use crate::address::Address;
use crate::registry::{self, KEYS};
use crate::settings::Settings;

impl<'de> Deserialize<'de> for BackendConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let config = deserializer.deserialize_struct("BackendConfig", KEYS, ConfigVisitor)?;
        config.validate().map_err(D::Error::custom)?;
        Ok(config)
    }
}

struct ConfigVisitor;

impl<'de> Visitor<'de> for ConfigVisitor {
    type Value = BackendConfig;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("struct BackendConfig")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<BackendConfig, A::Error> {
        let mut config = BackendConfig::new("", Address::checked(""));
        let mut seen = BTreeSet::new();
        let mut given = GivenKeys::default();

        while let Some(key) = map.next_key_seed(KnownKey)? {
            if !seen.insert(key) {
                return Err(A::Error::duplicate_field(key));
            }
            match key {
                "store" => config.set_store(map.next_value()?),
                "directory" => config.directory = map.next_value()?,
                "transport" => config.set_transport(map.next_value()?),
                "listen" => config.listen = map.next_value::<NodeAddress>()?.0,
                "tls" => config.tls = map.next_value()?,
                "tuning" => config.tuning = map.next_value_seed(given.section())?,
                "host" => config.host = map.next_value()?,
                "network" => config.network = map.next_value_seed(given.section())?,
                "redb" => config.redb = map.next_value()?,
                "wal" => config.wal = map.next_value()?,
                "rocksdb" => config.rocksdb = map.next_value()?,
                backend => {
                    let settings = map.next_value_seed(SectionOf(backend))?;
                    config.sections.insert(backend, settings);
                }
            }
        }
        given.adjust_others(&mut config);

        match ["directory", "listen"]
            .into_iter()
            .find(|key| !seen.contains(key))
        {
            Some(missing) => Err(A::Error::missing_field(missing)),
            None => Ok(config),
        }
    }
}

#[derive(Deserialize)]
#[serde(transparent)]
struct NodeAddress(#[serde(deserialize_with = "Address::deserialize_any_form")] Address);

/// Rejects an unknown key while it is read, so that the error has its line.
pub(super) struct KnownKey;

impl<'de> DeserializeSeed<'de> for KnownKey {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<&'static str, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for KnownKey {
    type Value = &'static str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("field identifier")
    }

    fn visit_str<E: serde::de::Error>(self, key: &str) -> Result<&'static str, E> {
        let known = [KEYS, &registry::names()].concat();
        known
            .iter()
            .copied()
            .find(|name| *name == key)
            .ok_or_else(|| {
                E::custom(format!(
                    "unknown field `{key}`, expected one of `{}`",
                    known.join("`, `")
                ))
            })
    }
}

/// Checks the section of the named backend while it is read, so that the error has its line.
pub(super) struct SectionOf(pub(super) &'static str);

impl<'de> DeserializeSeed<'de> for SectionOf {
    type Value = Settings;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Settings, D::Error> {
        let Self(backend) = self;
        let settings = Settings::deserialize(deserializer)?;
        registry::check_section(backend, &settings)
            .map_err(|error| D::Error::custom(format!("[{backend}]: {error}")))?;
        Ok(settings)
    }
}

/// Leaves out the sections that have only default values.
impl Serialize for BackendConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let omitted = [
            is_default(&self.tls),
            is_default(&self.tuning),
            is_default(&self.host),
            is_default(&self.network),
            is_default(&self.redb),
            is_default(&self.wal),
            is_default(&self.rocksdb),
        ];
        let omitted = omitted.into_iter().filter(|is_omitted| *is_omitted).count();
        let mut fields = serializer
            .serialize_struct("BackendConfig", KEYS.len() - omitted + self.sections.len())?;

        fields.serialize_field("store", &self.store_name())?;
        fields.serialize_field("directory", &self.directory)?;
        fields.serialize_field("transport", &self.transport_name())?;
        fields.serialize_field("listen", &self.listen)?;

        write_section(&mut fields, "tls", &self.tls)?;
        write_section(&mut fields, "tuning", &self.tuning)?;
        write_section(&mut fields, "host", &self.host)?;
        write_section(&mut fields, "network", &self.network)?;
        write_section(&mut fields, "redb", &self.redb)?;
        write_section(&mut fields, "wal", &self.wal)?;
        write_section(&mut fields, "rocksdb", &self.rocksdb)?;
        for (backend, settings) in &self.sections {
            fields.serialize_field(backend, settings)?;
        }
        fields.end()
    }
}

fn write_section<S: SerializeStruct>(
    fields: &mut S,
    name: &'static str,
    section: &(impl Default + PartialEq + Serialize),
) -> Result<(), S::Error> {
    if is_default(section) {
        fields.skip_field(name)
    } else {
        fields.serialize_field(name, section)
    }
}

fn is_default<T: Default + PartialEq>(section: &T) -> bool {
    *section == T::default()
}
