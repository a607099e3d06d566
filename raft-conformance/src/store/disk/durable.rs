//! Checks that each call that promises durability provides it on its own: calls on logs, stable
//! records, snapshots and host stores. In a longer script, a later call's fsync could hide a
//! missing one.

use std::path::Path;

use bytes::Bytes;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{HostStore, SnapshotSink, StableKey, StoreError, Stores};

use super::Open;
use super::plan::{Plan, Step};
use crate::store::calls::{full_disk, link, reclaim_all};
use crate::store::command;
use crate::store::history::StoreContents;
use crate::store::snapshot::{announced, header, pattern};

/// Each kind of call is made alone, so that no fsync of a different call covers it. The power fails after each, and
/// system calls fail during them.
pub fn each_call_is_durable_by_itself<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    let steps: &[Step<Stores>] = &[
        ("the first append", append),
        ("the second append", append),
        ("the third append", append),
        ("set of the identity", |stores| {
            stores.stable.set(StableKey::Identity, b"node 1")
        }),
        ("set of the vote", |stores| {
            stores.stable.set(StableKey::HardState, b"term 1")
        }),
        ("set_with_log, and a sync without entries", |stores| {
            stores
                .stable
                .set_with_log(StableKey::HardState, b"term 2")?;
            stores.log.sync()
        }),
        (
            "set of the value that set_with_log has buffered",
            |stores| {
                stores
                    .stable
                    .set_with_log(StableKey::HardState, b"term 3")?;
                stores.stable.set(StableKey::HardState, b"term 3")
            },
        ),
        ("a truncation", |stores| {
            stores.log.truncate_suffix(LogIndex::new(3))?;
            stores.log.sync()
        }),
        ("a purge", |stores| {
            let first = command(stores.log.bounds()?.purged, 1);
            stores.log.purge_prefix(first.link())?;
            stores.log.sync()
        }),
        ("reclaim", |stores| stores.log.reclaim(full_disk())),
        ("a purge beyond the end", |stores| {
            stores.log.purge_prefix(link(1 << 32, 1))?;
            stores.log.sync()
        }),
        ("an append to the empty log", append),
    ];

    Plan {
        open,
        steps,
        describe,
    }
    .check(test, directory, runs);
}

/// Snapshots are written, received, replaced and removed. The power fails after each call, and system calls fail during
/// them.
pub fn a_finished_snapshot_is_durable<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_>,
    runs: usize,
) {
    let steps: &[Step<Stores>] = &[
        ("the first snapshot", |stores| snapshot(stores, 1, 10)),
        ("a large snapshot", |stores| snapshot(stores, 2, 300_000)),
        ("its replacement", |stores| snapshot(stores, 2, 70_000)),
        ("retain", |stores| {
            stores.snapshots.retain(1, LogIndex::new(2))
        }),
        ("a received snapshot", |stores| {
            let data = pattern(70_000);
            finish(stores.snapshots.receive(&announced(3, &data))?, &data)
        }),
        ("remove_snapshot", |stores| {
            match stores
                .snapshots
                .remove_snapshot(&announced(3, &pattern(70_000)))
            {
                // The method is optional.
                Err(StoreError::Misuse { .. }) => Ok(()),
                removed => removed,
            }
        }),
    ];

    Plan {
        open,
        steps,
        describe,
    }
    .check(test, directory, runs);
}

/// A group is created, written to and erased. The power fails after each call, and system calls fail during them.
pub fn each_call_of_a_host_is_durable_by_itself<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: Open<'_, Box<dyn HostStore>>,
    runs: usize,
) {
    let steps: &[Step<Host>] = &[
        ("the first put", |host| {
            host.store.put(GROUP, b"replica")?;
            host.store.commit()
        }),
        ("a group's own sync", |host| {
            append(&mut host.store.open(GROUP)?)
        }),
        ("a staged vote", |host| {
            let mut stores = host.store.open(GROUP)?;
            stores
                .stable
                .set_with_log(StableKey::HardState, b"term 1")?;
            stores.log.stage()?;
            host.store.commit()
        }),
        ("a snapshot", |host| {
            snapshot(&host.store.open(GROUP)?, 1, 70_000)
        }),
        ("reclaim", |host| reclaim_all(host.store.as_mut())),
        ("erase", |host| {
            host.store.put(GROUP, TOMBSTONE)?;
            host.store.erase(GROUP)?;
            host.store.commit()
        }),
        ("a put after the erasure", |host| {
            host.store.put(GROUP, b"a new replica")?;
            host.store.commit()
        }),
    ];

    let open = &|directory: &Path| {
        let store = open(directory)?;
        let catalog = store.catalog()?;
        Ok(Host { store, catalog })
    };
    Plan {
        open,
        steps,
        describe: describe_host,
    }
    .check(test, directory, runs);
}

/// An open host store, with the catalog that must be read before any other call.
struct Host {
    store: Box<dyn HostStore>,
    catalog: Vec<(GroupId, Bytes)>,
}

const GROUP: GroupId = GroupId::new(5);
const TOMBSTONE: &[u8] = b"tombstone";

fn append(stores: &mut Stores) -> Result<(), StoreError> {
    let entry = command(stores.log.bounds()?.last, 1);
    stores.log.append_shared(&[entry].into())?;
    stores.log.sync()
}

fn snapshot(stores: &Stores, index: u64, bytes: usize) -> Result<(), StoreError> {
    finish(stores.snapshots.create(&header(index))?, &pattern(bytes))
}

fn finish(mut sink: Box<dyn SnapshotSink>, data: &[u8]) -> Result<(), StoreError> {
    sink.write_all(data)
        .map_err(StoreError::io("the snapshot", "write"))?;
    sink.finish().map(drop)
}

/// Leaves out the older snapshots, because `retain` need not be durable.
fn describe(stores: &mut Stores) -> Result<String, StoreError> {
    let state = StoreContents::read(stores)?;
    if let Some(error) = stores.snapshots.damaged()?.pop() {
        return Err(error);
    }
    let Some(newest) = stores.snapshots.list()?.into_iter().next() else {
        return Ok(format!("{state:?} without a snapshot"));
    };

    let (_, mut reader) = stores.snapshots.open(newest.id())?;
    let mut data = Vec::new();
    reader
        .read_to_end(&mut data)
        .map_err(StoreError::reading(newest.to_string()))?;
    Ok(format!(
        "{state:?} with {newest}, CRC {:08x}",
        crc32c::crc32c(&data)
    ))
}

fn describe_host(host: &mut Host) -> Result<String, StoreError> {
    let mut groups = Vec::new();
    for (group, record) in host.catalog.clone() {
        groups.push(format!("group {group} has the record {record:?}"));
        // An interrupted erasure may leave any part of the data.
        if record != TOMBSTONE {
            groups.push(describe(&mut host.store.open(group)?)?);
        }
    }
    Ok(groups.join(", "))
}
