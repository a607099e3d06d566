//! Rebuilds after corruption of RocksDB's write-ahead log.

use std::fs;

use raft_conformance::{directory, entries_after};
use raft_core::id::ChainLink;
use raft_core::store::StableRecord;

use crate::shared::files::change;
use crate::shared::rebuild::{assert_not_rebuilt, depart, remembered};
use crate::shared::used::{Filled, append, assert_corrupt, corrupt_an_entry, identity};
use crate::store::{newest_file, open, open_or_rebuild};

/// The marker of the move is also found if an older record is broken, in the same block of the
/// write-ahead log or in an earlier one.
#[test]
fn a_mark_behind_corruption_is_read_all_the_same() {
    for count in [40, 4_000] {
        let directory = directory();
        // The database is opened once, because the next opening would begin another write-ahead
        // log.
        let mut stores = open(directory.path()).expect("open");
        identity().save(&mut *stores.stable).expect("save");
        let entries = entries_after(ChainLink::ORIGIN, 1, count);
        entries
            .chunks(count / 2)
            .for_each(|part| append(&mut stores, part));
        depart(stores);
        corrupt_an_entry(directory.path());
        assert_not_rebuilt(directory.path());
    }
}

/// The database finds out whether a broken end was acknowledged only after that end was cut off.
#[test]
fn the_last_record_is_kept_too_if_it_was_corrupt() {
    let filled = Filled::new(40);
    let (path, file) = (filled.path(), newest_file(filled.path()));
    change(&file, |bytes| *bytes.last_mut().expect("a byte") ^= 0xff);
    let before = fs::read(&file).expect("read");
    assert_corrupt(path, "");
    remembered(&open_or_rebuild(path).expect("rebuild"));
    let name = file.file_name().expect("a name");
    let kept = fs::read(path.join("damaged-1/torn").join(name)).expect("it is kept");
    assert!(!kept.is_empty() && before.ends_with(&kept));
}
