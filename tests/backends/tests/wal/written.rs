//! The number of bytes that the store writes for each byte of entries, and the memory that it takes
//! meanwhile.
//!
//! `cargo test -p raft-test-backends --test wal written -- --nocapture` prints the figures.

use raft_conformance::cost::{Load, work};
use raft_conformance::directory;
use raft_core::entry::HEADER_BYTES;
use raft_core::units::ByteSize;
use raft_store_wal::open_with;

use crate::used::segments_of;

/// After the first purge has given segments back, every byte is written once.
#[test]
fn a_log_is_written_little_more_than_once() {
    let load = Load {
        entry_bytes: 4 << 10,
        commit_entries: 16,
        kept_bytes: 1 << 20,
        bytes: 32 << 20,
    };
    let cost = load.cost("written::child", 1 << 20);
    assert!((100..125).contains(&cost.written_per_hundred), "{cost}");
    assert!(cost.memory < 8 << 20, "{cost}");
}

/// One client of a node: each commit has one entry, and each purge frees many segments.
#[test]
fn single_entries_of_4_kib_take_two_blocks() {
    let load = Load {
        entry_bytes: 4 << 10,
        commit_entries: 1,
        kept_bytes: 2 << 20,
        bytes: 32 << 20,
    };
    let cost = load.cost("written::child", 256 << 10);
    assert!((200..250).contains(&cost.written_per_hundred), "{cost}");
}

/// The opposite case: a commit of one small entry is a whole block of the disk, and a mark in the
/// watermark. Disks write nothing smaller.
#[test]
fn a_small_entry_by_itself_is_little_more_than_a_block() {
    let load = Load {
        entry_bytes: 128,
        commit_entries: 1,
        kept_bytes: 64 << 10,
        bytes: 1 << 20,
    };
    let cost = load.cost("written::child", 512 << 10);
    // The cost is that of whole records.
    let block = 4096 * 100 / (HEADER_BYTES + 128);
    assert!(
        (block..block * 3 / 2).contains(&cost.written_per_hundred),
        "{cost}"
    );
    assert!(cost.memory < 4 << 20, "{cost}");
}

#[test]
#[ignore = "the child of the other tests, which start it"]
fn child() {
    let directory = directory();
    work(|segment| {
        let segment = ByteSize(segment as u64);
        open_with(directory.path(), &segments_of(segment)).expect("open")
    });
}
