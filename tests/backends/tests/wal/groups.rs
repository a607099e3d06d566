//! Several groups in one log.

#![expect(deprecated, reason = "`open_groups` must keep working")]

use std::path::Path;

use raft_conformance::{command, directory, entries_after, sized, store_snapshot};
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{StableKey, Stores};
use raft_core::units::ByteSize;
use raft_store_wal::{WalGroups, open_group_read_only, open_groups, open_or_rebuild};

use crate::growth::stored_bytes;
use crate::used::{SMALL, Used, VOTE, append, assert_holds, open_small, segments_of, small};

fn groups(directory: &Path) -> WalGroups {
    open_groups(directory, &small()).expect("open")
}

fn group(groups: &WalGroups, number: u64) -> Stores {
    groups.open(GroupId::new(number)).expect("open the group")
}

#[test]
fn each_group_finds_its_own_data_again() {
    let directory = directory();
    let open = groups(directory.path());
    let mut logs = Vec::new();
    for number in 0..4 {
        let mut stores = group(&open, number);
        stores.stable.set(StableKey::HardState, VOTE).expect("set");
        logs.push((stores, Vec::new()));
    }
    for round in 0..30 {
        for (number, (stores, entries)) in (1..).zip(&mut logs) {
            let last = stores.log.bounds().expect("bounds").last;
            let new = entries_after(last, number, 1 + round % 3);
            append(stores, &new);
            entries.extend(new);
        }
    }
    let entries: Vec<_> = logs.into_iter().map(|(_, entries)| entries).collect();
    drop(open);
    let open = groups(directory.path());
    assert_eq!(open.groups(), [0, 1, 2, 3].map(GroupId::new));
    for (number, entries) in (0..).zip(&entries) {
        let stores = group(&open, number);
        assert_holds(&stores, ChainLink::ORIGIN, entries).expect("intact");
    }
    drop(open);
    for (number, entries) in (0..).zip(&entries) {
        let group = GroupId::new(number);
        let mut looked = open_group_read_only(directory.path(), group).expect("look");
        let found = looked.read(looked.bounds().range(), usize::MAX);
        assert_eq!(&found.expect("read"), entries);
    }
    let missing = open_group_read_only(directory.path(), GroupId::new(9)).map(drop);
    let error = missing.expect_err("it is not there").to_string();
    assert!(error.contains("the groups 0, 1, 2, 3"), "{error}");
    // The first group is also that of a directory that is opened for one group.
    let stores = open_small(directory.path()).expect("open");
    assert_holds(&stores, ChainLink::ORIGIN, &entries[0]).expect("intact");
}

#[test]
fn a_group_is_open_once_at_a_time() {
    let directory = directory();
    let open = groups(directory.path());
    let first = group(&open, 5);
    let error = open.open(GroupId::new(5)).expect_err("it is open");
    assert!(error.to_string().contains("group 5"), "{error}");
    drop(first);
    group(&open, 5);
}

#[test]
fn a_removed_group_is_gone_and_may_come_back_empty() {
    let directory = directory();
    let open = groups(directory.path());
    let mut stores = group(&open, 5);
    let entries = entries_after(ChainLink::ORIGIN, 1, 9);
    append(&mut stores, &entries);
    store_snapshot(&stores, entries[3].link());
    open.remove(GroupId::new(5)).expect_err("it is open");
    drop(stores);
    open.remove(GroupId::new(5)).expect("removed");
    open.remove(GroupId::new(5)).expect("nothing to do");
    open.remove(GroupId::new(0)).expect_err("it stays");
    drop(open);
    let open = groups(directory.path());
    assert_eq!(open.groups(), [GroupId::new(0)]);
    let mut stores = group(&open, 5);
    assert!(stores.log.bounds().expect("bounds").is_empty());
    assert!(stores.snapshots.list().expect("a list").is_empty());
    append(&mut stores, &entries[..2]);
}

/// They have a few entries that no snapshot ever replaces.
#[test]
fn quiet_groups_do_not_keep_the_segments_of_a_busy_one() {
    for (segment, entry_bytes) in [(SMALL, 20), (1 << 20, 50_000)] {
        let directory = directory();
        let config = segments_of(ByteSize(segment));
        let open = || open_groups(directory.path(), &config).expect("open");
        let groups = open();
        let [mut idle, mut slow, mut busy] = [1, 2, 3].map(|number| group(&groups, number));
        let known = entries_after(ChainLink::ORIGIN, 1, 3);
        append(&mut idle, &known);
        let mut most = 0;
        for round in 0..300 {
            let last = busy.log.bounds().expect("bounds").last;
            let new = sized(last, 1, entry_bytes);
            append(&mut busy, std::slice::from_ref(&new));
            busy.log.purge_prefix(new.link()).expect("purge");
            busy.log.sync().expect("sync");
            if round % 60 == 0 {
                let last = slow.log.bounds().expect("bounds").last;
                append(&mut slow, &entries_after(last, 1, 1));
            }
            most = most.max(stored_bytes(directory.path()));
        }
        assert!(most < 10 * segment, "{most} bytes");
        let read = |stores: &Stores| {
            let range = stores.log.bounds().expect("bounds").range();
            let reader = stores.log.reader().expect("a reader");
            { reader }.read(range, usize::MAX).expect("intact")
        };
        assert_eq!(read(&idle), known);
        assert_eq!(read(&slow).len(), 5);
        drop((idle, slow, busy, groups));
        let groups = open();
        assert_eq!(read(&group(&groups, 1)), known);
        assert_eq!(read(&group(&groups, 2)).len(), 5);
    }
}

#[test]
fn quiet_groups_that_are_larger_than_a_segment_do_not_keep_the_segments_either() {
    const ENTRY_BYTES: usize = 1_000;
    let directory = directory();
    let open = groups(directory.path());
    let mut logs = Vec::new();
    for number in [1, 2] {
        let (mut stores, mut entries) = (group(&open, number), Vec::new());
        stores.stable.set(StableKey::HardState, VOTE).expect("set");
        for _ in 0..25 {
            let last = stores.log.bounds().expect("bounds").last;
            entries.push(sized(last, number, ENTRY_BYTES));
            append(&mut stores, &entries[entries.len() - 1..]);
        }
        logs.push((stores, entries));
    }
    let (mut busy, mut most) = (group(&open, 3), 0);
    for _ in 0..3_000 {
        let new = sized(busy.log.bounds().expect("bounds").last, 1, ENTRY_BYTES);
        append(&mut busy, std::slice::from_ref(&new));
        busy.log.purge_prefix(new.link()).expect("purge");
        busy.log.sync().expect("sync");
        most = most.max(stored_bytes(directory.path()));
    }
    let needed = 2 * 25 * ENTRY_BYTES as u64;
    assert!(most < 10 * needed, "{most} bytes");
    let held = |(stores, entries): (Stores, Vec<_>)| {
        assert_holds(&stores, ChainLink::ORIGIN, &entries).expect("intact");
        entries
    };
    let entries: Vec<_> = logs.into_iter().map(held).collect();
    drop((busy, open));
    let open = groups(directory.path());
    for (number, entries) in (1..).zip(entries) {
        held((group(&open, number), entries));
    }
}

#[test]
fn a_damaged_log_of_several_groups_is_not_rebuilt_as_one() {
    let used = Used::new(9);
    drop(group(&groups(used.path()), 4));
    std::fs::write(used.newest(), "").expect("write");
    let error = open_or_rebuild(used.path(), &small()).expect_err("refused");
    assert!(error.to_string().contains("other groups"), "{error}");
    assert!(!used.path().join("damaged-1").exists());
}

/// Its log was lost, or another directory was put in its place.
#[test]
fn a_group_with_snapshots_and_no_log_is_damage() {
    let [directory, other] = [(); 2].map(|()| directory());
    let open = groups(directory.path());
    let stores = group(&open, 6);
    store_snapshot(&stores, command(ChainLink::ORIGIN, 1).link());
    drop((stores, open));
    drop(groups(other.path()));
    let name = "snapshots-6";
    std::fs::rename(directory.path().join(name), other.path().join(name)).expect("rename");
    let error = groups(other.path())
        .open(GroupId::new(6))
        .expect_err("refused");
    assert!(error.is_damage(), "{error}");
}
