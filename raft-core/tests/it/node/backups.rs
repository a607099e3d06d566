//! Backups of a running group, and new groups that begin with a backup.

use std::io::{self, Cursor, Write};
use std::sync::{Arc, OnceLock};

use raft_core::change::MembershipChange;
use raft_core::id::{ClusterId, LogIndex};
use raft_core::node::{BackupDescription, BackupMeta, Outcome, RestoreError, StartError};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{SnapshotSink, StoreError, Stores};
use raft_test_support::{
    AlteredTransport, Book, Cluster, Disk, ReplicaBuilder, assert_matches, assert_says,
    before_log_write, cluster_test, fails, found_if_new, in_memory, known_leader, lines,
    on_snapshot_create, soon, succeeds, write_at_once,
};

/// The description of a backup without its kind, which is then not checked.
pub(super) fn without_kind(description: BackupDescription) -> BackupMeta {
    BackupMeta {
        cluster: description.cluster,
        snapshot: description.snapshot,
    }
}

/// A backup of a group of three after `lines` lines.
async fn backup_of(lines: usize) -> (BackupMeta, Vec<u8>) {
    let (cluster, leader) = Cluster::with_lines(3, 0..0).await;
    write_at_once(cluster.node(leader), 0..lines).await;
    let (description, bytes) = in_memory(succeeds(cluster.node(leader).create_backup()).await);
    let meta = without_kind(description);
    assert_eq!(bytes.len() as u64, meta.snapshot.size);
    (meta, bytes)
}

/// A group of three that begins with a backup.
async fn begun_with(meta: &BackupMeta, bytes: &[u8]) -> Cluster {
    let mut cluster = Cluster::unstarted(3);
    for id in 1..=3 {
        start_with_state(&mut cluster, id, meta, bytes).await;
    }
    cluster
}

async fn start_with_state(cluster: &mut Cluster, id: u64, meta: &BackupMeta, bytes: &[u8]) {
    let build = |it: &Cluster, book| with_state(it.builder(id, book), meta, bytes);
    cluster.start_by(id, build).await;
}

fn with_state(builder: ReplicaBuilder, meta: &BackupMeta, bytes: &[u8]) -> ReplicaBuilder {
    builder.initial_state(meta.clone(), Cursor::new(bytes.to_vec()))
}

/// The new group may have other members than the old one.
#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_group_begins_with_a_backup_and_goes_on_from_it() {
    for count in [1, 2, 100, 1_000] {
        let (meta, bytes) = backup_of(count).await;
        let mut cluster = begun_with(&meta, &bytes).await;
        let leader = cluster.leader().await;
        let status = cluster.node(leader).status().await.unwrap();
        assert!(
            status.raft.last.index > meta.snapshot.id().index,
            "an index repeats"
        );
        cluster.write(leader, count..count + 3).await;
        cluster.all_reach(&lines(0..count + 3)).await;
        // The backup is used once. After a restart the node uses its stores.
        cluster.stop_node(2).await;
        start_with_state(&mut cluster, 2, &meta, &bytes).await;
        cluster.book(2).reaches(&lines(0..count + 3)).await;
    }
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_member_that_joins_later_gets_the_initial_state_as_a_snapshot() {
    let (meta, bytes) = backup_of(5).await;
    let mut cluster = begun_with(&meta, &bytes).await;
    let leader = cluster.leader().await;
    cluster.join(4).await;
    let change = MembershipChange::new().add_voter(4, "memory:4");
    succeeds(cluster.node(leader).change_membership(change)).await;
    cluster.book(4).reaches(&lines(0..5)).await;
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_state_that_is_not_what_it_should_be_is_rejected_and_leaves_the_stores_empty() {
    let (meta, bytes) = backup_of(5).await;
    let cluster = Cluster::unstarted(1);
    let mut flipped = bytes.clone();
    flipped[3] ^= 1;
    for wrong in [&flipped[..], &bytes[1..], &[]] {
        let builder = with_state(cluster.builder(1, Book::new()), &meta, wrong);
        let error = builder.start().await.unwrap_err();
        assert_matches!(error, StartError::InitialState(_));
    }
    let book = Book::new();
    let builder = with_state(cluster.builder(1, book.clone()), &meta, &bytes);
    let node = builder.start().await.unwrap();
    succeeds(node.found()).await;
    known_leader(&node).await;
    assert_eq!(book.lines(), lines(0..5));
}

/// With this description a log begins at index 1.
fn at_first_index(meta: &BackupMeta) -> BackupMeta {
    let mut meta = meta.clone();
    meta.snapshot.header.last.id.index = LogIndex::FIRST;
    meta
}

async fn replace_disk(cluster: &mut Cluster, id: u64, meta: &BackupMeta, bytes: &[u8]) {
    cluster.stop_node(id).await;
    cluster.disks.insert(id, Disk::default());
    start_with_state(cluster, id, meta, bytes).await;
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn an_empty_disk_heals_wherever_the_group_began_with_the_initial_state() {
    let (meta, bytes) = backup_of(20).await;
    for began in [at_first_index(&meta), meta.clone()] {
        // A log that began at index 1 ends before the backup's index, or after it.
        for count in [22, 60] {
            let mut cluster = begun_with(&began, &bytes).await;
            let leader = cluster.write_at_leader(20..count).await;
            replace_disk(&mut cluster, leader, &meta, &bytes).await;
            cluster.write_at_leader(count..count + 1).await;
            cluster.all_reach(&lines(0..count + 1)).await;

            // The quorum needs the healed node now.
            let healed = cluster.node(leader);
            let incarnation = healed.identity().incarnation;
            let id = healed.id();
            succeeds(healed.wait_for(move |it| it.raft.membership.admits(id, incarnation))).await;
            cluster.write_at_leader(count + 1..count + 2).await;
            cluster.stop_node(cluster.other_than(leader)).await;
            cluster.write_at_leader(count + 2..count + 3).await;
        }
    }
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn the_empty_disk_of_the_only_initial_member_heals_despite_its_initial_state() {
    let (meta, bytes) = backup_of(20).await;
    let mut cluster = Cluster::unstarted(1);
    start_with_state(&mut cluster, 1, &at_first_index(&meta), &bytes).await;
    found_if_new(cluster.node(1)).await;
    for id in [2, 3] {
        cluster.join(id).await;
        let change = MembershipChange::new().add_voter(id, format!("memory:{id}"));
        succeeds(cluster.node(1).change_membership(change)).await;
    }
    cluster.write_at_leader(20..22).await;
    replace_disk(&mut cluster, 1, &meta, &bytes).await;
    cluster.all_reach(&lines(0..22)).await;
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_survivor_without_a_quorum_keeps_no_node_from_storing_the_initial_state() {
    let (meta, bytes) = backup_of(5).await;
    let mut cluster = Cluster::stopped(3).await;
    cluster.start_node(3).await;
    cluster.disks.insert(1, Disk::default());
    start_with_state(&mut cluster, 1, &meta, &bytes).await;
    assert_eq!(cluster.book(1).lines(), lines(0..5));
}

/// The search for a leader starts the transport, whose tasks may keep the inbox for a while after
/// it was stopped.
#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_start_that_fails_leaves_no_store_to_the_transport() {
    let (meta, bytes) = backup_of(5).await;
    let cluster = Cluster::unstarted(3);
    let transport = AlteredTransport::new(cluster.network.transport(1));
    let inbox = Arc::clone(&transport.inbox);
    let store = Arc::new(OnceLock::new());
    let watched = Arc::clone(&store);
    let failing = move |stores: Stores| {
        watched.get_or_init(|| Arc::downgrade(&stores.snapshots));
        before_log_write(stores, |_| {
            let full = io::ErrorKind::StorageFull.into();
            Err(StoreError::io("the log", "write")(full))
        })
    };
    let builder = cluster.builder(1, Book::new()).transport(transport);
    let builder = with_state(builder.stores(failing), &meta, &bytes);
    assert_matches!(fails(builder.start()).await, StartError::Store(_));
    assert!(inbox.get().is_some());
    assert_eq!(store.get().unwrap().strong_count(), 0);
}

/// Another backup would not help.
#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_full_disk_is_not_blamed_on_the_state_that_it_does_not_take() {
    let (meta, bytes) = backup_of(5).await;
    let cluster = Cluster::unstarted(1);
    let disk = &cluster.disks[&1];
    let full = |stores| on_snapshot_create(stores, |_, _| Ok(Box::new(FullSink)));
    let builder = cluster.builder(1, Book::new()).stores(full);
    let error = with_state(builder, &meta, &bytes).start().await;
    let error = error.unwrap_err();
    assert_matches!(error, StartError::Store(StoreError::Io { .. }));
    assert!(!disk.open_replica().has_state().unwrap());
}

/// Accepts no byte of a snapshot.
struct FullSink;

impl Write for FullSink {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::StorageFull.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for FullSink {
    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        unreachable!("no byte was taken")
    }

    fn discard(self: Box<Self>) {}
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn initial_members_with_different_states_do_not_go_on_together() {
    let (meta, bytes) = backup_of(5).await;
    let (other_meta, other_bytes) = backup_of(6).await;
    let mut cluster = Cluster::unstarted(2);
    start_with_state(&mut cluster, 1, &meta, &bytes).await;
    start_with_state(&mut cluster, 2, &other_meta, &other_bytes).await;
    let (one, two) = (cluster.node(1).stopped(), cluster.node(2).stopped());
    let reason = soon(async {
        tokio::select! { reason = one => reason, reason = two => reason }
    })
    .await;
    assert_says(reason, "protect its data");
}

/// This protects against mixing up a production cluster with a test cluster.
#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn another_cluster_begins_with_a_backup_only_if_that_is_meant() {
    let (meta, bytes) = backup_of(5).await;
    let (production, test) = (meta.cluster.unwrap(), ClusterId::from_name("test"));
    let cluster = Cluster::unstarted(1);
    let start = |meta: &BackupMeta, book: &Book| {
        let builder = cluster.builder(1, book.clone()).cluster(test);
        with_state(builder, meta, &bytes).start()
    };
    let error = start(&meta, &Book::new()).await.unwrap_err();
    assert_matches!(error, StartError::ForeignState(_));
    assert!(!error.is_damage());
    let said = error.to_string();
    for part in [
        &production.to_string(),
        &test.to_string(),
        "for_any_cluster",
    ] {
        assert_says(&said, part);
    }
    // The stores are still empty.
    let book = Book::new();
    let node = start(&meta.for_any_cluster(), &book).await.unwrap();
    found_if_new(&node).await;
    known_leader(&node).await;
    assert_eq!(book.lines(), lines(0..5));
    let (taken, _) = succeeds(node.create_backup()).await;
    assert_eq!(taken.cluster, Some(test), "from now on it is its own");
}

#[cluster_test(start_paused = true)]
async fn a_running_group_takes_a_backup_of_another_cluster_only_if_that_is_meant() {
    let (mut meta, bytes) = backup_of(5).await;
    let here = meta.cluster.replace(ClusterId::from_name("elsewhere"));
    let (cluster, leader) = Cluster::with_lines(3, 0..7).await;
    let data = || Cursor::new(bytes.clone());
    let error = fails(
        cluster
            .node(leader)
            .restore_backup(meta.clone().into(), data()),
    )
    .await;
    let RestoreError::Foreign(foreign) = &error else {
        panic!("{error}");
    };
    assert_eq!(
        (Some(foreign.backup), Some(foreign.here)),
        (meta.cluster, here)
    );
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    assert_eq!(cluster.book(leader).lines(), lines(0..7));
    succeeds(
        cluster
            .node(leader)
            .restore_backup(meta.for_any_cluster().into(), data()),
    )
    .await;
    cluster.all_hold(&lines(0..5)).await;
}

/// The user may store the description in any form, and read it with a later version.
#[cluster_test(start_paused = true)]
async fn the_description_of_a_backup_keeps_its_fields_in_a_file() {
    let (meta, _) = backup_of(5).await;
    let mut kept = serde_json::to_value(&meta).unwrap();
    let read: BackupMeta = serde_json::from_str(&kept.to_string()).unwrap();
    assert_eq!(read, meta);
    let fields: Vec<String> = kept.as_object().unwrap().keys().cloned().collect();
    assert_eq!(fields, ["cluster", "snapshot"]);
    let cluster = meta.cluster.unwrap().to_string();
    assert_eq!(kept["cluster"].as_str(), Some(&*cluster));
    let mut for_any = kept.clone();
    for_any["cluster"].take();
    let read: BackupMeta = serde_json::from_value(for_any).unwrap();
    assert_eq!(read, meta.for_any_cluster());
    // A backup without the name of a cluster is not accepted for every cluster.
    let alone = kept["snapshot"].take();
    assert!(serde_json::from_value::<BackupMeta>(alone).is_err());
}
