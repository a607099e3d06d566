//! A host takes over the directory of a lone node.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use raft_conformance::files::read_files;
use raft_conformance::{directory, store_snapshot};
use raft_core::Identity;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::{Node, RoleName};
use raft_core::store::{MigrationMarker, StableRecord, StoreError};

use super::host::{catalog, create, entries, stored};
use crate::shared::rejoin::{Book, soon};
use crate::shared::used::{Filled, append, identity};
use crate::store::{open, open_host, open_or_rebuild, open_read_only, rebuild};

pub(super) const LONE: GroupId = GroupId::new(7);

/// Writes the stores of a lone node of group 7, with a snapshot.
pub(super) fn write_lone(place: &Path) {
    let mut stores = open(place).expect("open");
    let mut owner = identity();
    owner.group = LONE;
    owner.save(stores.stable.as_mut()).expect("save");
    append(&mut stores, &entries(7));
    store_snapshot(&stores, entries(7)[0].link());
}

/// Adopts the stores of [`write_lone`], and adds the groups 0 and 300, and the erased group 9.
pub(super) fn write_host(place: &Path) {
    write_lone(place);
    adopt(place);
}

fn adopt(place: &Path) {
    let mut host = open_host(place).expect("open");
    assert_eq!(catalog(host.as_ref()), [(7, "".into())]);
    host.put(LONE, b"adopted").expect("put");
    for id in [0, 9, 300] {
        store_snapshot(&create(host.as_mut(), id), entries(id)[0].link());
    }
    host.put(GroupId::new(9), b"tombstone").expect("put");
    host.erase(GroupId::new(9)).expect("erase");
    host.commit().expect("commit");
}

/// Checks the data of [`write_host`], and that erasing the adopted group leaves the others.
fn verify_host(place: &Path) {
    let mut host = open_host(place).expect("open");
    let records = [
        (0, "replica"),
        (7, "adopted"),
        (9, "tombstone"),
        (300, "replica"),
    ];
    assert_eq!(
        catalog(host.as_ref()),
        records.map(|(id, it)| (id, it.into()))
    );
    assert_eq!(stored(host.as_mut(), 7), (entries(7), 1));
    let owner = Identity::load(host.open(LONE).expect("open").stable.as_ref());
    assert_eq!(owner.expect("load").map(|it| it.group), Some(LONE));
    host.erase(LONE).expect("erase");
    host.commit().expect("commit");
    drop(host);
    let mut host = open_host(place).expect("open");
    for id in [0, 300] {
        assert_eq!(stored(host.as_mut(), id), (entries(id), 1));
    }
    for id in [7, 9] {
        assert_eq!(stored(host.as_mut(), id), (Vec::new(), 0));
    }
}

#[test]
fn the_data_of_a_lone_node_belong_to_the_group_in_its_identity() {
    let place = directory();
    write_host(place.path());
    verify_host(place.path());
}

#[test]
fn rebuilt_stores_belong_to_the_group_of_their_former_identity() {
    let place = directory();
    write_lone(place.path());
    drop(rebuild(place.path(), "a flipped bit").unwrap());
    let host = open_host(place.path()).unwrap();
    assert_eq!(catalog(host.as_ref()), [(7, "".into())]);
}

#[test]
fn stores_without_data_are_no_group() {
    let place = directory();
    drop(open(place.path()).unwrap());
    assert_eq!(catalog(open_host(place.path()).unwrap().as_ref()), []);
}

#[test]
fn stores_that_were_moved_away_are_not_adopted() {
    let filled = Filled::new(2);
    let to = "the new disk".to_owned();
    let marker = MigrationMarker::Departed { ticket: 1, to };
    marker.save(filled.open().stable.as_mut()).unwrap();
    let opened = open_host(filled.path()).map(drop);
    assert!(matches!(opened, Err(StoreError::Moved { .. })));
}

#[test]
fn the_lone_node_keeps_its_directory_until_the_first_commit() {
    let filled = Filled::new(3);
    let mut host = open_host(filled.path()).unwrap();
    let group = host.open(GroupId::default()).unwrap();
    filled.verify_open(&group).unwrap();
    drop((group, host));
    filled.verify().unwrap();
}

#[test]
fn a_lone_node_rejects_the_directory_of_a_host_and_leaves_it_unchanged() {
    let place = directory();
    write_host(place.path());
    let before = read_files(place.path()).unwrap();
    for opened in [
        open(place.path()).map(drop),
        open_or_rebuild(place.path()).map(drop),
        rebuild(place.path(), "a mistake").map(drop),
        open_read_only(place.path()).map(drop),
    ] {
        let error = opened.unwrap_err();
        assert!(matches!(error, StoreError::Format { .. }), "{error}");
        assert!(error.to_string().contains("open_host"), "{error}");
    }
    assert!(read_files(place.path()).unwrap() == before);
}

/// Releases up to `ffeac9a` do not look at the format file.
#[test]
fn the_version_in_the_database_keeps_out_a_lone_node_too() {
    let place = directory();
    write_host(place.path());
    fs::remove_file(place.path().join("raft-format-3")).unwrap();
    let error = open_or_rebuild(place.path()).unwrap_err().to_string();
    assert!(
        error.contains("has format 2, this build reads 1"),
        "{error}"
    );
    verify_host(place.path());
}

#[cfg(target_os = "linux")]
#[test]
fn a_loss_of_power_during_the_adoption_keeps_the_group() {
    let test = concat!(
        module_path!(),
        "::a_loss_of_power_during_the_adoption_keeps_the_group"
    );
    let judge = |(): &(), place: &Path| {
        assert_eq!(stored(open_host(place)?.as_mut(), 7), (entries(7), 1));
        Ok(())
    };
    let (prepare, runs) = (
        |(): &(), place: &Path| write_lone(place),
        raft_test_support::sampled(6, 400),
    );
    raft_conformance::disk::lose_power_during(test, &[()], prepare, adopt, judge, runs);
}

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(concat!(
        "tests/fixtures/",
        env!("CARGO_CRATE_NAME"),
        "/host-2.tar.gz"
    ))
}

fn tar(place: &Path, action: &str, rest: &[&str]) {
    let mut tar = Command::new("tar");
    tar.arg(action).arg(fixture()).args(rest).current_dir(place);
    assert!(tar.status().expect("the test needs tar").success());
}

#[test]
fn version_2_of_the_database_keeps_opening() {
    let place = directory();
    tar(place.path(), "-xzf", &[]);
    verify_host(place.path());
}

#[test]
#[ignore = "writes the fixture of a new version, and never replaces one"]
fn the_fixture_is_written() {
    if !fixture().exists() {
        let place = directory();
        write_host(place.path());
        tar(place.path(), "-czf", &["--exclude", "LOG*", "."]);
    }
}

/// Proposes a line to a group with one voter, and returns all its lines.
async fn write(node: &Node, line: &'static str) -> bytes::Bytes {
    let mut leadership = node.watch();
    let leads = leadership.wait_for(|now| now.role == RoleName::Leader);
    soon(leads).await.expect("it runs");
    soon(node.propose(line))
        .await
        .expect("it is applied")
        .response
}

#[tokio::test]
async fn a_host_continues_the_group_of_a_lone_node_beside_new_ones() {
    let (place, network) = (directory(), Network::new());
    let members = || Membership::of_voters([(1, "memory:1")]).unwrap();
    let stores = open(place.path()).unwrap();
    let node = Node::builder(1, stores, network.transport(1), Book::default());
    let node = node.group(LONE).initial_membership(members());
    let node = node.start().await.unwrap();
    soon(node.found()).await.unwrap();
    write(&node, "a").await;
    node.snapshot().await.unwrap();
    write(&node, "b").await;
    node.shutdown().await.unwrap();
    drop(node);
    for (adopted, new) in [("abc", "c"), ("abcc", "cc")] {
        let machines = Box::new(|_: &GroupInfo| Ok(Book::default()));
        let (store, transport) = (open_host(place.path()).unwrap(), network.transport(1));
        let host = Host::builder_boxed(1, store, Box::new(transport), machines);
        let host = soon(host.start()).await.unwrap();
        let other = match host.node(GroupId::default()) {
            Some(node) => node,
            None => host.create(GroupId::default(), members()).await.unwrap(),
        };
        assert_eq!(write(&host.node(LONE).unwrap(), "c").await, adopted);
        assert_eq!(write(&other, "c").await, new);
        soon(other.snapshot()).await.unwrap();
        soon(host.shutdown()).await.unwrap();
    }
}
