//! The bodies of the fuzz targets `wal` and `host_wal` in `tests/fuzz/`, their seeds, and the
//! replay of their inputs.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

#[path = "../../../../../raft-core/tests/it/fuzzing/harness.rs"]
mod harness;
mod host_segments;
#[path = "../../../../../raft-core/tests/it/fuzzing/inputs.rs"]
mod inputs;
mod segments;

use std::fs;
use std::path::Path;

use raft_conformance::store_snapshot;
use raft_core::HardState;
use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, GroupId, Term};
use raft_core::store::{HostStore, StableKey, StableRecord, Stores};
use raft_core::time::ClusterTime;
use raft_store_wal::{open_host, open_with};

#[test]
fn the_inputs_of_segments_find_no_fault() {
    let entries = seed(|mut stores| {
        stores.stable.set(StableKey::HardState, b"vote").unwrap();
        append(&mut stores, 1);
    });
    let cut = seed(|mut stores| {
        let first = append(&mut stores, 1);
        let second = append(&mut stores, 1);
        stores.log.truncate_suffix(second.id.index).unwrap();
        append(&mut stores, 2);
        stores.log.purge_prefix(first).unwrap();
        append(&mut stores, 2);
    });
    // `seed-groups` is a shared log with a removed group. Nothing writes one, so only its file is
    // replayed.
    let seeds = vec![
        ("entries".to_owned(), entries),
        ("truncated-and-purged".to_owned(), cut),
    ];
    inputs::replay("wal", segments::run, &seeds);
}

#[test]
fn the_inputs_of_the_segments_of_a_host_find_no_fault() {
    let directory = tempfile::tempdir().unwrap();
    let mut host = open_host(directory.path(), &segments::config()).unwrap();
    let [first, second] = [1, 2].map(GroupId::new);
    host.put(first, b"record").unwrap();
    let mut stores = host.open(first).unwrap();
    HardState::default()
        .save_with_log(stores.stable.as_mut())
        .unwrap();
    let last = append(&mut stores, 1);
    let mut seeds = vec![("entries".to_owned(), input_of(directory.path()))];
    host.put(second, b"record").unwrap();
    append(&mut host.open(second).unwrap(), 1);
    store_snapshot(&stores, last);
    host.erase(second).unwrap();
    append(&mut stores, 2);
    seeds.push((
        "snapshot-and-erasure".to_owned(),
        input_of(directory.path()),
    ));
    inputs::replay("host_wal", host_segments::run, &seeds);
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
fn seed(fill: impl FnOnce(Stores)) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    fill(open_with(directory.path(), &segments::config()).unwrap());
    input_of(directory.path())
}

fn input_of(directory: &Path) -> Vec<u8> {
    let log = directory.join("raft.wal");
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
