//! Large `Replicated` states.
#![expect(clippy::disallowed_types, reason = "no command iterates over a map")]

use std::collections::HashMap;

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

/// A state as most services have it: small structs in a standard map, without a frozen copy. Each command changes one balance,
/// so the state keeps its size.
#[derive(Serialize, Deserialize)]
pub(super) struct Customers(HashMap<u64, Customer>);

#[derive(Serialize, Deserialize)]
struct Customer {
    name: String,
    email: String,
    note: String,
    balance: u64,
}

impl Customers {
    /// A state whose snapshot has about this size.
    pub(super) fn of(bytes: u64) -> Self {
        let customers = (0..bytes.div_ceil(CUSTOMER_BYTES)).map(|id| {
            let customer = Customer {
                name: format!("Customer {id:09}"),
                email: format!("customer-{id:09}@example.com"),
                note: "pays at the end of a month".into(),
                balance: 0,
            };
            (id, customer)
        });

        Self(customers.collect())
    }
}

impl Replicated for Customers {
    type Command = Bytes;
    type Response = ();

    fn apply(&mut self, at: EntryMeta, _: Bytes) {
        let id = at.id.index.get() % self.0.len().max(1) as u64;
        if let Some(customer) = self.0.get_mut(&id) {
            customer.balance += 1;
        }
    }
}

/// The encoded size of a customer with its id.
const CUSTOMER_BYTES: u64 = 108;
const VALUE: [u8; 256] = [0x5a; 256];
/// A prime that spreads the writes, so that each copies a different part of a frozen map.
const KEY_STEP: u64 = 7_919;
