//! Files that redb cannot open, or that are deleted while it runs.

use std::fs;

use raft_core::store::StableKey;

use crate::shared::used::{Filled, assert_corrupt};

#[test]
fn a_database_that_is_cut_short_is_corruption() {
    let filled = Filled::new(12);
    let whole = fs::read(filled.main()).expect("read");
    for length in [0, 1, 100, 512, 4096, 9000, whole.len() / 2, whole.len() - 1] {
        fs::write(filled.main(), &whole[..length]).expect("write");
        assert_corrupt(filled.path(), "raft.redb: ");
    }
    fs::write(filled.main(), &whole).expect("write");
    filled.verify().expect("it is intact");
}

#[test]
fn a_file_that_is_no_database_is_corruption() {
    let filled = Filled::new(12);
    fs::write(filled.main(), "my notes\n".repeat(2000)).expect("write");
    assert_corrupt(filled.path(), "raft.redb: ");
}

#[test]
fn a_folder_in_the_place_of_the_database_is_rejected() {
    let directory = raft_conformance::directory();
    fs::create_dir(directory.path().join("raft.redb")).expect("create");

    let error = raft_store_redb::open(directory.path()).expect_err("rejected");

    assert!(error.to_string().contains("its log in a file"), "{error}");
}

/// The store writes to an open file, which would succeed.
#[cfg(unix)]
#[test]
fn nothing_is_acknowledged_once_the_database_is_deleted() {
    let directory = raft_conformance::directory();
    let mut stores = raft_store_redb::open(directory.path()).expect("open");
    fs::remove_file(directory.path().join("raft.redb")).expect("delete");
    let vote = stores.stable.set(StableKey::HardState, b"vote");
    assert!(vote.expect_err("it would be lost").is_damage());
}
