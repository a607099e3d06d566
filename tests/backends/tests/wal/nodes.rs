//! Nodes that keep their data in the log.

#![cfg(target_os = "linux")]

use raft_core::memory::Network;
use raft_core::node::Node;

use crate::shared::rejoin::Book;

#[test]
fn a_start_reads_the_log_once() {
    crate::io::run_alone("nodes::child");
}

/// Runs in a process of its own, because nothing else may read meanwhile.
#[tokio::test]
#[ignore = "the child of the other test, which starts it"]
async fn child() {
    let directory = tempfile::tempdir().expect("a directory");
    let stores = || raft_store_wal::open(directory.path()).expect("open");
    // Without a membership the node applies nothing.
    let start_and_stop = async || {
        let node = Node::builder(1, stores(), Network::new().transport(1), Book::default());
        let node = node.start().await.expect("it starts");
        node.shutdown().await.expect("an orderly end");
    };
    start_and_stop().await;
    let mut log = stores().log;
    let (entries, entry_bytes) = (5_000, 8 << 10);
    for count in 1..=entries {
        let entry = raft_conformance::sized(log.bounds().expect("the bounds").last, 0, entry_bytes);
        log.append(&[entry]).expect("append");
        if count % 10 == 0 {
            log.sync().expect("sync");
        }
    }
    drop(log);
    let before = crate::io::read_bytes();
    start_and_stop().await;
    let (read, stored) = (crate::io::read_bytes() - before, entries * entry_bytes);
    assert!(
        (stored..stored * 5 / 4).contains(&read),
        "{read} bytes read of {stored}"
    );
}
