//! The checks of a node before it starts.

use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::{ChainLink, ClusterId, LogId, LogIndex, Term};
use raft_core::memory::Network;
use raft_core::node::StartError;
use raft_core::store::StableRecord;
use raft_core::{HardState, Identity};
use raft_test_support::{
    AlteredTransport, BOOKS, Book, Cluster, Disk, Ledger, assert_matches, assert_says,
    cluster_test, members, soon, succeeds,
};
use tokio::time::Instant;

use crate::fixtures::commands;

#[cluster_test(start_paused = true)]
async fn stores_of_another_node_or_cluster_are_rejected() {
    let mut cluster = Cluster::stopped(3).await;
    let other_node = cluster.builder(2, Book::new()).disk(&cluster.disks[&1]);
    let error = other_node.start().await.unwrap_err();
    assert_matches!(error, StartError::WrongIdentity { .. });
    assert_says(&error, "belong to node 1");
    let other_cluster = cluster
        .builder(1, Book::new())
        .cluster(ClusterId::from_name("another"));
    let error = other_cluster.start().await.unwrap_err();
    assert_matches!(error, StartError::WrongIdentity { .. });
    cluster.start_node(1).await;
}

#[cluster_test(start_paused = true)]
async fn a_node_keeps_its_incarnation_and_a_wiped_one_gets_another() {
    let mut cluster = Cluster::start(1).await;
    let first = cluster.node(1).identity();
    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    assert_eq!(cluster.node(1).identity(), first);
    cluster.stop_node(1).await;
    cluster.disks.insert(1, Disk::default());
    cluster.start_node(1).await;
    assert_ne!(cluster.node(1).identity(), first);
}

#[cluster_test]
async fn settings_that_contradict_each_other_are_refused() {
    let mut config = Config::default();
    config.election_timeout = Duration::from_millis(1);
    let builder = Cluster::unstarted(1).builder_that_joins(1, Book::new());
    let error = builder.config(config).start().await.unwrap_err();
    assert_matches!(error, StartError::Config(_));
}

#[cluster_test]
async fn a_transport_that_cannot_start_is_named() {
    let cluster = Cluster::unstarted(1);
    let builder = cluster
        .builder(1, Book::new())
        .transport(cluster.network.transport(2));
    let error = builder.start().await.unwrap_err();
    assert_matches!(error, StartError::Transport { .. });
}

#[cluster_test]
async fn data_without_an_identity_is_rejected() {
    let disk = Disk::default();
    let entries = commands(ChainLink::ORIGIN, 1, 1);
    assert_eq!(entries[0].index(), LogIndex::FIRST);
    let mut stores = disk.open_replica();
    stores.log.append(&entries).unwrap();
    stores.log.sync().unwrap();
    drop(stores);
    let builder = Cluster::unstarted(1)
        .builder_that_joins(1, Book::new())
        .disk(&disk);
    let error = builder.start().await.unwrap_err();
    assert_matches!(error, StartError::NoIdentity { .. });
}

#[cluster_test(
    start_paused = true,
    lone = "a host has no replica before it is invited"
)]
async fn a_node_without_a_membership_waits_and_never_campaigns() {
    let builder = Cluster::unstarted(1).builder_that_joins(1, Book::new());
    let node = builder.start().await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    let status = node.status().await.unwrap();
    assert_eq!(status.raft.hard_state.term, Term::ZERO);
    assert!(status.raft.membership.voters().is_empty());
}

/// When the first initial membership has become entry one, a second one changes nothing.
#[cluster_test(start_paused = true)]
async fn an_initial_membership_counts_only_on_empty_stores() {
    let (mut cluster, _) = Cluster::with_lines(1, 0..1).await;
    cluster.stop_node(1).await;
    cluster
        .start_by(1, |it, book| {
            it.builder(1, book).initial_membership(members(2))
        })
        .await;
    let status = cluster.node(1).status().await.unwrap();
    let membership = status.raft.membership;
    assert_eq!(membership.voters(), members(1).voters());
}

#[cluster_test(start_paused = true)]
async fn a_machine_that_keeps_its_state_goes_on_where_it_was_or_is_rejected() {
    let mut cluster = Cluster::start(1).await;
    cluster.leader().await;
    let applied = cluster.node(1).propose("a").await.unwrap();
    cluster.stop_node(1).await;
    let start = |id| cluster.builder(1, Ledger::claiming(id)).start();
    let ahead = LogId::new(applied.id.term, applied.id.index.plus(50));
    let other = LogId::new(applied.id.term.next(), applied.id.index);
    for wrong in [ahead, other] {
        let error = start(wrong).await.unwrap_err();
        assert_matches!(error, StartError::MachineAhead { .. });
    }
    let node = start(applied.id).await.unwrap();
    // The only voter leads at once, and applies its first entry.
    let began = Instant::now();
    let status = succeeds(node.wait_for(|it| it.raft.applied > applied.id.index)).await;
    assert!(began.elapsed() < cluster.config.election_timeout);
    assert_eq!(status.raft.applied, applied.id.index.next());
}

/// Far more entries than any queue of the node holds, without a snapshot. The test runs in real
/// time, because a thread has much to do.
#[cluster_test]
async fn a_long_log_is_replayed_in_pieces() {
    const LINES: usize = 20_000;
    let mut config = Config::default();
    config.applying_bytes_max = 4_096;
    config.cached_bytes_max = 8_192;
    for book in BOOKS {
        let mut cluster = Cluster::start_with(1, config.clone(), book).await;
        cluster.leader().await;
        let lines: Vec<_> = (0..LINES).map(|line| format!("{line}").into()).collect();
        for result in soon(cluster.node(1).propose_many(lines)).await {
            result.unwrap();
        }
        cluster.stop_node(1).await;
        cluster.start_node(1).await;
        cluster.book(1).has(LINES).await;
        let lines = cluster.book(1).lines();
        assert!((0..LINES).all(|line| lines[line] == line.to_string()));
        cluster.write_at_leader(0..1).await;
    }
}

#[cluster_test]
async fn entries_that_the_transport_cannot_carry_are_rejected_at_the_start() {
    let start = |entry_bytes_max, append_bytes_max| {
        let mut config = Config::default();
        config.entry_bytes_max = entry_bytes_max;
        config.append_bytes_max = append_bytes_max;
        let mut transport = AlteredTransport::new(Network::new().transport(1));
        transport.bytes_max = Some(1 << 20);
        let builder = Cluster::unstarted(1)
            .builder(1, Book::new())
            .transport(transport);
        builder.config(config).start()
    };
    for (entry, append) in [(1 << 20, 1_000), (1_000, 1 << 20)] {
        let error = start(entry, append).await.unwrap_err();
        assert_says(error, "frame_max");
    }
    start((1 << 20) - 1_000, 1_000).await.unwrap();
}

/// A program uses this to decide whether to bootstrap a group or to join one.
#[cluster_test(
    start_paused = true,
    lone = "a host has no replica before it is invited"
)]
async fn stores_have_a_state_once_a_node_was_bootstrapped_or_has_joined() {
    let cluster = Cluster::unstarted(2);
    for id in 1..=2 {
        assert!(!cluster.disks[&id].open_replica().has_state().unwrap());
    }
    let founds = cluster
        .builder(1, Book::new())
        .initial_membership(members(1));
    let waits = cluster.builder_that_joins(2, Book::new());
    for node in [founds.start().await.unwrap(), waits.start().await.unwrap()] {
        succeeds(node.shutdown()).await;
    }
    assert!(cluster.disks[&1].open_replica().has_state().unwrap());
    // The stores know their owner, and an initial membership would still be used.
    let stores = cluster.disks[&2].open_replica();
    assert!(Identity::load(stores.stable.as_ref()).unwrap().is_some());
    assert!(!stores.has_state().unwrap());
    // A term alone is a state, because the node may have voted.
    let mut stores = Disk::default().open_replica();
    let voted = HardState {
        term: Term::new(1),
        vote: None,
    };
    voted.save(stores.stable.as_mut()).unwrap();
    assert!(stores.has_state().unwrap());
}
