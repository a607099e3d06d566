//! State machines that store their state themselves, and may have stored less than they have
//! applied.

use raft_core::node::Node;
use raft_core::state_machine::StateMachine;
use raft_test_support::{
    Cluster, Ledger, cluster_test, found_if_new, known_leader, lines, next_snapshot, succeeds,
    write,
};

/// A single node whose log begins after its snapshots.
async fn purged() -> (Cluster, Node, Ledger) {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.snapshot_entries = 10;
    cluster.config.trailing_entries = 0;
    let ledger = Ledger::default();
    let node = start(&cluster, &ledger).await;
    (cluster, node, ledger)
}

async fn start(cluster: &Cluster, ledger: &Ledger) -> Node {
    let node = cluster.start_machine(1, ledger.clone()).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    node
}

/// The node was killed after it had purged more of its log than the machine had made durable (rule
/// 107).
#[cluster_test(start_paused = true)]
async fn a_machine_behind_the_purged_log_is_restored_and_skips_nothing() {
    let (cluster, node, ledger) = purged().await;
    let mut events = node.events();
    write(&node, 0..3).await;
    ledger.sync();
    write(&node, 3..25).await;
    let taken = next_snapshot(&mut events).await;
    assert!(Some(taken.index) > ledger.restarted().last_applied().map(|id| id.index));
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    assert_eq!(ledger.lines(), lines(0..3));
    let node = start(&cluster, &ledger).await;
    write(&node, 25..26).await;
    assert_eq!(ledger.lines(), lines(0..26));
    assert_eq!(ledger.restored().len(), 1);
}

#[cluster_test(start_paused = true)]
async fn a_machine_ahead_of_its_snapshot_is_given_only_what_it_lacks() {
    let (cluster, node, ledger) = purged().await;
    write(&node, 0..25).await;
    ledger.sync();
    write(&node, 25..28).await;
    succeeds(node.snapshot()).await;
    write(&node, 28..30).await;
    ledger.sync();
    write(&node, 30..33).await;
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    let node = start(&cluster, &ledger).await;
    write(&node, 33..34).await;
    assert_eq!(ledger.lines(), lines(0..34));
    assert_eq!(ledger.restored(), []);
}

#[cluster_test(start_paused = true)]
async fn a_machine_whose_disk_is_new_begins_with_the_snapshot() {
    let (cluster, node, ledger) = purged().await;
    write(&node, 0..25).await;
    succeeds(node.snapshot()).await;
    succeeds(node.shutdown()).await;
    drop(ledger);
    let ledger = Ledger::default();
    let node = start(&cluster, &ledger).await;
    write(&node, 25..26).await;
    assert_eq!(ledger.lines(), lines(0..26));
}

#[cluster_test(start_paused = true)]
async fn a_machine_is_not_restored_from_a_snapshot_that_adds_only_an_election() {
    let (mut cluster, node, ledger) = purged().await;
    cluster.config.trailing_entries = 5; // The log shows that no command is missing.
    write(&node, 0..3).await;
    ledger.sync();
    succeeds(node.shutdown()).await;
    let node = start(&cluster, &ledger).await;
    let elected = node.read_barrier(raft_core::ReadMode::Linearizable);
    succeeds(elected).await;
    let snapshot = succeeds(node.snapshot()).await;
    assert!(snapshot.id().index > ledger.last_applied().unwrap().index);
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    let node = start(&cluster, &ledger).await;
    write(&node, 3..4).await;
    assert_eq!((ledger.lines(), ledger.restored()), (lines(0..4), vec![]));
}
