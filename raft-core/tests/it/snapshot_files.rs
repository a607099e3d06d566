//! Several threads share a store of snapshot files.

use std::thread;

use raft_core::id::LogIndex;
use raft_core::store::{FileSnapshotStore, SnapshotStore};

use crate::fixtures::{header, link};

#[test]
fn snapshots_are_listed_while_older_ones_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileSnapshotStore::open(directory.path()).unwrap();
    let replace = |index| {
        let sink = store.create(&header(link(1, index, 0))).unwrap();
        sink.finish().unwrap();
        store.retain(1, LogIndex::new(index)).unwrap();
    };
    thread::scope(|scope| {
        let writer = scope.spawn(|| (1..100).for_each(replace));
        while !writer.is_finished() {
            store.list().unwrap();
        }
    });
}
