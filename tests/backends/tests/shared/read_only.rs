//! Reading a store leaves it as it is, and shows what a start would find.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

use raft_conformance::files::{read_files, write_files};
use raft_conformance::{directory, store_snapshot};
use raft_core::FormerIncarnations;
use raft_core::store::{ReadOnlyStores, Stores};

use super::rebuild::corruptions;
use super::used::{Filled, assert_in_use, identity, vote};
use crate::store::{MAIN, open, open_read_only};

/// Entries 21 to 40, a snapshot at entry 24, and both records. The stores are still open.
fn purged() -> (Filled, Stores) {
    let mut filled = Filled::new(40);
    let mut stores = filled.open();
    store_snapshot(&stores, filled.entries[23].link());
    filled.purged = filled.entries[19].link();
    filled.entries.drain(..20);
    stores.log.purge_prefix(filled.purged).expect("purge");
    stores.log.sync().expect("sync");
    (filled, stores)
}

/// Every file below `directory`, with its bytes and the time of its last change.
fn image(directory: &Path) -> BTreeMap<String, (Vec<u8>, SystemTime)> {
    let stamp = |(name, bytes): (String, Vec<u8>)| {
        let metadata = fs::metadata(directory.join(&name)).expect("metadata");
        (name, (bytes, metadata.modified().expect("a time")))
    };
    read_files(directory)
        .expect("read")
        .into_iter()
        .map(stamp)
        .collect()
}

/// Opens `directory` read-only, and compares it with the stores of [`purged`].
fn assert_shows(directory: &Path, filled: &Filled) -> ReadOnlyStores {
    let mut shown = open_read_only(directory).expect("open read-only");
    let bounds = shown.bounds();
    assert_eq!(bounds.purged, filled.purged);
    assert_eq!(
        shown.read(bounds.range(), usize::MAX).expect("read"),
        filled.entries
    );
    assert_eq!(shown.record().expect("readable"), Some(vote()));
    assert_eq!(shown.record().expect("readable"), Some(identity()));
    assert_eq!(
        shown.record::<FormerIncarnations>().expect("readable"),
        None
    );
    let snapshots = shown.snapshots().expect("the list");
    assert_eq!(snapshots.len(), 1);
    let (_, mut data) = shown.open_snapshot(snapshots[0].id()).expect("open");
    let mut bytes = Vec::new();
    data.read_to_end(&mut bytes).expect("read");
    assert_eq!(bytes, b"state");
    shown
}

#[test]
fn a_closed_store_is_shown_and_no_byte_changes() {
    let (filled, stores) = purged();
    drop(stores);
    let before = image(filled.path());
    drop([(); 2].map(|()| assert_shows(filled.path(), &filled)));
    assert!(before == image(filled.path()), "something changed");
}

#[test]
fn a_store_whose_process_was_killed_is_shown_and_no_byte_changes() {
    let (filled, _stores) = purged();
    // The files that a killed process leaves: copies taken while it runs, and temporary files.
    let copy = directory();
    let mut files = read_files(filled.path()).expect("read");
    for name in ["snapshots/1.0.tmp".to_owned(), format!("{MAIN}.tmp")] {
        files.insert(name, b"unfinished".to_vec());
    }
    write_files(copy.path(), &files).expect("write");
    let before = image(copy.path());
    drop(assert_shows(copy.path(), &filled));
    assert!(before == image(copy.path()), "something changed");
    open(copy.path()).expect("it still opens");
}

#[test]
fn a_store_in_use_is_rejected_and_one_that_is_being_read_cannot_be_opened() {
    let (filled, stores) = purged();
    assert_in_use(open_read_only(filled.path()));
    drop(stores);
    let shown = assert_shows(filled.path(), &filled);
    assert_in_use(open(filled.path()));
    drop(shown);
    filled.verify().expect("it opens again");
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
fn corruption_is_named_and_kept() {
    for (at, (corrupt, _)) in corruptions().enumerate() {
        let filled = Filled::new(40);
        corrupt(&filled);
        let before = image(filled.path());
        let error = open_read_only(filled.path()).expect_err("it is corrupt");
        assert!(
            error.is_damage() || !filled.main().exists(),
            "{at}: {error}"
        );
        assert!(before == image(filled.path()), "{at}: something changed");
        // A store that reads a copy names the original.
        let named = if filled.watermark().exists() {
            filled.path()
        } else {
            &filled.watermark()
        };
        assert!(
            error.to_string().starts_with(&*named.to_string_lossy()),
            "{at}: {error}"
        );
    }
}
