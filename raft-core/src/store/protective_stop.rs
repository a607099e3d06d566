//! Keeps a node from starting again by itself after it has stopped to protect its data.

use serde::{Deserialize, Serialize};

use super::{StableKey, StableRecord, StableStore, StoreError};

/// The reason why a node stopped although its stores worked: continuing would have lost data.
///
/// The node writes this record when it stops, so that a supervisor cannot undo the protection by
/// starting it again. A node does not start on such stores until an operator has looked at them and
/// [`ProtectiveStop::settle`] was called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectiveStop {
    /// The reason, as human-readable text.
    pub reason: String,
    /// Whether an operator has decided that the node may start on these stores.
    pub is_settled: bool,
}

impl ProtectiveStop {
    /// A stop that no operator has cleared yet.
    pub fn new(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            is_settled: false,
        }
    }

    /// Rejects stores with a stop that no operator has [cleared](Self::settle).
    ///
    /// # Errors
    /// [`StoreError::Protected`] with the reason, or the error of reading the record.
    pub fn check(stable: &dyn StableStore) -> Result<(), StoreError> {
        match Self::load(stable)? {
            Some(Self {
                reason,
                is_settled: false,
            }) => Err(StoreError::Protected { reason }),
            Some(_) | None => Ok(()),
        }
    }

    /// Lets the node start on these stores again, durably. Returns the reason for the stop, or
    /// `None` if there was none.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    pub fn settle(stable: &mut dyn StableStore) -> Result<Option<String>, StoreError> {
        let Some(found) = Self::load(stable)?.filter(|found| !found.is_settled) else {
            return Ok(None);
        };
        let reason = found.reason.clone();
        Self {
            is_settled: true,
            ..found
        }
        .save(stable)?;
        Ok(Some(reason))
    }
}

impl StableRecord for ProtectiveStop {
    const KEY: StableKey = StableKey::ProtectiveStop;
    const VERSION: u8 = 1;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryStores;

    #[test]
    fn stores_are_rejected_until_somebody_has_decided() {
        let mut stable = MemoryStores::new().open().stable;
        ProtectiveStop::check(stable.as_ref()).unwrap();
        assert_eq!(ProtectiveStop::settle(stable.as_mut()).unwrap(), None);
        ProtectiveStop::new("entry 4 differs")
            .save(stable.as_mut())
            .unwrap();
        let refused = ProtectiveStop::check(stable.as_ref()).unwrap_err();
        assert!(refused.to_string().contains("entry 4 differs"), "{refused}");
        let settled = ProtectiveStop::settle(stable.as_mut()).unwrap();
        assert_eq!(settled.as_deref(), Some("entry 4 differs"));
        ProtectiveStop::check(stable.as_ref()).unwrap();
    }
}
