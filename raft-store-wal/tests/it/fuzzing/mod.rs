//! The body of the fuzz target `wal` in `fuzz/`, its seeds, and the replay of its inputs.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

#[path = "../../../../raft-core/tests/it/fuzzing/harness.rs"]
mod harness;
#[path = "../../../../raft-core/tests/it/fuzzing/inputs.rs"]
mod inputs;
mod segments;

use std::fs;

use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, GroupId, Term};
use raft_core::store::{StableKey, Stores};
use raft_core::time::ClusterTime;
use raft_store_wal::{WalGroups, open_groups};

#[test]
fn the_inputs_of_segments_find_no_fault() {
    let entries = seed(|groups| {
        let mut stores = groups.open(GroupId::new(0)).unwrap();
        stores.stable.set(StableKey::HardState, b"vote").unwrap();
        append(&mut stores, 1);
    });
    let cut = seed(|groups| {
        let mut stores = groups.open(GroupId::new(0)).unwrap();
        let first = append(&mut stores, 1);
        let second = append(&mut stores, 1);
        stores.log.truncate_suffix(second.id.index).unwrap();
        append(&mut stores, 2);
        stores.log.purge_prefix(first).unwrap();
        append(&mut stores, 2);
    });
    let groups = seed(|groups| {
        for group in [0, 1, 2] {
            append(&mut groups.open(GroupId::new(group)).unwrap(), 1);
        }
        groups.remove(GroupId::new(1)).unwrap();
    });
    let seeds = vec![
        ("entries".to_owned(), entries),
        ("truncated-and-purged".to_owned(), cut),
        ("groups".to_owned(), groups),
    ];
    inputs::replay("wal", segments::run, &seeds);
}

/// Commits two entries, and returns the link of the last one.
fn append(stores: &mut Stores, term: u64) -> ChainLink {
    let mut last = stores.log.bounds().unwrap().last;
    for command in ["a", "bc"] {
        let (time, proposal) = (ClusterTime::from_micros(1), Proposal::command(command));
        let entry = Entry::new(last, Term::new(term), time, proposal);
        last = entry.link();
        stores.log.append(&[entry]).unwrap();
    }
    stores.log.sync().unwrap();
    last
}

/// The input that stands for the segments that `fill` writes.
fn seed(fill: impl FnOnce(&WalGroups)) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    fill(&open_groups(directory.path(), &segments::config()).unwrap());
    let log = directory.path().join("raft.wal");
    let paths = fs::read_dir(&log).unwrap().map(|file| file.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.extension().is_some()).collect();
    paths.sort();
    let mut input = vec![0; 3];
    for path in paths {
        let file = fs::read(path).unwrap();
        input.extend(&file[..40]);
        let mut at = 40;
        while at < file.len() {
            let mut length = 8;
            if file[at..].starts_with(b"rwF1") {
                length = 40 + usize::try_from(harness::number(&file[at + 4..at + 8])).unwrap();
                input.extend(&file[at..at + length]);
            }
            at += length.next_multiple_of(8);
        }
    }
    for (name, bytes) in segments::files(&input) {
        let written = fs::read(log.join(&name)).unwrap();
        assert!(written.starts_with(&bytes), "the repair changes {name}");
    }
    input
}
