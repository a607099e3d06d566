//! Reading a store leaves it as it is, and shows what a start would find.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use raft_conformance::directory;
use raft_core::HardState;
use raft_core::id::Term;
use raft_core::store::{ReadOnlyStores, StableRecord, StoreError};
use raft_store_wal::open_read_only;

use crate::used::{Used, change, frames, open_small};

/// Every file below `directory` with its content.
fn image(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for item in fs::read_dir(directory).expect("a directory") {
        let path = item.expect("an item").path();
        if path.is_dir() {
            files.extend(image(&path));
        } else {
            files.insert(path.clone(), fs::read(path).expect("read"));
        }
    }
    files
}

fn vote() -> HardState {
    HardState {
        term: Term::new(9),
        vote: None,
    }
}

/// Entries in several segments, some purged, and a vote.
fn used() -> Used {
    let mut used = Used::new(40);
    let mut stores = used.open();
    vote().save(&mut *stores.stable).expect("save");
    used.purge(&mut stores, 20);
    used
}

fn assert_shows(used: &Used, looked: &mut ReadOnlyStores) {
    let bounds = looked.bounds();
    assert_eq!(bounds.purged, used.purged);
    let found = looked.read(bounds.range(), usize::MAX).expect("read");
    assert_eq!(found, used.entries);
    assert_eq!(looked.record().expect("readable"), Some(vote()));
}

#[test]
fn a_closed_store_is_shown_and_no_byte_changes() {
    let used = used();
    let before = image(used.path());
    let mut looked = open_read_only(used.path()).expect("look");
    assert_shows(&used, &mut looked);
    let mut second = open_read_only(used.path()).expect("two may look");
    assert_shows(&used, &mut second);
    let refused = open_small(used.path()).map(drop);
    assert!(
        matches!(refused, Err(StoreError::InUse { .. })),
        "{refused:?}"
    );
    drop((looked, second));
    assert!(before == image(used.path()), "something changed");
}

/// The last commit is torn, a segment was just begun, and a purged one is back.
#[test]
fn a_store_after_a_crash_is_shown_and_no_byte_changes() {
    let mut used = used();
    let watermark = fs::read(used.watermark()).expect("read");
    let mut stores = used.open();
    used.append(&mut stores, 1, 1, 10);
    let refused = open_read_only(used.path()).map(drop);
    assert!(
        matches!(refused, Err(StoreError::InUse { .. })),
        "{refused:?}"
    );
    drop(stores);
    used.entries.pop();
    change(&used.newest(), |bytes| {
        let torn = frames(bytes).pop().expect("a frame");
        bytes[torn.start + 60..].fill(0);
    });
    fs::write(used.watermark(), watermark).expect("write");
    let log = used.path().join("raft.wal");
    fs::write(log.join("spare"), "unfinished").expect("write");
    fs::write(log.join("0000000000000001.segment"), "old").expect("write");
    let before = image(used.path());
    let mut looked = open_read_only(used.path()).expect("look");
    assert_shows(&used, &mut looked);
    drop(looked);
    assert!(before == image(used.path()), "something changed");
    drop(open_small(used.path()).expect("it still opens"));
}

#[test]
fn where_nothing_is_nothing_is_created() {
    let directory = directory();
    let missing = directory.path().join("node-1");
    assert!(open_read_only(&missing).is_err());
    assert!(!missing.exists());
    assert!(open_read_only(directory.path()).is_err());
    assert!(image(directory.path()).is_empty());
}

#[test]
fn damage_is_named_and_kept() {
    let used = used();
    let whole = fs::read(used.newest()).expect("read");
    let last = frames(&whole).pop().expect("a frame");
    change(&used.newest(), |bytes| bytes[last.start + 50] ^= 1);
    let before = image(used.path());
    let error = open_read_only(used.path()).expect_err("it is damaged");
    assert!(error.is_damage(), "{error}");
    assert!(before == image(used.path()), "something changed");
    fs::write(used.newest(), whole).expect("write");
    fs::remove_file(used.watermark()).expect("remove");
    let error = open_read_only(used.path()).expect_err("the floor is missing");
    assert!(error.to_string().contains("floor: damaged"), "{error}");
    assert!(!used.watermark().exists());
}
