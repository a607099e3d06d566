//! The number of bytes that a store writes for each byte of entries, and the memory that it takes
//! meanwhile.
//!
//! `cargo test -p raft-test-backends --test rocksdb --features rocksdb written:: -- --nocapture`
//! prints the figures.

#![cfg(target_os = "linux")]

use raft_conformance::cost::{Load, work};
use raft_conformance::directory;
use raft_core::units::ByteSize;
use raft_store_rocksdb::{RocksdbConfig, open_with};

/// The write buffer is larger than the log ever is. Almost every entry is purged before it leaves
/// the buffer, and only the write-ahead log is written.
#[test]
fn what_is_purged_in_the_write_buffer_is_written_once() {
    let load = Load {
        entry_bytes: 1 << 10,
        commit_entries: 64,
        kept_bytes: 256 << 10,
        bytes: 32 << 20,
    };
    let cost = load.cost("written::child", 4 << 20);
    assert!((101..150).contains(&cost.written_per_hundred), "{cost}");
    assert!(cost.memory < 5 * (4 << 20), "{cost}");
}

/// The log is much longer than the buffer. Every entry is written to a table once more. Few tables
/// are merged, because most are dropped as a whole.
#[test]
fn a_log_longer_than_the_write_buffer_is_written_twice_and_hardly_merged() {
    let load = Load {
        entry_bytes: 1 << 10,
        commit_entries: 64,
        kept_bytes: 8 << 20,
        bytes: 160 << 20,
    };
    let cost = load.cost("written::child", 2 << 20);
    assert!((180..350).contains(&cost.written_per_hundred), "{cost}");
    assert!(cost.memory < 8 * (2 << 20), "{cost}");
}

#[test]
#[ignore = "the child of the other tests, which start it"]
fn child() {
    let directory = directory();
    work(|memory| {
        let memory = ByteSize(memory as u64);
        let config = RocksdbConfig {
            write_buffer: memory,
            block_cache: memory,
            ..RocksdbConfig::default()
        };
        open_with(directory.path(), &config).expect("open")
    });
}
