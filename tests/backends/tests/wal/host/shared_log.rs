//! Logs that several lone nodes have shared. `tests/fixtures/README.md` of the workspace describes
//! the stored ones.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use raft_conformance::files::{read_files, write_files};
use raft_conformance::medium::Files;
use raft_conformance::{directory, entries_after};
use raft_core::Identity;
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{HostStore as _, StableRecord as _, StoreError};
use raft_store_wal::{open_group_read_only, open_host, open_or_rebuild, separate};
use tempfile::TempDir;

use super::adoption::identity;
use super::model::{Contents, contents};
use crate::used::{VOTE, open_small, segments, small};

/// The group that has written while group 1 was idle.
pub(super) const BUSY: u64 = 4;
/// The group without a snapshot.
pub(super) const TRUNCATED: u64 = 257;

pub(super) fn stored_files(name: &str) -> Files {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/wal");
    read_files(&fixtures.join(name)).expect("the fixture")
}

pub(super) fn copy_of(name: &str) -> TempDir {
    let copy = directory();
    write_files(copy.path(), &stored_files(name)).expect("a copy");
    copy
}

/// The groups with data in the fixture `shared`.
pub(super) fn stored_groups() -> BTreeMap<u64, Contents> {
    let churned = entries_after(ChainLink::ORIGIN, 1, 40);
    let busy = Contents {
        purged: churned[38].link(),
        entries: churned[39..].to_vec(),
        ..Contents::default()
    };

    let mut entries = entries_after(ChainLink::ORIGIN, 1, 6);
    entries.extend(entries_after(entries[5].link(), 2, 3));
    let truncated = Contents {
        vote: Some(VOTE.into()),
        entries,
        ..Contents::default()
    };

    BTreeMap::from([
        (0, with_snapshot(0)),
        (1, with_snapshot(1)),
        (BUSY, busy),
        (TRUNCATED, truncated),
    ])
}

fn with_snapshot(group: u64) -> Contents {
    let entries = entries_after(ChainLink::ORIGIN, group + 1, 9);
    Contents {
        vote: Some(VOTE.into()),
        purged: entries[2].link(),
        entries: entries[3..].to_vec(),
        snapshots: vec![(entries[3].link().id, group.to_le_bytes().into())],
        ..Contents::default()
    }
}

#[test]
fn all_groups_of_a_shared_log_are_adopted_except_empty_and_removed_ones() {
    let copy = copy_of("shared");

    for _ in 0..2 {
        let mut host = open_host(copy.path(), &small()).expect("open");
        assert_eq!(contents(&mut host), stored_groups());

        for group in [0, 1, TRUNCATED] {
            let stores = host.open(GroupId::new(group)).expect("open the group");
            let found = Identity::load(stores.stable.as_ref()).expect("load");
            assert_eq!(found, Some(identity(group)));
        }
    }
}

#[test]
fn each_group_of_a_shared_log_can_be_read() {
    let copy = copy_of("shared");
    let open = |group| open_group_read_only(copy.path(), GroupId::new(group));

    for (group, expected) in stored_groups() {
        let mut stores = open(group).expect("open");
        assert_eq!(stores.bounds().purged, expected.purged);
        let entries = stores.read(stores.bounds().range(), usize::MAX);
        assert_eq!(entries.expect("read"), expected.entries);

        let found = stores.record::<Identity>().expect("load");
        assert_eq!(found, (group != BUSY).then(|| identity(group)));

        let mut snapshots = Vec::new();
        for meta in stores.snapshots().expect("a list") {
            let (_, mut reader) = stores.open_snapshot(meta.id()).expect("a snapshot");
            let mut data = Vec::new();
            reader.read_to_end(&mut data).expect("read");
            snapshots.push((meta.id(), data));
        }
        assert_eq!(snapshots, expected.snapshots);
    }

    assert!(open(5).expect("open").bounds().is_empty());
    let error = open(6).expect_err("it was removed").to_string();
    assert!(error.contains("the groups 0, 1, 4, 5, 257"), "{error}");
    assert!(read_files(copy.path()).expect("the files") == stored_files("shared"));
}

#[test]
fn two_stores_of_one_group_are_separated_into_those_of_lone_nodes() {
    let copy = copy_of("shared-twice");

    for key in [0, 7] {
        let to = directory();
        separate(copy.path(), GroupId::new(key), to.path()).expect("separate");

        let stores = open_small(to.path()).expect("open");
        assert_eq!(Contents::of(&stores).expect("read"), with_snapshot(7));
        let found = Identity::load(stores.stable.as_ref()).expect("load");
        assert_eq!(found, Some(identity(7)));
    }
    assert!(read_files(copy.path()).expect("the files") == stored_files("shared-twice"));
}

#[test]
fn stores_of_different_nodes_are_separated_and_not_adopted() {
    for name in ["shared-by-nodes", "shared-by-clusters"] {
        let copy = copy_of(name);
        let error = open_host(copy.path(), &small()).expect_err("rejected");
        assert!(error.to_string().contains("separate"), "{error}");

        for key in [1, 2] {
            let to = directory();
            separate(copy.path(), GroupId::new(key), to.path()).expect("separate");

            let found = Contents::of(&open_small(to.path()).expect("open")).expect("read");
            assert_eq!(found.entries, entries_after(ChainLink::ORIGIN, key, 3));
        }
        assert!(read_files(copy.path()).expect("the files") == stored_files(name));
    }
}

#[test]
fn a_log_that_can_be_adopted_is_not_separated() {
    let (copy, to) = (copy_of("shared"), directory());

    let error = separate(copy.path(), GroupId::new(1), to.path()).expect_err("rejected");

    assert!(error.to_string().contains("open_host"), "{error}");
    assert!(read_files(to.path()).expect("the files").is_empty());
}

#[test]
fn a_lone_node_rejects_a_shared_log_and_leaves_it_unchanged() {
    for name in ["shared", "shared-twice"] {
        let copy = copy_of(name);

        for opened in [
            open_small(copy.path()),
            open_or_rebuild(copy.path(), &small()),
        ] {
            let error = opened.expect_err("rejected");
            assert!(matches!(error, StoreError::Misuse { .. }), "{error}");
            assert!(error.to_string().contains("open_host"), "{error}");
        }
        assert!(read_files(copy.path()).expect("the files") == stored_files(name));
    }
}

#[test]
fn a_lone_node_continues_a_log_whose_further_groups_were_removed() {
    let copy = copy_of("shared-removed");
    let mut expected = with_snapshot(7);

    for _ in 0..3 {
        let mut stores = open_small(copy.path()).expect("open");
        assert_eq!(Contents::of(&stores).expect("read"), expected);

        let new = entries_after(expected.last(), 9, 2);
        crate::used::append(&mut stores, &new);
        expected.entries.extend(new);
    }

    let found = contents(&mut open_host(copy.path(), &small()).expect("open"));
    assert_eq!(found, BTreeMap::from([(7, expected)]));
}

#[test]
fn a_corrupt_shared_log_is_not_rebuilt_as_that_of_one_group() {
    let copy = copy_of("shared");
    let newest = segments(copy.path()).pop().expect("a segment");
    std::fs::write(newest, "").expect("write");

    let error = open_or_rebuild(copy.path(), &small()).expect_err("rejected");
    assert!(error.to_string().contains("other groups"), "{error}");
    assert!(!copy.path().join("damaged-1").exists());
}
