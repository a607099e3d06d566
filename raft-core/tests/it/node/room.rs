//! Snapshots that keep a disk from filling, free a full one, or do not fit.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::Mutex;
use raft_core::node::NodeEvent;
use raft_core::snapshot::SnapshotMeta;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{Node, ReadMode, SnapshotView, StateMachine, StoreError};
use raft_test_support::{
    Cluster, Disk, Last, add_learner, cluster_test, count_down, found_if_new, happens, leads,
    next_snapshot, on_snapshot_create, succeeds, until,
};

const MIB: u64 = 1 << 20;
const MUCH: u64 = 1 << 40;

fn with_free(bytes: u64) -> Cluster {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.disk_reserve = 64 * MIB;
    cluster.disks[&1].set_free_bytes(bytes);
    cluster
}

async fn lead(node: Node) -> Node {
    found_if_new(&node).await;
    leads(&node).await;
    until(
        async || node.status().await.unwrap().disk_free,
        Option::is_some,
    )
    .await;
    node
}

async fn start(cluster: &Cluster, machine: impl StateMachine) -> Node {
    lead(succeeds(cluster.builder(1, machine).start()).await).await
}

async fn log_mebibytes(node: &Node, count: usize) {
    for _ in 0..4 * count {
        succeeds(node.propose(vec![0; 256 << 10])).await;
    }
}

fn snapshot_sizes(cluster: &Cluster) -> Vec<u64> {
    let stored = cluster.disks[&1].snapshots().list().unwrap();
    stored.iter().map(|meta| meta.size).collect()
}

async fn take_two_snapshots(node: &Node) {
    for _ in 0..2 {
        succeeds(node.propose("small")).await;
        succeeds(node.snapshot()).await;
    }
}

#[cluster_test]
async fn a_snapshot_is_taken_while_it_still_fits_and_in_the_place_of_the_fallback() {
    let cluster = with_free(66 * MIB);
    let found = Arc::new(Mutex::new(Vec::new()));
    let counts = Arc::clone(&found);
    let builder = cluster.builder(1, Last::default()).stores(move |stores| {
        let counts = Arc::clone(&counts);
        on_snapshot_create(stores, move |store, header| {
            counts.lock().push(store.list()?.len());
            store.create(header)
        })
    });
    let node = lead(succeeds(builder.start()).await).await;
    take_two_snapshots(&node).await;

    let mut events = node.events();
    log_mebibytes(&node, 2).await;
    let last = next_snapshot(&mut events).await;

    until(
        async || node.status().await.unwrap().raft.purged,
        |purged| *purged >= last.index,
    )
    .await;
    assert_eq!(*found.lock(), [0, 1, 1]);
}

#[cluster_test]
async fn a_full_disk_keeps_one_snapshot() {
    let cluster = with_free(MUCH);
    let node = start(&cluster, Last::default()).await;
    take_two_snapshots(&node).await;
    assert_eq!(snapshot_sizes(&cluster).len(), 2);

    cluster.disks[&1].set_free_bytes(0);
    until(async || snapshot_sizes(&cluster), |it| it.len() == 1).await;
}

#[cluster_test]
async fn a_snapshot_that_fails_on_a_full_disk_is_repeated_without_a_write() {
    let cluster = with_free(MUCH);
    let builder = cluster.builder(1, Last::default()).stores(|stores| {
        let failures = AtomicUsize::new(1);
        on_snapshot_create(stores, move |store, header| match count_down(&failures) {
            true => Err(StoreError::io("snapshots", "create")(
                io::ErrorKind::StorageFull.into(),
            )),
            false => store.create(header),
        })
    });
    let node = lead(succeeds(builder.start()).await).await;
    log_mebibytes(&node, 2).await;

    let mut events = node.events();
    cluster.disks[&1].set_free_bytes(0);
    happens(&mut events, |it| {
        matches!(it, NodeEvent::SnapshotFailed { .. })
    })
    .await;
    next_snapshot(&mut events).await;
}

/// A state that counts as on disk, and purges the log behind placeholders. Clones share it.
#[derive(Clone, Default)]
struct Database(Last);

impl DurableStateMachine for Database {
    type Command = ();
    type Response = ();

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        batch.run(|_, ()| Ok(())).map(drop)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(Vec::new())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(self.0.snapshot()?)
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(SnapshotView::placeholder())
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
        _: Records,
    ) -> Result<(), DurableError> {
        Ok(self.0.restore(meta, from)?)
    }
}

fn state() -> Last {
    Last::of("", 3 << 20)
}

/// A leader with this free space, whose state is in no log and no snapshot.
async fn with_purged_log(free: u64) -> (Cluster, Node) {
    let mut cluster = with_free(free);
    cluster.config.snapshot_entries = 1;
    cluster.config.trailing_entries = 0;
    cluster.config.snapshots_retained = 1;

    let node = start(&cluster, Durable::open(Database(state())).unwrap()).await;
    // The snapshot at the bootstrap is a whole one, if it fits. A later entry replaces it by a
    // placeholder.
    let purged = async || {
        for change in [add_learner(9), raft_test_support::remove(9)] {
            node.change_membership(change).await.unwrap();
        }
        node.status().await.unwrap().raft.purged
    };
    until(purged, |it| it.get() > 2).await;
    (cluster, node)
}

/// Adds a learner with this free space, and returns its state.
async fn join(cluster: &mut Cluster, leader: &Node, free: u64) -> Last {
    cluster.disks.insert(2, Disk::default());
    cluster.disks[&2].set_free_bytes(free);

    let copy = Database::default();
    let machine = Durable::open(copy.clone()).unwrap();
    cluster
        .start_by(2, |it, _| it.builder_that_joins(2, machine))
        .await;
    until(
        async || leader.change_membership(add_learner(2)).await,
        Result::is_ok,
    )
    .await
    .unwrap();
    copy.0
}

#[cluster_test]
async fn a_leader_without_room_for_a_snapshot_sends_its_state_to_a_new_member() {
    let (mut cluster, leader) = with_purged_log(0).await;
    let copy = join(&mut cluster, &leader, MUCH).await;

    until(async || copy.state() == state().state(), |it| *it).await;
    assert!(snapshot_sizes(&cluster).iter().all(|size| *size < MIB));
}

#[cluster_test]
async fn a_snapshot_that_does_not_fit_is_reported_and_retried_when_the_disk_has_room() {
    let cluster = with_free(64 * MIB + MIB / 2);
    let node = start(&cluster, state()).await;
    succeeds(node.read_barrier(ReadMode::Linearizable)).await;
    let failure = async || node.status().await.unwrap().snapshot_failure;

    node.snapshot().await.unwrap_err();
    assert!(failure().await.unwrap().contains("disk_reserve"));

    cluster.disks[&1].set_free_bytes(MUCH);
    until(failure, Option::is_none).await;
}

#[cluster_test]
async fn a_new_member_rejects_a_snapshot_until_the_state_fits_beside_it() {
    let (mut cluster, leader) = with_purged_log(MUCH).await;
    let mut events = leader.events();
    let copy = join(&mut cluster, &leader, 12 * MIB).await;

    happens(&mut events, |it| matches!(it, NodeEvent::SnapshotNotSent { detail, .. } if detail.contains("12 MiB free"))).await;
    assert!(copy.state().is_empty());

    cluster.disks[&2].set_free_bytes(MUCH);
    until(async || copy.state() == state().state(), |it| *it).await;
}

#[cluster_test]
async fn a_full_disk_replaces_the_second_copy_of_a_database_by_a_placeholder() {
    let cluster = with_free(MUCH);
    let node = start(&cluster, Durable::open(Database(state())).unwrap()).await;
    succeeds(node.read_barrier(ReadMode::Linearizable)).await;
    assert!(succeeds(node.snapshot()).await.size > MIB);
    succeeds(node.change_membership(add_learner(2))).await;

    cluster.disks[&1].set_free_bytes(0);
    until(
        async || snapshot_sizes(&cluster),
        |it| it.iter().all(|size| *size < MIB),
    )
    .await;
}
