//! A large `Replicated` state.

use bytes::Bytes;
use immutable_chunkmap::map::Map;
use raft_service::{EntryMeta, Replicated};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Records in a persistent map. Each command replaces a different one. Serde passes on a `V` that is `Bytes` as a whole, and a
/// `Vec<u8>` byte by byte.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Records<V: Clone> {
    values: Map<u64, V, 16>,
    offers_frozen_copy: bool,
}

impl<V: Clone + From<Vec<u8>>> Records<V> {
    pub(super) fn of(bytes: u64, offers_frozen_copy: bool) -> Self {
        let mut values = Map::new();
        for key in 0..bytes.div_ceil(VALUE.len() as u64) {
            values.insert_cow(key, VALUE.to_vec().into());
        }

        Self {
            values,
            offers_frozen_copy,
        }
    }
}

impl<V> Replicated for Records<V>
where
    V: Clone + From<Bytes> + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    type Command = Bytes;
    type Response = ();

    fn apply(&mut self, at: EntryMeta, value: Bytes) {
        let key = at.id.index.get().wrapping_mul(KEY_STEP) % self.values.len().max(1) as u64;
        self.values.insert_cow(key, value.into());
    }

    fn frozen_copy(&self) -> Option<Self> {
        self.offers_frozen_copy.then(|| self.clone())
    }
}

const VALUE: [u8; 256] = [0x5a; 256];
/// A prime that spreads the writes, so that each copies a different part of a frozen map.
const KEY_STEP: u64 = 7_919;
