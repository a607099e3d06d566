//! Writes the stored logs of `shared_log.rs`.

#![expect(deprecated, reason = "only `open_groups` writes a shared log")]

use std::fs;
use std::path::Path;

use raft_conformance::{directory, entries_after};
use raft_core::id::{ChainLink, GroupId};
use raft_core::migrate::{MigrationPaths, migrate};
use raft_core::store::{StableKey, StableRecord as _};
use raft_core::units::ByteSize;
use raft_store_wal::{WalGroups, open_groups};

use super::adoption::{fill, identity};
use super::model::Contents;
use super::shared_log::{BUSY, TRUNCATED, stored_groups};
use crate::used::{VOTE, append, open_small, segments, segments_of};

fn open(directory: &Path) -> WalGroups {
    open_groups(directory, &segments_of(ByteSize(32 << 10))).expect("open")
}

fn write_shared(directory: &Path) {
    let groups = open(directory);
    let group = |group| groups.open(GroupId::new(group)).expect("open the group");

    fill(group(1), 1);
    let first = segments(directory).remove(0);
    let mut busy = group(BUSY);
    for entry in entries_after(ChainLink::ORIGIN, 1, 40) {
        let last = busy.log.bounds().expect("bounds").last;
        busy.log.purge_prefix(last).expect("purge");
        append(&mut busy, &[entry]);
    }
    assert!(!first.exists(), "the idle group was not written again");

    let mut truncated = group(TRUNCATED);
    let saved = identity(TRUNCATED).save(truncated.stable.as_mut());
    saved.expect("save");
    let entries = entries_after(ChainLink::ORIGIN, 1, 8);
    append(&mut truncated, &entries[..4]);
    fill(group(0), 0);
    append(&mut truncated, &entries[4..]);
    fill(group(6), 6);
    let voted = truncated.stable.set(StableKey::HardState, VOTE);
    voted.expect("set");
    let cut = truncated.log.truncate_suffix(entries[6].index());
    cut.expect("truncate");
    append(&mut truncated, &entries_after(entries[5].link(), 2, 3));

    drop((group(5), busy, truncated));
    groups.remove(GroupId::new(6)).expect("remove");

    for (number, expected) in stored_groups() {
        assert_eq!(Contents::of(&group(number)).expect("read"), expected);
    }
}

fn write_twice(directory: &Path) -> WalGroups {
    let groups = open(directory);
    for key in [0, 7] {
        fill(groups.open(GroupId::new(key)).expect("open the group"), 7);
    }
    groups
}

/// Follows the advice for a log with two stores of one group.
fn write_removed(path: &Path) {
    let groups = write_twice(path);
    let key = GroupId::new(7);
    let target = directory();
    let mut from = groups.open(key).expect("open the group");
    let mut to = open_small(target.path()).expect("open");
    let expected = Contents::of(&from).expect("read");

    let places = MigrationPaths {
        from: "old",
        to: "new",
    };
    migrate(&mut from, &mut to, places, &mut |_| {}).expect("migrate");
    assert_eq!(Contents::of(&to).expect("read"), expected);

    drop(from);
    groups.remove(key).expect("remove");
}

#[test]
#[ignore = "writes the fixtures"]
fn shared_logs_are_written() {
    let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
    let paths = ["shared", "shared-twice", "shared-removed"].map(|name| Path::new(&out).join(name));
    let [shared, twice, removed] = &paths;

    write_shared(shared);
    write_twice(twice);
    write_removed(removed);

    for path in &paths {
        for file in fs::read_dir(path.join("raft.wal")).expect("the log") {
            let file = file.expect("a file").path();
            if file.extension().is_none() {
                fs::remove_file(file).expect("remove the spare file");
            }
        }
    }
}
