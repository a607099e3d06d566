//! A rebuild of a host's database keeps the groups that its corrupt pages do not concern.

use std::fs;
use std::path::Path;

use raft_conformance::{directory, entries_after, store_snapshot};
use raft_core::FormerIncarnations;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId};
use raft_core::internal::stores::{LOST_RECORD, unnamed_loss};
use raft_core::store::{StableKey, StableRecord};
use raft_store_redb::{RedbConfig, salvage_host};
use tempfile::TempDir;

use crate::store::{MAIN, open_host, open_host_or_rebuild};

/// Enough for branch pages in both tables.
const GROUPS: u64 = 150;

fn entries(id: u64) -> Vec<Entry> {
    entries_after(ChainLink::ORIGIN, id + 1, 4)
}

/// The directory of a host that was killed, with a flipped bit in every copy of `text`.
fn corrupt(text: &[u8]) -> TempDir {
    let place = directory();
    let mut host = open_host(place.path()).expect("open");
    for id in 0..GROUPS {
        host.put(GroupId::new(id), format!("<record {id}>").as_bytes())
            .expect("put");
        let mut stores = host.open(GroupId::new(id)).expect("open");
        let vote = format!("<vote {id}>");
        stores
            .stable
            .set_with_log(StableKey::HardState, vote.as_bytes())
            .expect("set");
        stores.log.append(&entries(id)).expect("append");
        stores
            .log
            .purge_prefix(entries(id)[0].link())
            .expect("purge");
        stores.log.stage().expect("stage");
        if id < 2 {
            store_snapshot(&stores, entries(id)[0].link());
        }
    }
    host.commit().expect("commit");

    let mut bytes = fs::read(place.path().join(MAIN)).expect("read");
    drop(host);
    while let Some(at) = bytes.windows(text.len()).position(|it| it == text) {
        bytes[at] ^= 1;
    }
    fs::write(place.path().join(MAIN), bytes).expect("write");
    place
}

/// Rebuilds the store, and returns the groups that have a new incarnation. All others must be
/// whole.
fn affected(place: &Path) -> Vec<u64> {
    let reader = salvage_host(place, &RedbConfig::default()).expect("open");
    assert!(reader.damage().is_some());
    let unreadable = (0..GROUPS).filter(|id| reader.open(GroupId::new(*id)).is_err());
    let unreadable: Vec<u64> = unreadable.collect();
    drop(reader);
    let mut host = open_host_or_rebuild(place).expect("rebuild");
    for id in 0..GROUPS {
        let stores = host.open(GroupId::new(id)).expect("it is in the catalog");
        let former = FormerIncarnations::load(stores.stable.as_ref()).expect("load");
        assert_eq!(former.is_some(), unreadable.contains(&id), "group {id}");
        if former.is_none() {
            let vote = stores.stable.get(StableKey::HardState).expect("get");
            assert_eq!(vote, Some(format!("<vote {id}>").into()));
            let range = stores.log.bounds().expect("bounds").range();
            let read = stores
                .log
                .reader()
                .expect("a reader")
                .read(range, usize::MAX);
            assert_eq!(read.expect("read"), entries(id)[1..]);
            assert_eq!(
                stores.snapshots.list().expect("list").len(),
                usize::from(id < 2)
            );
        }
    }
    unreadable
}

#[test]
fn a_corrupt_entry_costs_only_its_group() {
    let mut record = Vec::new();
    entries(70)[2].encode_into(&mut record);
    let place = corrupt(&record);
    assert_eq!(affected(place.path()), [70]);
    assert_eq!(unnamed_loss(place.path()), None);
}

/// The page may be an outdated one, whose other votes have valid checksums.
#[test]
fn a_corrupt_vote_costs_the_groups_in_its_page() {
    let affected = affected(corrupt(b"<vote 70>").path());
    assert!(
        affected.contains(&70) && (2..100).contains(&affected.len()),
        "{affected:?}"
    );
}

#[test]
fn a_group_whose_record_is_lost_stays_in_the_catalog() {
    let place = corrupt(b"<record 70>");
    assert!(affected(place.path()).contains(&70));
    let catalog = open_host(place.path()).unwrap().catalog().unwrap();
    assert_eq!(catalog[70].1, LOST_RECORD);
    assert_eq!(catalog[71].1, "<record 71>");
}

#[test]
fn a_database_without_a_readable_page_is_a_loss_that_names_no_group() {
    let place = corrupt(b"<vote 70>");
    fs::write(place.path().join(MAIN), [7; 9000]).unwrap();
    drop(open_host_or_rebuild(place.path()).unwrap());
    assert!(unnamed_loss(place.path()).is_some());
}
