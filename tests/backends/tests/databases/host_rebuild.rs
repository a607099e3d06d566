//! The corrupt database of a host is replaced, and no group passes for a new one.

use std::fs;
use std::path::Path;

use raft_conformance::directory;
use raft_conformance::files::read_files;
use raft_core::FormerIncarnations;
use raft_core::id::GroupId;
use raft_core::store::{HostStore, StableKey, StableRecord, StoreError};

use super::adoption::{LONE, write_host, write_lone};
use super::host::{catalog, entries, stored};
use crate::shared::files::remove;
use crate::store::{MAIN, open_host, open_host_or_rebuild, remove_named_record};

/// Leaves the database readable.
fn write_corrupt_host(place: &Path) {
    write_host(place);
    fs::write(place.join("floor"), "my notes").expect("write");
}

fn former(host: &mut dyn HostStore, id: u64) -> Option<FormerIncarnations> {
    let stores = host.open(GroupId::new(id)).expect("open");
    assert_eq!(stores.stable.get(StableKey::HardState).expect("get"), None);
    FormerIncarnations::load(stores.stable.as_ref()).expect("load")
}

/// Rebuilds the store of [`write_corrupt_host`], or completes its rebuild.
fn assert_rebuilt(place: &Path) -> Result<(), StoreError> {
    let mut host = open_host_or_rebuild(place)?;
    let listed = catalog(host.as_ref());
    assert!(listed.len() == 4 && listed.contains(&(9, "tombstone".into())));
    for id in [0, 7, 300] {
        assert_eq!(stored(host.as_mut(), id), (Vec::new(), 0));
        let former = former(host.as_mut(), id).expect("the incarnation is over");
        assert!(former.is_rebuilding() && former.reason.contains("watermark"));
        let owner = former.identity.map(|it| it.group);
        assert_eq!(owner, (id == 7).then_some(LONE));
    }
    assert_eq!(former(host.as_mut(), 9), None);
    let kept = read_files(&place.join("damaged-1")).expect("the corrupt files");
    assert!(kept.keys().any(|name| name.starts_with(MAIN)));
    let snapshots = kept.keys().filter(|name| name.ends_with(".snap"));
    assert_eq!(snapshots.count(), 3);
    assert!(!place.join("damaged-2").exists() && !place.join("rebuilding").exists());
    Ok(())
}

#[test]
fn a_rebuild_keeps_the_catalog_and_the_corrupt_files_and_ends_every_incarnation() {
    let place = directory();
    write_corrupt_host(place.path());
    // The remains of an attempt that was interrupted before it was published.
    write_host(&place.path().join("rebuilding.tmp/new"));
    assert!(open_host(place.path()).is_err_and(|error| error.is_damage()));
    assert_rebuilt(place.path()).unwrap();
    assert_rebuilt(place.path()).unwrap();
}

/// Makes each state that a crash can leave by undoing the last moves of a complete rebuild.
#[test]
fn a_rebuild_that_is_interrupted_after_any_move_is_completed_by_the_next_opening() {
    let names = [MAIN, "snapshots", "floor"];
    let mut moves = Vec::from(names.map(|it| (it.to_owned(), format!("rebuilding/old/{it}"))));
    moves.push(("rebuilding/old".into(), "damaged-1".into()));
    moves.extend(names.map(|it| (format!("rebuilding/new/{it}"), it.to_owned())));
    let place = directory();
    write_corrupt_host(place.path());
    assert_rebuilt(place.path()).unwrap();
    for done in 0..=moves.len() {
        fs::create_dir_all(place.path().join("rebuilding/new")).unwrap();
        for (from, to) in moves[done..].iter().rev() {
            fs::rename(place.path().join(to), place.path().join(from)).unwrap();
        }
        drop(open_host(place.path()).unwrap());
        assert_rebuilt(place.path()).unwrap();
    }
}

#[test]
fn without_the_record_of_the_keys_no_identity_is_believed() {
    let place = directory();
    write_host(place.path());
    remove_named_record(place.path(), "host");
    let mut host = open_host_or_rebuild(place.path()).unwrap();
    for id in [0, 7] {
        let former = former(host.as_mut(), id).unwrap();
        assert!(former.unknown && former.identity.is_none());
    }
}

#[test]
fn a_lost_database_leaves_a_host_without_groups_at_most_three_times() {
    let place = directory();
    write_host(place.path());
    for _ in 0..3 {
        remove(&place.path().join(MAIN));
        let host = open_host_or_rebuild(place.path()).unwrap();
        assert_eq!(catalog(host.as_ref()), []);
        let snapshots = fs::read_dir(place.path().join("snapshots")).unwrap();
        assert!(snapshots.flatten().all(|it| it.file_name() == "lock"));
    }
    remove(&place.path().join(MAIN));
    let opened = open_host_or_rebuild(place.path()).map(drop);
    assert!(matches!(opened, Err(StoreError::KeepsFailing { .. })));
}

#[test]
fn neither_an_intact_host_nor_a_corrupt_lone_node_is_rebuilt() {
    let [intact, lone] = [directory(), directory()];
    write_host(intact.path());
    let mut host = open_host_or_rebuild(intact.path()).unwrap();
    assert_eq!(stored(host.as_mut(), 7), (entries(7), 1));
    write_lone(lone.path());
    remove(&lone.path().join("floor"));
    assert!(open_host_or_rebuild(lone.path()).is_err_and(|error| error.is_damage()));
    assert!(!lone.path().join("damaged-1").exists());
}
