//! Taking, sending, receiving and restoring snapshots.

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::node::{Node, NodeEvent, SnapshotError, StartError, StopReason};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::StoreError;
use raft_core::transport::{Inbox, SnapshotReceiver};
use raft_core::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_test_support::{
    AlteredTransport, Book, Cluster, add_learner, add_voter, assert_matches, assert_says,
    cluster_test, count_down, event, fails, found_if_new, id, is_hosted, known_leader, members,
    next_snapshot, on_snapshot_create, on_snapshot_open, soon, succeeds, write_at_once,
};

use crate::fixtures::{header, link};

fn often() -> Config {
    let mut config = Config::default();
    config.snapshot_entries = 10;
    config.trailing_entries = 2;
    config
}

async fn a_lagging_follower_gets_a_snapshot(book: fn() -> Book) {
    let cluster = Cluster::start_with(3, often(), book).await;
    let leader = cluster.write_at_leader(0..1).await;
    let follower = cluster.other_than(leader);
    cluster.network.isolate(follower);
    let mut events = cluster.node(leader).events();
    cluster.write(leader, 1..40).await;
    next_snapshot(&mut events).await;
    let mut received = cluster.node(follower).events();
    cluster.network.heal();
    let from = event(&mut received, |event| match event {
        NodeEvent::SnapshotReceived { from, .. } => Some(*from),
        _ => None,
    })
    .await;
    assert_eq!(from, id(leader));
    cluster.book(follower).has(40).await;
    cluster.write(leader, 40..45).await;
    cluster.book(follower).has(45).await;
    assert_eq!(cluster.book(follower).lines(), cluster.book(leader).lines());
    let status = cluster.node(follower).status().await.unwrap();
    assert!(status.raft.snapshot.is_some());
}

#[cluster_test(start_paused = true)]
async fn a_lagging_follower_gets_a_snapshot_on_its_event_loop() {
    a_lagging_follower_gets_a_snapshot(Book::new).await;
}

#[cluster_test(start_paused = true)]
async fn a_lagging_follower_gets_a_snapshot_on_its_apply_thread() {
    a_lagging_follower_gets_a_snapshot(Book::that_may_block).await;
}

#[cluster_test(start_paused = true)]
async fn a_restart_begins_with_the_snapshot_and_goes_on_with_the_log() {
    let mut cluster = Cluster::start_with(1, often(), Book::new).await;
    cluster.leader().await;
    let mut events = cluster.node(1).events();
    cluster.write(1, 0..25).await;
    let meta = succeeds(cluster.node(1).snapshot()).await;
    while next_snapshot(&mut events).await != meta.id() {}
    cluster.write(1, 25..28).await;
    let before = cluster.stop_node(1).await;
    cluster.start_node(1).await;
    assert!(cluster.book(1).lines().starts_with(&before[..25]));
    cluster.leader().await;
    cluster.book(1).has(28).await;
    assert_eq!(cluster.book(1).lines(), before);
    let status = cluster.node(1).status().await.unwrap();
    assert_eq!(status.raft.snapshot, Some(meta.id()));
    assert!(status.raft.purged.get() > 0, "the log was never purged");
}

#[cluster_test(start_paused = true)]
async fn a_snapshot_on_request_holds_all_that_was_applied() {
    let builder = Cluster::unstarted(1).builder(1, Book::new());
    let node = builder.start().await.unwrap();
    // A host creates a group together with its first leader.
    if !is_hosted() {
        let early = node.snapshot().await;
        // Entry one, the membership, is not applied before there is a leader.
        assert_matches!(early, Err(SnapshotError::NothingApplied));
        succeeds(node.found()).await;
    }
    let applied = node.propose("a").await.unwrap();
    let meta = succeeds(node.snapshot()).await;
    assert_eq!(meta.id(), applied.id);
    let again = succeeds(node.snapshot()).await;
    assert_eq!(again, meta);
}

/// The leader no longer has the old entries in memory, and reads them from its log store.
#[cluster_test(start_paused = true)]
async fn a_follower_behind_the_cache_is_fed_from_the_log() {
    let mut config = Config::default();
    config.cached_bytes_max = 1;
    let cluster = Cluster::start_with(3, config, Book::new).await;
    let leader = cluster.write_at_leader(0..1).await;
    let follower = cluster.other_than(leader);
    cluster.network.isolate(follower);
    cluster.write(leader, 1..40).await;
    cluster.network.heal();
    cluster.book(follower).has(40).await;
    assert_eq!(cluster.book(follower).lines(), cluster.book(leader).lines());
}

/// The node was killed after a leader's snapshot was durable, and before the log was purged.
#[cluster_test(start_paused = true)]
async fn a_snapshot_that_overtook_the_log_is_where_the_log_goes_on() {
    let (mut cluster, _) = Cluster::with_lines(1, 0..5).await;
    let incarnation = cluster.node(1).identity().incarnation;
    cluster.stop_node(1).await;
    let last = link(7, 100, 5);
    let mut header = header(last);
    header.membership = Arc::new(members(1).with_incarnations([(1, incarnation)]));
    let mut sink = cluster.disks[&1]
        .open_replica()
        .snapshots
        .create(&header)
        .unwrap();
    sink.write_all(b"far\nahead").unwrap();
    sink.finish().unwrap();
    cluster.start_node(1).await;
    assert_eq!(cluster.book(1).lines(), ["far", "ahead"]);
    let status = cluster.node(1).status().await.unwrap();
    assert_eq!(status.raft.purged, last.id.index);
    cluster.leader().await;
    let applied = cluster.node(1).propose("on").await.unwrap();
    assert!(applied.id.index > last.id.index && applied.id.term > last.id.term);
}

#[cluster_test(start_paused = true)]
async fn a_corrupt_snapshot_gives_way_to_the_log_that_still_has_everything() {
    let (mut cluster, _) = Cluster::with_lines(1, 0..5).await;
    let meta = succeeds(cluster.node(1).snapshot()).await;
    cluster.stop_node(1).await;
    let (node, book) = start_spoilt(&cluster, vec![meta.id()]).await.unwrap();
    book.has(5).await;
    node.shutdown().await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn a_corrupt_snapshot_without_which_the_log_is_no_history_is_named() {
    let mut cluster = Cluster::start_with(1, often(), Book::new).await;
    cluster.write_at_leader(0..40).await;
    succeeds(cluster.node(1).snapshot()).await;
    cluster.stop_node(1).await;
    let list = cluster.disks[&1].open_replica().snapshots.list().unwrap();
    let spoilt = list.iter().map(SnapshotMeta::id).collect();
    let error = start_spoilt(&cluster, spoilt).await.unwrap_err();
    assert_matches!(&error, StartError::Store(store) if store.is_damage());
    assert_says(error, &list[0].id().to_string());
}

/// Starts node 1 on stores in which these snapshots cannot be opened, and none can be written.
async fn start_spoilt(cluster: &Cluster, spoilt: Vec<LogId>) -> Result<(Node, Book), StartError> {
    let hook = move |stores| {
        let spoilt = spoilt.clone();
        let stores = on_snapshot_create(stores, |_, _| {
            Err(StoreError::io("spoilt", "create")(
                ErrorKind::StorageFull.into(),
            ))
        });
        on_snapshot_open(stores, move |snapshots, last| {
            if spoilt.contains(&last) {
                let what = last.to_string();
                return Err(StoreError::damaged("spoilt", what, &"told to be"));
            }
            snapshots.open(last)
        })
    };
    let book = Book::new();
    let builder = cluster.builder(1, book.clone()).stores(hook);
    let node = builder.start().await?;
    node.campaign();
    Ok((node, book))
}

#[cluster_test(start_paused = true)]
async fn a_snapshot_that_cannot_be_written_does_not_stop_the_node() {
    let mut cluster = Cluster::start_with(1, often(), Book::new).await;
    cluster.stop_node(1).await;
    let (node, book) = start_spoilt(&cluster, Vec::new()).await.unwrap();
    let mut events = node.events();
    known_leader(&node).await;
    for line in 0..15 {
        node.propose(line.to_string()).await.unwrap();
    }
    let detail = event(&mut events, |event| match event {
        NodeEvent::SnapshotFailed { detail } => Some(detail.clone()),
        _ => None,
    })
    .await;
    assert_says(detail, "spoilt: create failed");
    let error = fails(node.snapshot()).await;
    assert_matches!(error, SnapshotError::Failed(_));
    node.propose("on").await.unwrap();
    assert_eq!(book.lines().len(), 16);
}

#[cluster_test(start_paused = true)]
async fn a_failed_snapshot_is_reported_until_a_retry_succeeds_without_a_write() {
    let cluster = Cluster::unstarted(1);
    let builder = cluster.builder(1, Book::new()).stores(|stores| {
        let failures = AtomicUsize::new(2);
        on_snapshot_create(stores, move |store, header| match count_down(&failures) {
            true => Err(StoreError::io("spoilt", "create")(ErrorKind::Other.into())),
            false => store.create(header),
        })
    });
    let node = succeeds(builder.start()).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    succeeds(node.propose("a")).await;
    let failure = async || node.status().await.unwrap().snapshot_failure;

    fails(node.snapshot()).await;
    for pause in [10, 20] {
        assert_says(failure().await.unwrap(), "spoilt: create failed");
        tokio::time::sleep(Duration::from_secs(pause + 1)).await;
    }

    assert_eq!(failure().await, None);
    assert_eq!(node.status().await.unwrap().counters.snapshots_failed, 2);
}

#[cluster_test(start_paused = true)]
async fn a_group_that_is_seldom_written_takes_its_snapshots_by_time() {
    let minute = Duration::from_secs(60);
    let mut config = Config::default();
    config.snapshot_interval = Some(minute);
    let cluster = Cluster::start_with(1, config, Book::new).await;
    cluster.leader().await;
    let mut events = cluster.node(1).events();
    for lines in [0..3, 3..4] {
        cluster.write(1, lines).await;
        let last = cluster.node(1).status().await.unwrap().raft.applied;
        tokio::time::advance(minute).await;
        assert_eq!(next_snapshot(&mut events).await.index, last);
    }
}

/// A group of three with one line, and the inbox through which the transport of node 1 reaches its
/// replica.
async fn cluster_with_inbox() -> (Cluster, Inbox) {
    let mut cluster = Cluster::unstarted(3);
    let transport = AlteredTransport::new(cluster.network.transport(1));
    let inbox = Arc::clone(&transport.inbox);
    cluster
        .start_by(1, |it, book| it.builder(1, book).transport(transport))
        .await;
    cluster.start_node(2).await;
    cluster.start_node(3).await;
    cluster.write_at_leader(0..1).await;
    cluster.all_have(1).await;
    let inbox = inbox.get().unwrap();
    let hosted = inbox.of_group(cluster.node(1).identity().group);
    let inbox = hosted.as_ref().map_or(inbox, |(_, inbox)| inbox);
    (cluster, inbox.clone())
}

#[cluster_test(start_paused = true)]
async fn a_snapshot_of_a_separate_bootstrap_is_rejected_before_it_is_stored() {
    let (namesake, leader) = Cluster::with_lines(3, 0..20).await;
    let foreign = succeeds(namesake.node(leader).snapshot()).await;
    let (_cluster, inbox) = cluster_with_inbox().await;
    let offered = inbox.receive_snapshot(id(2), Term::new(100), foreign);
    assert_says(offered.unwrap_err(), "bootstrap id");
}

#[cluster_test(start_paused = true)]
async fn a_snapshot_that_is_arriving_at_a_shutdown_neither_locks_nor_changes_the_store() {
    let (mut cluster, inbox) = cluster_with_inbox().await;
    let mut ahead = succeeds(cluster.node(1).snapshot()).await;
    ahead.header.last.id.index = LogIndex::new(1_000);
    let offered = inbox.receive_snapshot(id(2), Term::new(100), ahead);
    let Ok(SnapshotReceiver::Wanted(mut arriving)) = offered else {
        panic!("the node does not take the snapshot");
    };

    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    assert_says(arriving.write(b"x").unwrap_err(), "its replica has stopped");
}

/// A state of 12 MiB that no command changes.
struct Ballast;

impl StateMachine for Ballast {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(vec![0; 12 << 20]))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }
}

#[cluster_test(
    start_paused = true,
    memory = "the default threshold needs many entries"
)]
async fn by_default_small_writes_beside_a_large_state_cause_fewer_snapshots() {
    let cluster = Cluster::unstarted(1);
    let node = cluster.start_machine(1, Ballast).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    let mut events = node.events();
    for _ in 0..55 {
        write_at_once(&node, 0..5_000).await;
    }
    let first = next_snapshot(&mut events).await.index.get();
    let second = next_snapshot(&mut events).await.index.get();
    assert!(first < 110_000, "{first}");
    // 70 % of the state, in entries of about 60 bytes.
    assert!(second - first > 120_000, "{first}, {second}");
}

#[cluster_test(start_paused = true)]
async fn the_snapshot_of_a_fork_stops_its_receiver_and_is_not_stored() {
    let mut cluster = Cluster::start(1).await;
    let leader = cluster.leader().await;
    cluster.write(leader, 0..1).await;
    let alone = succeeds(cluster.node(1).status()).await.raft.last.index;
    cluster.join(2).await;
    succeeds(cluster.node(1).change_membership(add_voter(2))).await;
    cluster.write(1, 1..5).await;
    cluster.all_have(5).await;
    cluster.stop_node(2).await;
    cluster.stop_node(1).await;

    // Node 1 returns with the log from the time when it was the only voter.
    let mut stores = cluster.disks[&1].open_replica();
    stores.log.truncate_suffix(alone.next()).unwrap();
    stores.log.sync().unwrap();
    drop(stores);
    cluster.config.trailing_entries = 0;
    cluster.start_node(1).await;
    cluster.write_at_leader(100..130).await;
    succeeds(cluster.node(1).snapshot()).await;

    cluster
        .start_by(2, |it, book| it.builder_that_joins(2, book))
        .await;
    let receiver = cluster.node(2).clone();
    succeeds(cluster.node(1).change_membership(add_learner(2))).await;
    assert_matches!(soon(receiver.stopped()).await, StopReason::Fault(_));
    assert_eq!(cluster.disks[&2].snapshots().list().unwrap(), []);
}
