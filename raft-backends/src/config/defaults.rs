//! Adjusts defaults to the keys that a file sets.
//!
//! Some settings depend on each other, such as `election_timeout` and `heartbeat_interval`. A user
//! who sets only one should not get an error about the default of the other. So deserialization
//! notes which keys were given, and the omitted ones follow them.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use raft_core::units::ByteSize;
use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::backend_config::BackendConfig;

/// The keys that a file sets in `[tuning]` and `[network]`.
#[derive(Default)]
pub(super) struct GivenKeys(Vec<String>);

impl GivenKeys {
    /// Reads a section, and notes its keys.
    pub(super) fn section<T>(&mut self) -> Noting<'_, PhantomData<T>> {
        Noting {
            inner: PhantomData,
            given: self,
        }
    }

    /// Adjusts the omitted keys. If the file sets both keys of a pair, a contradiction stays an
    /// error.
    pub(super) fn adjust_others(&self, config: &mut BackendConfig) {
        let is_omitted = |key: &str| !self.0.iter().any(|given| given == key);

        let tuning = &mut config.tuning;
        if tuning.election_timeout < tuning.heartbeat_interval.saturating_mul(3) {
            if is_omitted("heartbeat_interval") {
                tuning.heartbeat_interval = part_of(tuning.election_timeout, 6);
            } else if is_omitted("election_timeout") {
                tuning.election_timeout = tuning.heartbeat_interval.saturating_mul(6);
            }
        }

        let network = &mut config.network;
        if network.idle_timeout.0 < network.keepalive.0.saturating_mul(2) {
            if is_omitted("keepalive") {
                network.keepalive.0 = part_of(network.idle_timeout.0, 3);
            } else if is_omitted("idle_timeout") {
                network.idle_timeout.0 = network.keepalive.0.saturating_mul(3);
            }
        }

        if network.backoff_max < network.backoff_min {
            if is_omitted("backoff_min") && !network.backoff_max.0.is_zero() {
                network.backoff_min = network.backoff_max;
            } else if is_omitted("backoff_max") {
                network.backoff_max = network.backoff_min;
            }
        }

        // `entry_bytes_max` does not follow a lower `frame_max`, because the log may have larger
        // entries.
        if is_omitted("frame_max")
            && let Ok(needed) = u32::try_from(tuning.message_bytes_max())
        {
            network.frame_max = network.frame_max.max(ByteSize(needed.into()));
        }
    }
}

/// A fraction of `whole`, in whole milliseconds and at least one.
fn part_of(whole: Duration, parts: u32) -> Duration {
    let millis = u64::try_from((whole / parts).as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(millis.max(1))
}

/// Passes a section, or its map, through to serde's derived code, so that errors keep their lines.
pub(super) struct Noting<'a, T> {
    inner: T,
    given: &'a mut GivenKeys,
}

/// The same for one key.
struct NotingKey<'a, K> {
    seed: K,
    given: &'a mut GivenKeys,
}

impl<'de, T: Deserialize<'de>> DeserializeSeed<'de> for Noting<'_, PhantomData<T>> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        deserializer.deserialize_struct("Section", &[], self)
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for Noting<'_, PhantomData<T>> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("struct Section")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(Noting {
            inner: map,
            given: self.given,
        }))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Noting<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let given = &mut *self.given;
        self.inner.next_key_seed(NotingKey { seed, given })
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.inner.next_value_seed(seed)
    }
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for NotingKey<'_, K> {
    type Value = K::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<K::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl<'de, K: DeserializeSeed<'de>> Visitor<'de> for NotingKey<'_, K> {
    type Value = K::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("field identifier")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<K::Value, E> {
        self.given.0.push(key.to_owned());
        self.seed.deserialize(StrDeserializer::new(key))
    }
}
