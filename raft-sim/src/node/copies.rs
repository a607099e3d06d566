//! Stores, in memory, the copies of its own state that a diverged replica saves before it is
//! healed. The checkers verify that no state is replaced without such a copy.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::internal::sim::CopyOrder;

/// The durable copies, by name. No fault harms them, so only the replica's own orders remove one.
#[derive(Debug, Default)]
pub(crate) struct Copies(BTreeMap<String, Bytes>);

impl Copies {
    /// Stores a copy. As a real node does, it removes the earlier copies of the same divergence,
    /// except those that `order` spares.
    pub(crate) fn keep(&mut self, order: CopyOrder) -> Result<String, String> {
        let mut bytes = Vec::new();
        let written = order.view.write(&mut bytes);
        written.map_err(|error| error.to_string())?;

        let prefix = format!("diverged-{}.", order.since);
        self.0
            .retain(|name, _| !name.starts_with(&prefix) || order.spared.contains(name));
        let name = format!("{prefix}{:08x}", crc32c::crc32c(&bytes));
        self.0.insert(name.clone(), bytes.into());
        Ok(name)
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(crate) fn has_state(&self, state: &Bytes) -> bool {
        self.0.values().any(|copy| copy == state)
    }
}
