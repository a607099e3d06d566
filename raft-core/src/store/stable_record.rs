//! The encoding of the records in a stable store. It adds a version and a checksum, so that the
//! node detects corruption whatever the store does.
//!
//! ```text
//!  0         1        2        4           4+n       8+n
//!  | version | record | zero   | value (n) | crc32c  |
//! ```
//!
//! `record` is the number of the record's key, so that two swapped records are noticed. The
//! checksum is little-endian and covers everything before it. The value is encoded by
//! [`crate::codec`].

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{StableKey, StableStore, StoreError};
use crate::codec;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};

/// A value that a node keeps under a [`StableKey`], verified on every read.
pub trait StableRecord: Serialize + DeserializeOwned {
    /// The key that it is kept under.
    const KEY: StableKey;
    /// The version of the value's format.
    const VERSION: u8;

    /// Reads the record from `stable`; `None` if it was never stored.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] for any bytes that are not an intact record; a corrupt record is
    /// never reported as missing. [`StoreError::Format`] for an intact record of a different
    /// version.
    fn load(stable: &dyn StableStore) -> Result<Option<Self>, StoreError> {
        let stored = stable.get(Self::KEY)?;
        stored.map(|bytes| Self::from_record(&bytes)).transpose()
    }

    /// Stores the record in `stable`; durable on return.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn save(&self, stable: &mut dyn StableStore) -> Result<(), StoreError> {
        stable.set(Self::KEY, &self.to_record()?)
    }

    /// Stores the record in `stable`. It is durable after the next sync of the log store.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn save_with_log(&self, stable: &mut dyn StableStore) -> Result<(), StoreError> {
        stable.set_with_log(Self::KEY, &self.to_record()?)
    }

    /// The encoded record, as it is stored.
    ///
    /// # Errors
    /// [`StoreError::Misuse`] if the value cannot be encoded.
    fn to_record(&self) -> Result<Vec<u8>, StoreError> {
        let value = codec::encode(Self::KEY.name(), self);
        let value = value.map_err(|error| StoreError::misuse(PLACE, &error))?;
        let mut record = vec![Self::VERSION, tag(Self::KEY), 0, 0];
        record.extend_from_slice(&value);
        record.extend_from_slice(&crc32c::crc32c(&record).to_le_bytes());
        Ok(record)
    }

    /// Decodes the result of [`StableRecord::to_record`].
    ///
    /// # Errors
    /// As [`StableRecord::load`].
    fn from_record(record: &[u8]) -> Result<Self, StoreError> {
        let name = Self::KEY.name();
        let corrupt = |detail: &dyn ToString| StoreError::damaged(PLACE, name, &detail.to_string());

        let Some((checked, expected)) = record.split_last_chunk() else {
            return Err(corrupt(&"the record is truncated"));
        };
        let (found, expected) = (crc32c::crc32c(checked), u32::from_le_bytes(*expected));
        if found != expected {
            let detail = format!("checksum {found:08x}, expected {expected:08x}");
            return Err(corrupt(&detail));
        }

        let Some(([version, kind, zero @ ..], value)) = checked.split_first_chunk::<PREFIX_BYTES>()
        else {
            return Err(corrupt(&"the record is truncated"));
        };
        if *kind != tag(Self::KEY) {
            return Err(corrupt(&format!(
                "a different record, {kind}, is stored here"
            )));
        }

        if (Self::KEY, *version, *zero) == (StableKey::FormerIncarnations, 1, [0; 2]) {
            let stores_were_empty = &[0];
            let grown = [value, stores_were_empty].concat();
            return codec::decode(name, &grown).map_err(|error| corrupt(&error));
        }
        if *version != Self::VERSION || *zero != [0; 2] {
            return Err(StoreError::Format {
                place: format!("{PLACE}, {name}"),
                found: version.to_string(),
                known: Self::VERSION.to_string(),
            });
        }
        codec::decode(name, value).map_err(|error| corrupt(&error))
    }
}

impl StableRecord for HardState {
    const KEY: StableKey = StableKey::HardState;
    const VERSION: u8 = 1;
}

impl StableRecord for Identity {
    const KEY: StableKey = StableKey::Identity;
    /// Version 1 had no recovery epoch.
    const VERSION: u8 = 2;
}

impl StableRecord for FormerIncarnations {
    const KEY: StableKey = StableKey::FormerIncarnations;
    /// Version 1 lacks the last field, and is read too.
    const VERSION: u8 = 2;
}

/// The `place` in errors. It is a fixed text, because a stable store need not have a file.
const PLACE: &str = "stable store";
const PREFIX_BYTES: usize = 4;

fn tag(key: StableKey) -> u8 {
    match key {
        StableKey::HardState => 1,
        StableKey::Identity => 2,
        StableKey::FormerIncarnations => 3,
        StableKey::MigrationMarker => 4,
        StableKey::ProtectiveStop => 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
    use crate::memory::MemoryStores;
    use crate::store::{MigrationMarker, ProtectiveStop};

    fn hard_state() -> HardState {
        HardState {
            term: Term::new(7),
            vote: Some(NodeId::new(3)),
        }
    }

    fn identity() -> Identity {
        Identity {
            cluster: ClusterId::new(5),
            group: GroupId::new(1),
            node: NodeId::new(2),
            incarnation: Incarnation::new(3),
            epoch: RecoveryEpoch::new(4),
        }
    }

    /// The parts, followed by their checksum.
    fn sealed(parts: &[&[u8]]) -> Vec<u8> {
        let bytes = parts.concat();
        [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat()
    }

    fn numbers(numbers: &[u64]) -> Vec<u8> {
        numbers
            .iter()
            .flat_map(|number| number.to_le_bytes())
            .collect()
    }

    #[test]
    fn a_record_is_read_back_as_it_was_saved() {
        let mut stores = MemoryStores::new().open();
        assert_eq!(HardState::load(&*stores.stable).unwrap(), None);
        hard_state().save(&mut *stores.stable).unwrap();
        assert_eq!(
            HardState::load(&*stores.stable).unwrap(),
            Some(hard_state())
        );
        let identity = identity();
        identity.save(&mut *stores.stable).unwrap();
        assert_eq!(Identity::load(&*stores.stable).unwrap(), Some(identity));
    }

    #[test]
    fn the_format_is_pinned() {
        let mut expected = vec![1, 1, 0, 0];
        expected.extend_from_slice(&7_u64.to_le_bytes());
        expected.push(1);
        expected.extend_from_slice(&3_u64.to_le_bytes());
        expected.extend_from_slice(&0x413b_d88c_u32.to_le_bytes());
        assert_eq!(hard_state().to_record().unwrap(), expected);
        let owner = [&5_u128.to_le_bytes()[..], &numbers(&[1, 2, 3, 4])].concat();
        let expected = sealed(&[&[2, 2, 0, 0], &owner]);
        assert_eq!(identity().to_record().unwrap(), expected);
        let departed = MigrationMarker::Departed {
            ticket: 9,
            to: "b".into(),
        };
        let expected = sealed(&[&[1, 4, 0, 0, 1, 0, 0, 0], &numbers(&[9, 1]), b"b"]);
        assert_eq!(departed.to_record().unwrap(), expected);
        let mut former = FormerIncarnations::new(Some(identity()), None, "rot");
        former.earlier.push(Incarnation::new(6));
        let (earlier, reason) = (numbers(&[1, 6]), [&numbers(&[3])[..], b"rot"].concat());
        let expected = sealed(&[&[2, 3, 0, 0, 1], &owner, &earlier, &[0], &reason, &[0, 0]]);
        assert_eq!(former.to_record().unwrap(), expected);
        let expected = sealed(&[&[1, 5, 0, 0], &numbers(&[3]), b"why\0"]);
        assert_eq!(ProtectiveStop::new("why").to_record().unwrap(), expected);
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_corruption() {
        let intact = hard_state().to_record().unwrap();
        for bit in 0..intact.len() * 8 {
            let mut record = intact.clone();
            record[bit / 8] ^= 1 << (bit % 8);
            assert!(HardState::from_record(&record).unwrap_err().is_damage());
        }
        for length in 0..intact.len() {
            let cut = HardState::from_record(&intact[..length]);
            assert!(cut.unwrap_err().is_damage());
        }
    }

    #[test]
    fn corruption_is_told_from_absence() {
        let mut stores = MemoryStores::new().open();
        stores.stable.set(StableKey::HardState, &[]).unwrap();
        let loaded = HardState::load(&*stores.stable);
        assert!(loaded.unwrap_err().is_damage());
    }

    #[test]
    fn a_record_under_another_key_is_corruption() {
        let record = hard_state().to_record().unwrap();
        assert!(Identity::from_record(&record).unwrap_err().is_damage());
    }

    #[test]
    fn former_incarnations_of_version_1_are_read() {
        let former = FormerIncarnations::new(None, None, "rot");
        let record = former.to_record().unwrap();
        let record = sealed(&[&[1], &record[1..record.len() - 5]]);
        assert_eq!(FormerIncarnations::from_record(&record).unwrap(), former);
    }

    #[test]
    fn a_newer_version_is_not_corruption() {
        let record = hard_state().to_record().unwrap();
        let record = sealed(&[&[2], &record[1..record.len() - 4]]);
        let loaded = HardState::from_record(&record);
        assert!(matches!(loaded, Err(StoreError::Format { .. })));
    }
}
