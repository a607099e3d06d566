//! Directories that do not open, and the files that an unfinished creation leaves.

use std::fs;

use raft_conformance::files::write_files;
use raft_conformance::{directory, entries_after, store_snapshot};
use raft_core::store::StoreError;

use super::files::{change, contents, flip, remove, restore};
use super::used::{Filled, append, assert_corrupt, assert_in_use, assert_names};
use crate::store::{MAIN, open};

#[test]
fn a_second_opening_is_rejected_until_the_first_is_closed() {
    let filled = Filled::new(12);
    let stores = filled.open();
    let range = stores.log.bounds().expect("the bounds").range();
    let mut reader = stores.log.reader().expect("a reader");
    assert_in_use(open(filled.path()));
    drop(stores);
    let reopened = filled.open();
    filled.verify_open(&reopened).expect("it is intact");
    // An old reader does not keep the store open, and reports that the store is closed.
    let left = reader.read(range, 1);
    assert!(matches!(left, Err(StoreError::Misuse { .. })), "{left:?}");
}

#[test]
fn a_missing_log_beside_a_watermark_is_corruption() {
    let filled = Filled::new(12);
    remove(&filled.main());
    let [first, second] = assert_corrupt(filled.path(), &format!("{MAIN}: the whole "));
    assert!(first == second && !filled.main().exists(), "{second}");
}

#[test]
fn a_missing_log_beside_a_snapshot_is_corruption() {
    let filled = Filled::new(12);
    store_snapshot(&filled.open(), filled.entries[3].link());
    remove(&filled.main());
    remove(&filled.watermark());
    let [first, second] = assert_corrupt(filled.path(), "a snapshot exists");
    assert_eq!(first, second);
}

#[test]
fn a_missing_watermark_beside_a_used_log_is_corruption() {
    let filled = Filled::new(12);
    remove(&filled.watermark());
    let [first, second] = assert_corrupt(filled.path(), "floor: the watermark");
    assert_eq!(first, second);
}

#[test]
fn a_log_without_commits_gets_its_watermark() {
    let directory = directory();
    drop(open(directory.path()).expect("open"));
    remove(&directory.path().join("floor"));
    drop(open(directory.path()).expect("open"));
    assert!(directory.path().join("floor").exists());
}

/// Makes one more commit, and puts the log back to its state before that.
pub(crate) fn roll_back(filled: &Filled) {
    let older = contents(&filled.main());
    let last = filled.entries.last().expect("an entry").link();
    append(&mut filled.open(), &entries_after(last, 1, 1));
    restore(&filled.main(), &older);
}

#[test]
fn an_older_copy_of_the_log_is_corruption() {
    let filled = Filled::new(12);
    roll_back(&filled);
    assert_corrupt(filled.path(), "commit 15 was made durable");
}

#[test]
fn a_flipped_byte_of_the_watermark_is_noticed_or_harmless() {
    let filled = Filled::new(40);
    let (path, intact) = (filled.watermark(), contents(&filled.watermark()));
    let (slot, used) = (intact["floor"].len() / 2, 44);
    for at in (0..used).flat_map(|at| [at, slot + at]) {
        restore(&path, &intact);
        change(&path, |bytes| flip(bytes, at));
        if let Err(error) = filled.verify() {
            assert_names(&error, "floor", at);
        }
    }
    // The rest of each slot is empty, so it is tested at once.
    restore(&path, &intact);
    change(&path, |bytes| {
        (used..slot)
            .flat_map(|at| [at, slot + at])
            .for_each(|at| flip(bytes, at));
    });
    filled.verify().expect("nothing is kept there");
}

/// A crash may leave any of the files under the temporary name, with any contents.
#[test]
fn an_unfinished_creation_is_absent() {
    let complete = contents(&Filled::new(12).main());
    let fillings = [Some(&b""[..]), Some(b"raft"), Some(&[0; 70_000]), None];
    let temporary = format!("{MAIN}.tmp");
    for (count, filling) in (0..=complete.len()).flat_map(|count| fillings.map(|it| (count, it))) {
        let directory = directory();
        let left = complete.iter().take(count).map(|(name, bytes)| {
            (
                name.replacen(MAIN, &temporary, 1),
                filling.unwrap_or(bytes).to_vec(),
            )
        });
        if !complete.contains_key(MAIN) {
            fs::create_dir(directory.path().join(&temporary)).expect("create");
        }
        write_files(directory.path(), &left.collect()).expect("write");
        fs::write(
            directory.path().join("floor.tmp"),
            filling.unwrap_or(b"floor"),
        )
        .expect("write");
        let stores = open(directory.path()).expect("open");
        assert!(stores.log.bounds().expect("the bounds").is_empty());
        assert!(!directory.path().join(&temporary).exists());
    }
}
