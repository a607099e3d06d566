//! A snapshot file that becomes corrupt while its node runs, in a group without writes.

use std::fs;
use std::io::Read as _;
use std::path::PathBuf;

use raft_core::node::{Node, NodeEvent};
use raft_test_support::{Book, Cluster, cluster_test, event, found_if_new, snapshots_in, succeeds};
use tempfile::TempDir;

const LINE: &str = "the only line of the state";

/// A group of one with a snapshot, and the file of that snapshot.
async fn with_snapshot(directory: &TempDir) -> (Node, PathBuf) {
    let builder = Cluster::unstarted(1).builder(1, Book::new());
    let node = succeeds(builder.stores(snapshots_in(directory.path())).start()).await;
    found_if_new(&node).await;
    succeeds(node.propose(LINE)).await;
    succeeds(node.snapshot()).await;
    let files = fs::read_dir(directory.path()).unwrap();
    let mut files = files.map(|file| file.unwrap().path());
    let file = files.find(|file| file.extension().is_some_and(|end| end == "snap"));
    (node, file.unwrap())
}

#[cluster_test]
async fn a_backup_replaces_a_corrupt_or_missing_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (node, file) = with_snapshot(&directory).await;
    let intact = fs::read(&file).unwrap();
    let flipped = |at: usize| {
        let mut bytes = intact.clone();
        bytes[at] ^= 1;
        Some(bytes)
    };
    let (header, data, trailer) = (30, intact.len() - 20, intact.len() - 1);
    let cut = Some(intact[..data].to_vec());

    for content in [flipped(header), flipped(data), flipped(trailer), cut, None] {
        let (mut events, is_corrupt) = (node.events(), content.is_some());
        match content {
            Some(corrupt) => fs::write(&file, corrupt).unwrap(),
            None => fs::remove_file(&file).unwrap(),
        }

        let (_, mut data) = succeeds(node.create_backup()).await;
        let mut state = String::new();
        data.read_to_string(&mut state).unwrap();

        assert_eq!(state, LINE);
        assert_eq!(fs::read(&file).unwrap(), intact);
        if is_corrupt {
            let reported = event(&mut events, |event| match event {
                NodeEvent::SnapshotUnreadable { detail, .. } => Some(detail.clone()),
                _ => None,
            });
            assert!(reported.await.contains(file.to_str().unwrap()));
        }
    }
}

#[cluster_test]
async fn an_intact_snapshot_is_not_written_again() {
    let directory = tempfile::tempdir().unwrap();
    let (node, file) = with_snapshot(&directory).await;
    let marked = fs::File::options().write(true).open(&file).unwrap();
    marked.set_modified(std::time::UNIX_EPOCH).unwrap();
    succeeds(node.create_backup()).await;
    let modified = fs::metadata(&file).unwrap().modified().unwrap();
    assert_eq!(modified, std::time::UNIX_EPOCH);
}
