//! Machines on disk whose log is purged without a snapshot, and whose snapshots are checkpoints.

use std::io::{Cursor, Read};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::LogId;
use raft_core::internal::cluster::StateRepair;
use raft_core::node::{BackupDescription, NodeEvent, ReadError};
use raft_core::sessions::{SessionLimits, execute_named};
use raft_core::snapshot::SnapshotMeta;
use raft_core::time::ClusterTime;
use raft_core::typed::DurableStateMachine;
use raft_core::{
    Committed, MembershipChange, Node, ReadMode, SnapshotView, StartError, StateMachine,
    StateMachineError, codec,
};
use raft_test_support::{
    Book, Cluster, Disk, Shelf, add_voter, assert_matches, cluster_test, event, fails,
    found_if_new, soon, succeeds, until,
};

/// Empty stores for a sole voter and a learner. Each purges its whole log after every entry.
fn place() -> Cluster {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.snapshot_entries = 1;
    cluster.config.trailing_entries = 0;
    cluster.config.snapshots_retained = 1;
    cluster
}

async fn start(cluster: &Cluster, machine: impl StateMachine) -> Node {
    let node = cluster.builder(1, machine).start().await.unwrap();
    found_if_new(&node).await;
    let mut leadership = node.watch();
    let elected = leadership.wait_for(|now| now.leader.is_some());
    drop(soon(elected).await.unwrap());
    let caught_up = node.read_barrier(ReadMode::Linearizable);
    soon(caught_up).await.unwrap();
    node
}

/// Applies a command once, and waits until the log is purged through it. Returns the response.
async fn add(node: &Node, name: u128) -> u64 {
    let (limits, within) = (SessionLimits::default(), Duration::from_secs(60));
    let mut events = node.events();
    let response = execute_named(node, name, Vec::new(), limits, ClusterTime::ZERO, within);
    let response = codec::decode("response", &soon(response).await.unwrap()).unwrap();
    let last = node.status().await.unwrap().raft.last.index;
    event(&mut events, |event| match event {
        NodeEvent::SnapshotTaken(meta) if meta.id().index >= last => Some(()),
        _ => None,
    })
    .await;
    assert_eq!(node.status().await.unwrap().raft.purged, last);
    response
}

#[cluster_test(start_paused = true)]
async fn the_log_is_purged_and_the_node_restarts_without_a_snapshot() {
    let (cluster, shelf) = (place(), Shelf::new(true));
    for name in 1..=3 {
        let node = start(&cluster, shelf.machine()).await;
        assert_eq!(u128::from(add(&node, name).await), name);
        assert_eq!(add(&node, 1).await, 1);
        soon(node.shutdown()).await.unwrap();
    }
    // The only one is the group's first state.
    assert_eq!(shelf.snapshots_and_restores(), (1, 0));
    let stored = cluster.disks[&1].open_replica().snapshots.list().unwrap();
    assert!(stored.iter().all(|meta| meta.size < 999), "{stored:?}");
}

#[cluster_test(start_paused = true)]
async fn a_subscription_finds_the_sessions_in_a_placeholder() {
    let node = start(&place(), Shelf::new(true).machine()).await;
    add(&node, 1).await;
    let retry = node.status().await.unwrap().raft.last.index.next();
    let mut subscription = node.subscribe(retry, u64::MAX);
    let (limits, within) = (SessionLimits::default(), Duration::from_secs(60));
    for name in [1, 2] {
        let response = execute_named(&node, name, Vec::new(), limits, ClusterTime::ZERO, within);
        soon(response).await.unwrap();
    }
    let first = soon(subscription.next()).await.unwrap();
    assert_eq!(first.id.index, retry.next());
}

#[cluster_test(start_paused = true)]
async fn a_machine_that_has_lost_its_durable_state_is_corrupt() {
    let cluster = place();
    let node = start(&cluster, Shelf::new(true).machine()).await;
    add(&node, 1).await;
    soon(node.shutdown()).await.unwrap();
    let started = cluster.builder(1, Shelf::new(true).machine()).start().await;
    let Err(StartError::Store(error)) = started else {
        panic!("{started:?}");
    };
    assert!(
        error.is_damage() && error.to_string().contains("now it is empty"),
        "{error}"
    );
}

#[cluster_test(start_paused = true)]
async fn a_member_without_its_state_votes_until_it_has_the_leaders_snapshot() {
    let mut cluster = place();
    let first = start(&cluster, Shelf::new(true).machine()).await;
    cluster.disks.insert(2, Disk::default());
    cluster
        .start_by(2, |it, _| {
            it.builder_that_joins(2, Shelf::new(true).machine())
        })
        .await;
    succeeds(first.change_membership(add_voter(2))).await;
    add(&first, 1).await;
    let last = succeeds(first.status()).await.raft.last.index;
    succeeds(cluster.node(2).wait_for(|it| it.raft.purged == last)).await;
    let identity = cluster.node(2).identity();
    cluster.stop_node(2).await;

    // This command commits as soon as the member returns, which is before it has a state.
    let limits = SessionLimits::default();
    let within = Duration::from_millis(100);
    let command = execute_named(&first, 2, Vec::new(), limits, ClusterTime::ZERO, within);
    fails(command).await;
    succeeds(first.wait_for(|it| it.raft.leadership.leader.is_none())).await;

    let empty = Shelf::new(true);
    let error = fails(cluster.builder_that_joins(2, empty.machine()).start()).await;
    let stand_in = StateRepair::after_start(&error).unwrap().fault.stand_in();
    let second = succeeds(cluster.builder_that_joins(2, stand_in).start()).await;
    assert_matches!(
        fails(second.read_barrier(ReadMode::Local)).await,
        ReadError::Repairing
    );
    let reason = soon(second.stopped()).await;
    assert!(StateRepair::after_stop(&reason).unwrap().has_replacement);
    drop(second);

    let second = succeeds(cluster.builder_that_joins(2, empty.machine()).start()).await;
    until(
        async || second.read_barrier(ReadMode::Linearizable).await,
        Result::is_ok,
    )
    .await
    .unwrap();
    assert_eq!((empty.count(), second.identity()), (2, identity));
}

#[cluster_test(start_paused = true)]
async fn a_new_member_gets_a_snapshot_that_is_taken_for_it() {
    for (sender_knows, receiver_knows) in [(true, true), (true, false), (false, true)] {
        let (mut cluster, shelf) = (place(), Shelf::new(sender_knows));
        let leader = start(&cluster, shelf.machine()).await;
        for name in 1..=3 {
            add(&leader, name).await;
        }
        let (before, _) = shelf.snapshots_and_restores();
        shelf.calls.declines.store(true, Relaxed);
        cluster.disks.insert(2, Disk::default());
        let copy = Shelf::new(receiver_knows);
        cluster
            .start_by(2, |it, _| it.builder_that_joins(2, copy.machine()))
            .await;
        let change = MembershipChange::new().add_learner(2, "memory:2");
        soon(leader.change_membership(change)).await.unwrap();
        let last = leader.status().await.unwrap().raft.last.index;
        let member = cluster.members[&2].replica().await;
        let read = ReadMode::AtLeast(last);
        soon(async { while member.read_barrier(read).await.is_err() {} }).await;
        // A store on a disk keeps a copy of the database that is replaced.
        let (kept, restores) = copy.snapshots_and_restores();
        assert!(kept <= 1, "{kept} snapshots");
        assert_eq!((copy.count(), restores), (3, 1));
        assert_eq!(shelf.snapshots_and_restores(), (before + 1, 0));
        soon(member.shutdown()).await.unwrap();
        let member = cluster.builder_that_joins(2, copy.machine());
        member.start().await.unwrap();
        assert_eq!(copy.snapshots_and_restores(), (kept, 1));
    }
}

#[cluster_test(start_paused = true)]
async fn a_backup_has_the_state_although_a_placeholder_is_at_its_entry() {
    let other = start(&place(), Shelf::new(true).machine()).await;
    for name in 1..=3 {
        add(&other, name).await;
    }
    let (description, mut reader) = soon(other.create_backup()).await.unwrap();
    let mut backup = Vec::new();
    reader.read_to_end(&mut backup).unwrap();

    let (cluster, shelf) = (place(), Shelf::new(true));
    let node = start(&cluster, shelf.machine()).await;
    add(&node, 9).await;
    let restored = node.restore_backup(description, Cursor::new(backup));
    soon(restored).await.unwrap();
    soon(node.shutdown()).await.unwrap();
    let node = start(&cluster, shelf.machine()).await;
    assert_eq!((add(&node, 2).await, add(&node, 9).await), (2, 4));
}

#[cluster_test(start_paused = true)]
async fn a_database_that_has_outlived_its_log_becomes_the_state_of_a_new_cluster() {
    let mut survivor = Shelf::new(true);
    let node = start(&place(), survivor.machine()).await;
    add(&node, 1).await;
    add(&node, 2).await;
    soon(node.shutdown()).await.unwrap();
    let machine = survivor.machine().last_applied().unwrap();
    let mut file = Vec::new();
    survivor.snapshot().unwrap().write(&mut file).unwrap();
    let description = BackupDescription::of_raw(file.as_slice(), machine.index).unwrap();
    let node = start(&place(), Shelf::new(true).machine()).await;
    let restored = node.restore_backup(description, Cursor::new(file));
    soon(restored).await.unwrap();
    assert_eq!(add(&node, 3).await, 3);
}

/// Returns a placeholder although it stores nothing.
struct Forgetful(Book);

impl StateMachine for Forgetful {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.0.apply(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.0.snapshot()
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::placeholder())
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.0.restore(meta, from)
    }

    fn last_applied(&self) -> Option<LogId> {
        None
    }
}

#[cluster_test(start_paused = true)]
async fn a_placeholder_counts_only_if_the_machine_reports_its_entry_as_applied() {
    let cluster = place();
    let node = start(&cluster, Forgetful(Book::new())).await;
    let mut events = node.events();
    let written = soon(node.propose("kept")).await.unwrap().id;
    event(&mut events, |event| match event {
        NodeEvent::SnapshotTaken(meta) if meta.id() == written => Some(()),
        _ => None,
    })
    .await;
    soon(node.shutdown()).await.unwrap();
    let book = Book::new();
    start(&cluster, Forgetful(book.clone())).await;
    assert_eq!(book.lines(), ["kept"]);
}
