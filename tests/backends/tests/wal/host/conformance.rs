//! The idle groups of a host lose nothing, whichever call fails.

#![cfg(target_os = "linux")]
#![expect(deprecated, reason = "`open_groups` must keep working")]

use std::path::Path;

use raft_conformance::{directory, entries_after, sized};
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{HostStore, StableKey, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_wal::{open_groups, open_host};
use raft_test_support::sampled;

use super::model::{Contents, write_snapshot};
use crate::used::{VOTE, segments_of};

const TESTED: GroupId = GroupId::new(7);

mod while_an_idle_group_is_adopted_and_copied {
    use super::*;

    /// Every opening adopts or verifies an idle group, and then writes until that group was copied and its segment released.
    fn beside_idle_group(directory: &Path) -> Result<Stores, StoreError> {
        let (config, idle) = (segments_of(ByteSize(16 << 10)), GroupId::new(3));
        let entries = entries_after(ChainLink::ORIGIN, 1, 5);
        let second = entries[1].link();
        if !directory.join("raft-format-3").exists() {
            let mut stores = open_groups(directory, &config)?.open(idle)?;
            if stores.log.bounds()?.is_empty() {
                stores.stable.set_with_log(StableKey::HardState, VOTE)?;
                stores.log.append(&entries)?;
                stores.log.sync()?;
            }
        }
        let mut store = open_host(directory, &config)?;
        let stores = store.open(idle)?;
        if stores.snapshots.list()?.is_empty() {
            write_snapshot(&stores, second, b"a record")?;
        }
        let expected = Contents {
            vote: Some(VOTE.into()),
            entries,
            snapshots: vec![(second.id, b"a record".into())],
            ..Contents::default()
        };
        assert_eq!(Contents::of(&stores)?, expected);
        let mut busy = store.open(GroupId::new(4))?.log;
        for _ in 0..8 {
            let last = busy.bounds()?.last;
            busy.purge_prefix(last)?;
            busy.append(&[sized(last, 1, 9 << 10)])?;
            busy.sync()?;
        }
        assert!(!directory.join("raft.wal/0000000000000001.segment").exists());
        store.put(TESTED, b"tested")?;
        store.commit()?;
        store.open(TESTED)
    }

    raft_conformance::disk_conformance!(
        directory(),
        beside_idle_group,
        sampled(16, raft_conformance::disk::EVERY_CALL),
        torn_sectors
    );
}
