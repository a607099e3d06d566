//! Nodes whose stores were corrupt and rebuilt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::config::Config;
use raft_core::id::{LogId, NodeId, RecoveryEpoch};
use raft_core::node::{Node, NodeEvent, ReadMode, StartError, TransferTarget};
use raft_core::store::{StableRecord, StoreError, Stores, begin_new_incarnation};
use raft_core::{FormerIncarnations, Identity};
use raft_test_support::{
    Book, Cluster, Disk, Ledger, assert_matches, cluster_test, event, happens, in_memory,
    known_leader, lines, on_log_read, soon, succeeds,
};

/// Replaces the stores of node `id` by new ones, which know whose they are.
pub(super) fn rebuild(cluster: &mut Cluster, id: u64) {
    let old = cluster.disks[&id].open_replica();
    let identity = Identity::load(&*old.stable).unwrap();
    let before = FormerIncarnations::load(&*old.stable).unwrap();
    drop(old);
    let renewed = Disk::default();
    let former = FormerIncarnations::new(identity, before, "rot");
    former.save(&mut *renewed.open_replica().stable).unwrap();
    cluster.disks.insert(id, renewed);
}

/// Waits for a leader, and reads everything that it has.
async fn has_all(node: &Node) {
    known_leader(node).await;
    let applied = node.read_barrier(ReadMode::Linearizable);
    succeeds(applied).await;
}

async fn is_repaired(node: &Node) {
    let mut events = node.events();
    let status = node.status().await.unwrap();
    if status.raft.rebuilding.is_some() {
        happens(&mut events, |event| matches!(event, NodeEvent::Rebuilt)).await;
    }
}

#[cluster_test(start_paused = true)]
async fn a_corrupt_voter_says_so_abstains_and_is_a_voter_again() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let victim = cluster.other_than(leader);
    cluster.write(leader, 0..5).await;

    cluster.stop_node(victim).await;
    rebuild(&mut cluster, victim);
    cluster.network.isolate(victim);
    cluster.start_node(victim).await;

    // While the node is alone, it reports that it is being rebuilt, and does not found a group.
    let node = cluster.node(victim).clone();
    let mut events = node.events();
    node.campaign();
    let status = node.status().await.unwrap();
    let repairing = status.raft.rebuilding.unwrap();
    assert_eq!(
        (repairing.reason.as_str(), repairing.unknown),
        ("rot", false)
    );
    assert_eq!(status.raft.last, LogId::ORIGIN);
    cluster.write(leader, 5..10).await;

    cluster.network.heal();
    let reason = event(&mut events, |event| match event {
        NodeEvent::Rebuilding { reason } => Some(reason.clone()),
        _ => None,
    });
    assert_eq!(reason.await, "rot");
    happens(&mut events, |event| {
        assert!(!matches!(event, NodeEvent::IncarnationSuperseded { .. }));
        matches!(event, NodeEvent::Rebuilt)
    })
    .await;

    let status = node.status().await.unwrap();
    assert_eq!(
        (status.raft.rebuilding, status.raft.superseded_by),
        (None, None)
    );
    let own = status.identity.incarnation;
    assert!(status.raft.membership.admits(NodeId::new(victim), own));

    // Now the group needs the disk and the vote of this node.
    let other = (1..=3).find(|id| *id != leader && *id != victim).unwrap();
    cluster.stop_node(other).await;
    cluster.write(leader, 10..15).await;
    cluster.book(victim).reaches(&lines(0..15)).await;

    // After a restart the node has nothing to repair.
    cluster.stop_node(victim).await;
    cluster.start_node(victim).await;
    let status = cluster.node(victim).status().await.unwrap();
    assert_eq!(status.raft.rebuilding, None);
}

/// The disks of the group are corrupted one after the other, and no acknowledged write is lost.
#[cluster_test(start_paused = true)]
async fn one_disk_after_the_other_may_rot() {
    let mut cluster = Cluster::start(3).await;
    let mut written = 0;
    for victim in 1..=3 {
        cluster.write_at_leader(written..written + 5).await;
        cluster.stop_node(victim).await;
        rebuild(&mut cluster, victim);
        cluster.start_node(victim).await;
        is_repaired(cluster.node(victim)).await;
        written += 5;
    }
    cluster.write_at_leader(written..written + 1).await;
    cluster.all_reach(&lines(0..written + 1)).await;
}

#[cluster_test(start_paused = true)]
async fn rebuilt_stores_keep_their_owner() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop_node(3).await;
    rebuild(&mut cluster, 3);
    cluster.stop_node(2).await;
    let builder = cluster.builder(2, Book::new());
    let error = builder.disk(&cluster.disks[&3]).start().await;
    let error = error.unwrap_err();
    assert_matches!(error, StartError::WrongIdentity { .. });
    assert!(!error.is_damage());
}

/// The snapshot of an earlier epoch belongs to a history that the later epoch may have replaced.
#[cluster_test(
    start_paused = true,
    lone = "a host takes the epoch from its invitation"
)]
async fn rebuilt_stores_with_a_snapshot_stay_in_their_epoch() {
    for keeps in [true, false] {
        let (mut cluster, _) = Cluster::with_lines(3, 0..3).await;
        has_all(cluster.node(3)).await;
        let (meta, bytes) = in_memory(succeeds(cluster.node(3).create_backup()).await);
        cluster.stop_node(3).await;
        rebuild(&mut cluster, 3);
        if keeps {
            let stores = cluster.disks[&3].open_replica();
            let mut sink = stores.snapshots.create(&meta.snapshot.header).unwrap();
            std::io::copy(&mut bytes.as_slice(), &mut sink).unwrap();
            sink.finish().unwrap();
        }
        let later = RecoveryEpoch::new(1);
        let builder = cluster.builder(3, Book::new());
        let node = builder.recovery_epoch(later).start().await.unwrap();
        let epoch = node.status().await.unwrap().identity.epoch;
        assert_eq!(epoch == later, !keeps);
        succeeds(node.shutdown()).await;
    }
}

/// The state machine has stored everything on its own disk, and the log is lost.
#[cluster_test(start_paused = true)]
async fn a_machine_that_outlived_its_log_is_given_nothing_twice() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let victim = cluster.other_than(leader);
    cluster.stop_node(victim).await;
    let ledger = Ledger::default();
    let node = cluster.start_machine(victim, ledger.clone()).await;
    cluster.write(leader, 0..20).await;
    has_all(&node).await;
    assert_eq!(ledger.lines(), lines(0..20));
    ledger.sync();
    succeeds(node.shutdown()).await;
    rebuild(&mut cluster, victim);
    let ledger = ledger.restarted();
    let node = cluster.start_machine(victim, ledger.clone()).await;
    is_repaired(&node).await;
    cluster.write(leader, 20..25).await;
    has_all(&node).await;
    assert_eq!(ledger.lines(), lines(0..25));
    // The node takes snapshots of its state like any other node.
    assert!(soon(node.snapshot()).await.is_ok());
}

/// Makes the records of the log corrupt while `rotten` is set.
fn rotting(stores: Stores, rotten: Arc<AtomicBool>) -> Stores {
    on_log_read(stores, move |reader, range, bytes_max| {
        match rotten.load(Ordering::SeqCst) {
            true => Err(StoreError::damaged("rotting", "an entry", &"told to be")),
            false => reader.read(range, bytes_max),
        }
    })
}

/// A leader reads corrupt data when a follower needs an old entry. The others continue, and restore
/// the data.
#[cluster_test(start_paused = true)]
async fn corruption_that_a_running_node_reads_stops_it_and_it_comes_back() {
    let mut config = Config::default();
    config.cached_bytes_max = 1;
    let mut cluster = Cluster::start_with(3, config, Book::new).await;
    let victim = 1;
    cluster.stop_node(victim).await;

    let rotten = Arc::new(AtomicBool::new(false));
    let is_rotten = Arc::clone(&rotten);
    let hook = move |stores| rotting(stores, Arc::clone(&is_rotten));
    cluster
        .start_by(victim, |it, book| it.builder(victim, book).stores(hook))
        .await;
    has_all(cluster.node(victim)).await;

    let leader = cluster.leader().await;
    if leader != victim {
        let to = TransferTarget::Node(NodeId::new(victim));
        succeeds(cluster.node(leader).transfer_leadership(to)).await;
    }
    cluster.stop_node(2).await;
    cluster.write(victim, 0..20).await;

    rotten.store(true, Ordering::SeqCst);
    cluster.start_node(2).await;
    let node = cluster.members.remove(&victim).unwrap().node().clone();
    let reason = soon(node.stopped()).await;
    assert!(reason.is_damage(), "{reason}");
    drop(node);

    cluster.write_at_leader(20..25).await;
    rebuild(&mut cluster, victim);
    cluster.start_node(victim).await;
    is_repaired(cluster.node(victim)).await;
    cluster.all_reach(&lines(0..25)).await;
}

/// A node keeps its log and continues with a new incarnation, also after a crash between the two
/// steps.
#[cluster_test(start_paused = true)]
async fn a_new_incarnation_with_the_old_log_gets_the_vote_back() {
    for is_cut in [false, true] {
        let mut cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let renewed = cluster.other_than(leader);
        cluster.write(leader, 0..5).await;
        cluster.book(renewed).has(5).await;
        let before = cluster.node(renewed).identity();
        cluster.stop_node(renewed).await;
        let mut stable = cluster.disks[&renewed].open_replica().stable;
        if is_cut {
            let former = FormerIncarnations::new(Some(before), None, "old");
            former.save(&mut *stable).unwrap();
        } else {
            begin_new_incarnation(&mut *stable, "old").unwrap();
        }
        drop(stable);
        cluster.start_node(renewed).await;
        let now = cluster.node(renewed).identity();
        assert_ne!(now.incarnation, before.incarnation);
        is_repaired(cluster.node(renewed)).await;
        let third = (1..=3).find(|id| *id != leader && *id != renewed).unwrap();
        cluster.stop_node(third).await;
        cluster.write(leader, 5..10).await;
        cluster.book(renewed).has(10).await;
    }
}
