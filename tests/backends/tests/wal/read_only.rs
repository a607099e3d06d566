//! A log that a crash has torn is read without changing it.

use std::fs;

use raft_core::store::StableRecord;
use raft_store_wal::open_read_only;

use crate::shared::files::contents;
use crate::shared::used::{assert_in_use, vote};
use crate::used::{Used, change, frames, open_small};

/// The last commit is torn, a segment was just begun, and a purged one is back.
#[test]
fn a_store_after_a_crash_is_shown_and_no_byte_changes() {
    let mut used = Used::new(40);
    let mut stores = used.open();
    vote().save(&mut *stores.stable).expect("save");
    used.purge(&mut stores, 20);
    drop(stores);

    let watermark = fs::read(used.watermark()).expect("read");
    let mut stores = used.open();
    used.append(&mut stores, 1, 1, 10);
    assert_in_use(open_read_only(used.path()));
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
    let before = contents(used.path());

    let mut looked = open_read_only(used.path()).expect("look");
    let bounds = looked.bounds();
    assert_eq!(bounds.purged, used.purged);
    let found = looked.read(bounds.range(), usize::MAX).expect("read");
    assert_eq!(found, used.entries);
    assert_eq!(looked.record().expect("readable"), Some(vote()));
    drop(looked);

    assert!(before == contents(used.path()), "something changed");
    drop(open_small(used.path()).expect("it still opens"));
}
