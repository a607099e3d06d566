//! The number of bytes that a store writes for each byte of entries, and the memory that it takes
//! meanwhile.
//!
//! `cargo test -p raft-test-backends --test redb written:: -- --nocapture` prints the figures.

#![cfg(target_os = "linux")]

use raft_conformance::cost::{Load, work};
use raft_conformance::directory;
use raft_core::units::ByteSize;
use raft_store_redb::{RedbConfig, open_with};

/// Each commit writes the pages that it touches, and those on the path to them. This is little in a
/// commit of many entries.
#[test]
fn many_entries_a_commit_are_written_less_than_two_and_a_half_times() {
    let load = Load {
        entry_bytes: 1 << 10,
        commit_entries: 64,
        kept_bytes: 1 << 20,
        bytes: 16 << 20,
    };
    let cost = load.cost("written::child", 4 << 20);
    assert!((101..250).contains(&cost.written_per_hundred), "{cost}");
    assert!(cost.memory < 4 * (4 << 20), "{cost}");
}

/// The opposite case: a commit of one small entry still writes some pages of 4 KiB.
#[test]
fn a_small_entry_by_itself_costs_a_few_pages() {
    let load = Load {
        entry_bytes: 128,
        commit_entries: 1,
        kept_bytes: 64 << 10,
        bytes: 256 << 10,
    };
    let cost = load.cost("written::child", 4 << 20);
    assert!(
        (1_000..25_000).contains(&cost.written_per_hundred),
        "{cost}"
    );
    assert!(cost.memory < 4 * (4 << 20), "{cost}");
}

/// Such an entry has a page of 256 KiB. No later commit writes that page again.
#[test]
fn a_large_entry_is_written_once() {
    let load = Load {
        entry_bytes: 200_000,
        commit_entries: 1,
        kept_bytes: 4 << 20,
        bytes: 16 << 20,
    };
    let cost = load.cost("written::child", 4 << 20);
    assert!((101..160).contains(&cost.written_per_hundred), "{cost}");
}

#[test]
#[ignore = "the child of the other tests, which start it"]
fn child() {
    let directory = directory();
    work(|memory| {
        let memory = ByteSize(memory as u64);
        let config = RedbConfig { cache: memory };
        open_with(directory.path(), &config).expect("open")
    });
}
