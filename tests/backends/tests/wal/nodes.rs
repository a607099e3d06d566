//! Nodes that keep their data in the log.

#![expect(deprecated, reason = "`open_groups` must keep working")]

use std::path::Path;
use std::time::Duration;

use raft_core::consensus::RoleName;
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::Node;
use raft_store_wal::{WalConfig, WalGroups, open_groups};

use crate::shared::rejoin::Book;

async fn start(groups: &WalGroups, group: u64, is_new: bool) -> Node {
    let group = GroupId::new(group);
    let stores = groups.open(group).expect("open the group");
    let membership = Membership::of_voters([(1, "a")]).expect("a voter");
    let node = Node::builder(1, stores, Network::new().transport(1), Book::default())
        .group(group)
        .initial_membership(membership)
        .start();
    let node = node.await.expect("it starts");
    if is_new {
        node.found().await.expect("founded");
    }
    let mut leadership = node.watch();
    let leads = leadership.wait_for(|now| now.role == RoleName::Leader);
    let leads = tokio::time::timeout(Duration::from_secs(60), leads).await;
    leads.expect("it leads").expect("it runs");
    node
}

fn open(directory: &Path) -> WalGroups {
    open_groups(directory, &WalConfig::default()).expect("open")
}

#[tokio::test]
async fn each_node_has_its_own_commands_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    for round in 1..=3 {
        let groups = open(directory.path());
        let (one, two) = tokio::join!(start(&groups, 1, round == 1), start(&groups, 2, round == 1));
        let (first, second) = tokio::join!(one.propose("a"), two.propose("b"));
        assert_eq!(first.expect("applied").response, "a".repeat(round));
        assert_eq!(second.expect("applied").response, "b".repeat(round));
        one.shutdown().await.expect("an orderly end");
        two.shutdown().await.expect("an orderly end");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_start_reads_the_log_once() {
    crate::io::run_alone("nodes::child");
}

/// Runs in a process of its own, because nothing else may read meanwhile.
#[cfg(target_os = "linux")]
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
