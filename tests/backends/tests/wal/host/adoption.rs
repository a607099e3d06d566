//! A host adopts the directory of lone nodes, and they no longer open it.

use std::collections::BTreeMap;
use std::fs;

use raft_conformance::files::{read_files, write_files};
use raft_conformance::{directory, entries_after};
use raft_core::Identity;
use raft_core::id::{ChainLink, GroupId, Incarnation, NodeId};
use raft_core::store::{DirectoryPerGroup, StableKey, StableRecord, StoreError, Stores};
use raft_store_wal::{open_host, open_or_rebuild, open_read_only, rebuild};

use super::model::{Contents, Model, contents, write_snapshot};
use super::shared_log::copy_of;
use crate::used::{SMALL, Used, VOTE, append, change, open_small, segments, small};

pub(super) fn identity(group: u64) -> Identity {
    Identity {
        cluster: raft_core::id::ClusterId::new(1),
        group: GroupId::new(group),
        node: NodeId::new(1),
        incarnation: Incarnation::new(5),
        epoch: Default::default(),
    }
}

fn fill(mut stores: Stores, group: u64) -> Contents {
    identity(group).save(stores.stable.as_mut()).expect("save");
    stores.stable.set(StableKey::HardState, VOTE).expect("set");
    let entries = entries_after(ChainLink::ORIGIN, group + 1, 9);
    append(&mut stores, &entries);
    write_snapshot(&stores, entries[3].link(), &group.to_le_bytes()).expect("a snapshot");
    stores.log.purge_prefix(entries[2].link()).expect("purge");
    stores.log.sync().expect("sync");
    Contents::of(&stores).expect("read")
}

#[test]
fn the_stores_of_a_lone_node_belong_to_the_group_in_their_identity() {
    for group in [0, 7] {
        let directory = directory();
        let filled = fill(open_small(directory.path()).expect("open"), group);
        for _ in 0..2 {
            let found = contents(&mut open_host(directory.path(), &small()).expect("open"));
            assert_eq!(found, BTreeMap::from([(group, filled.clone())]));
        }
    }
}

#[test]
fn an_adoption_that_has_moved_the_snapshots_is_repeated() {
    let directory = directory();
    let filled = fill(open_small(directory.path()).expect("open"), 7);
    let mut before = read_files(directory.path()).expect("the files");
    before.retain(|name, _| !name.starts_with("snapshots"));
    drop(open_host(directory.path(), &small()).expect("open"));
    let log = directory.path().join("raft.wal");
    fs::rename(&log, log.with_extension("wal.new")).expect("rename");
    write_files(directory.path(), &before).expect("write");
    let found = contents(&mut open_host(directory.path(), &small()).expect("open"));
    assert_eq!(found, BTreeMap::from([(7, filled)]));
}

#[test]
fn the_directory_of_a_running_lone_node_is_not_adopted() {
    let used = Used::new(3);
    let _stores = used.open();
    let in_use = open_host(used.path(), &small());
    assert!(matches!(in_use, Err(StoreError::InUse { .. })));
}

#[test]
fn a_directory_that_cannot_be_adopted_is_unchanged() {
    let twice = copy_of("shared-twice");
    let per_group = directory();
    drop(DirectoryPerGroup::new(per_group.path(), open_small).expect("open"));
    let corrupt = Used::new(3);
    change(&corrupt.newest(), |bytes| bytes[4096 + 50] ^= 1);
    let held = Used::new(3);
    let _snapshots = held.open().snapshots;
    let cases = [
        (held.path(), "snapshots"),
        (twice.path(), "both belong to group 7"),
        (twice.path(), "raft_store_wal::separate"),
        (per_group.path(), "DirectoryPerGroup"),
        (corrupt.path(), "corrupt"),
    ];
    for (path, text) in cases {
        let before = read_files(path).expect("the files");
        let error = raft_store_wal::open_host_or_rebuild(path, &small()).expect_err("rejected");
        assert!(error.to_string().contains(text), "{error}");
        assert!(read_files(path).expect("the files") == before);
    }
}

#[test]
fn stores_that_were_migrated_away_are_not_adopted() {
    use raft_core::migrate::{MigrationPaths, migrate};
    let (old, new) = (directory(), directory());
    let filled = fill(open_small(old.path()).expect("open"), 7);
    let [mut from, mut to] = [&old, &new].map(|it| open_small(it.path()).expect("open"));
    let places = MigrationPaths {
        from: "old",
        to: "new",
    };
    migrate(&mut from, &mut to, places, &mut |_| {}).expect("migrate");
    drop((from, to));
    let before = read_files(old.path()).expect("the files");
    let opened = open_host(old.path(), &small());
    assert!(
        matches!(opened, Err(StoreError::Moved { .. })),
        "{opened:?}"
    );
    assert!(read_files(old.path()).expect("the files") == before);
    let found = contents(&mut open_host(new.path(), &small()).expect("open"));
    assert_eq!(found, BTreeMap::from([(7, filled)]));
}

#[cfg(unix)]
#[test]
fn a_lone_node_is_adopted_into_a_folder_that_is_prepared_for_the_snapshots_of_a_host() {
    let directory = directory();
    let filled = fill(open_small(directory.path()).expect("open"), 7);
    let disk = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("create");
    std::os::unix::fs::symlink(disk.path(), directory.path().join("host-snapshots")).expect("link");

    let found = contents(&mut open_host(directory.path(), &small()).expect("open"));

    assert_eq!(found, BTreeMap::from([(7, filled)]));
    assert!(disk.path().join("7/7").is_dir() && !directory.path().join("snapshots").exists());
}

#[test]
fn a_host_restores_its_missing_format_file() {
    let mut model = Model::new(SMALL);
    model.append(1, 1, 1, 10);
    model.verify();
    model.close();
    fs::remove_file(model.path().join("raft-format-3")).expect("remove");
    model.verify();
    let exists = |name| model.path().join(name).exists();
    assert!(exists("raft-format-3") && !exists("raft-format-2"));
}

#[test]
fn lone_nodes_reject_the_directory_of_a_host_and_leave_it_alone() {
    let mut model = Model::new(SMALL);
    model.append(0, 1, 3, 10);
    model.verify();
    let (path, config) = (model.path().to_path_buf(), small());
    assert!(matches!(
        open_host(&path, &config),
        Err(StoreError::InUse { .. })
    ));
    model.close();
    let before = read_files(&path).expect("the files");
    for result in [
        open_small(&path).map(drop),
        open_or_rebuild(&path, &config).map(drop),
        open_read_only(&path).map(drop),
        rebuild(&path, &config, "a test").map(drop),
    ] {
        let error = result.expect_err("rejected");
        assert!(
            matches!(error, StoreError::Format { .. }) && error.to_string().contains("open_host"),
            "{error}"
        );
    }
    assert!(read_files(&path).expect("the files") == before);
    // The segments show the format too.
    fs::remove_file(path.join("raft-format-3")).expect("remove");
    assert!(matches!(
        open_or_rebuild(&path, &config),
        Err(StoreError::Format { .. })
    ));
}

#[test]
fn a_later_format_is_not_rebuilt() {
    let mut model = Model::new(SMALL);
    model.close();
    fs::write(
        &segments(model.path())[0],
        [&b"raftwal5"[..], &[7; 100]].concat(),
    )
    .expect("write");
    let open = || raft_store_wal::open_host_or_rebuild(model.path(), &small());
    assert!(matches!(open(), Err(StoreError::Format { found, .. }) if found == "5"));
    fs::write(model.path().join("raft-format-4"), "").expect("write");
    assert!(matches!(open(), Err(StoreError::Format { found, .. }) if found == "4"));
}

/// `tests/fixtures/wal/version-4` was written by these calls, and has every kind of record. Never
/// change it.
#[test]
fn a_stored_log_of_version_4_opens_whole() {
    let mut model = Model::new(16 << 10);
    model.append(2, 1, 2, 10);
    model.vote(1, "a vote");
    model.append(1, 1, 3, 10);
    model.churn(4);
    for _ in 0..3 {
        model.append(1, 2, 1, 10);
        model.snapshot(1, 20);
    }
    model.erase(2);
    model.purge(1, 2);
    model.commit();
    model.close();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/wal/version-4");
    let copy = directory();
    write_files(
        copy.path(),
        &read_files(fixture.as_ref()).expect("the fixture"),
    )
    .expect("a copy");
    assert_eq!(
        contents(&mut open_host(copy.path(), &small()).expect("open")),
        model.groups
    );
}
