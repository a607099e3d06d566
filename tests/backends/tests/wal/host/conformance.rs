//! The idle groups of a host lose nothing, whichever call fails.

#![cfg(target_os = "linux")]

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use raft_conformance::{directory, sized};
use raft_core::id::GroupId;
use raft_core::store::{HostStore, StoreError, Stores, create_directory, publish, sync_directory};
use raft_core::units::ByteSize;
use raft_store_wal::open_host;
use raft_test_support::sampled;

use super::model::{Contents, write_snapshot};
use super::shared_log::{BUSY, TRUNCATED, stored_files, stored_groups};
use crate::used::segments_of;

const TESTED: GroupId = GroupId::new(7);

/// Copies the stored shared log, durably. The log gets its name last, so an interrupted copy is
/// repeated.
///
/// The snapshot files are left out. The suite lets a crash leave a moved directory under both its
/// names, which a journaling file system does not, and the adoption then fails.
fn put_shared_log(directory: &Path) -> Result<(), StoreError> {
    let mut files = stored_files("shared");
    files.retain(|name, _| !name.ends_with(".snap"));

    for (name, bytes) in files {
        let path = directory.join(name.replace("raft.wal", "copied"));
        let folder = path.parent().expect("a folder");
        create_directory(folder)?;

        let written = File::create(&path).and_then(|mut file| {
            file.write_all(&bytes)?;
            file.sync_all()
        });
        written.map_err(StoreError::io(path.display().to_string(), "write"))?;
        sync_directory(folder)?;
    }
    publish(&directory.join("copied"), &directory.join("raft.wal"))
}

mod while_an_idle_group_is_adopted_and_copied {
    use super::*;

    /// Every opening adopts or verifies the idle groups, and then writes until they were copied and
    /// their segment released.
    fn beside_idle_group(directory: &Path) -> Result<Stores, StoreError> {
        let exists = |name| directory.join(name).exists();
        if !exists("raft-format-3") && !exists("raft.wal") {
            put_shared_log(directory)?;
        }
        let mut store = open_host(directory, &segments_of(ByteSize(16 << 10)))?;

        let mut idle = stored_groups();
        idle.remove(&BUSY);
        for (group, mut expected) in idle {
            let stores = store.open(GroupId::new(group))?;
            expected.snapshots.clear();

            if group == TRUNCATED {
                let second = expected.entries[1].link();
                if stores.snapshots.list()?.is_empty() {
                    write_snapshot(&stores, second, b"a record")?;
                }
                expected.snapshots.push((second.id, b"a record".into()));
            }
            assert_eq!(Contents::of(&stores)?, expected);
        }

        let mut busy = store.open(GroupId::new(BUSY))?.log;
        for _ in 0..8 {
            let last = busy.bounds()?.last;
            busy.purge_prefix(last)?;
            busy.append(&[sized(last, 1, 9 << 10)])?;
            busy.sync()?;
        }
        assert!(!exists("raft.wal/0000000000000001.segment"));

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
