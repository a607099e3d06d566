//! Fuzzes the catalog. The input is the record of group 7 in a host's catalog, without its
//! checksum. The tools read it, and a host starts on it.

use std::time::Duration;

use raft_core::host::StoredGroup;
use raft_core::id::{GroupId, RecoveryEpoch};
use raft_core::memory::MemoryHostStores;
use raft_core::store::{HostStore, StoreError};

use super::host::{pass, start};

pub(crate) const GROUP: GroupId = GroupId::new(7);

/// Returns whether the host has started.
pub(crate) fn run(input: &[u8]) -> bool {
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&GROUP.get().to_le_bytes()), input);
    let record = [input, &checksum.to_le_bytes()].concat();
    let is_valid = decodes(&record);
    let stores = MemoryHostStores::new();
    let mut store = stores.open();
    store.put(GROUP, &record).unwrap();
    store.commit().unwrap();
    let Ok(mut host) = start(store) else {
        return false;
    };
    assert!(
        is_valid,
        "the tools cannot read a record that a host starts on"
    );
    pass(&mut host, Duration::from_secs(3));
    drop(host);
    start(stores.open()).expect("a host starts on what it has stored");
    true
}

fn decodes(record: &[u8]) -> bool {
    let found = match StoredGroup::decode(GROUP, record) {
        Ok(found) => found,
        Err(error) => {
            assert!(
                error.is_damage() || matches!(error, StoreError::Format { .. }),
                "{error}"
            );
            return false;
        }
    };
    let in_epoch =
        |record| StoredGroup::record_in_epoch(GROUP, record, RecoveryEpoch::new(9)).unwrap();
    let recovered = in_epoch(record);
    if let Some(recovered) = &recovered {
        assert_eq!(StoredGroup::decode(GROUP, recovered).unwrap(), found);
        assert_eq!(in_epoch(recovered), None);
    }
    true
}
