//! A backup that is a checkpoint needs room once: its chunks leave the log while it is restored.

use std::fs;
use std::io::{self, Cursor, Read};
use std::sync::mpsc;

use bytes::Bytes;
use raft_core::change::MembershipChange;
use raft_core::checkpoint::StateDirectory;
use raft_core::id::LogIndex;
use raft_core::node::{
    BackupDescription, BackupRejection, NodeEvent, RestoreError, Restored, Status,
    SubscriptionError,
};
use raft_core::recover::{self, RecoverError};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::typed::DurableStateMachine;
use raft_core::{Membership, Node, ProposeError, ReadMode};
use raft_test_support::{
    Cluster, Disk, Shelf, assert_matches, cluster_test, happens, in_memory, known_leader,
    snapshot_of, soon, succeeds,
};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::node::repair::rebuild;
use crate::node::staged_backups::FAR;

const FILES: u64 = 30;
const CHUNK_BYTES: u64 = 1024;
/// The reader of the backup stops after this many chunks, of about 50.
const CHUNKS_BEFORE_PAUSE: u64 = 40;

fn backup() -> (BackupDescription, Vec<u8>) {
    let (mut source, mut bytes) = (Shelf::new(true), Vec::new());
    let current = source.directory.current();
    for name in (1..=FILES)
        .map(|it| it.to_string())
        .chain(["records".into()])
    {
        fs::write(current.join(&name), name.repeat(999)).unwrap();
    }
    source.snapshot().unwrap().write(&mut bytes).unwrap();
    let description = BackupDescription::of_raw(bytes.as_slice(), LogIndex::FIRST);
    (description.unwrap(), bytes)
}

/// Has no bytes. Waits for a message, and fails if its sender is dropped.
struct Pause(mpsc::Receiver<()>, watch::Sender<bool>);

impl Read for Pause {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.1.send_replace(true);
        self.0.recv().map(|()| 0).map_err(io::Error::other)
    }
}

/// Three voters that keep few entries. The first one leads.
struct Group {
    cluster: Cluster,
    /// The ids of the nodes, by their ranks.
    ids: [u64; 3],
    shelves: [Shelf; 3],
}

/// A restore that waits for the rest of its backup.
struct Paused {
    resume: mpsc::Sender<()>,
    is_reached: watch::Receiver<bool>,
    result: JoinHandle<Result<Restored, RestoreError>>,
    begin: LogIndex,
}

impl Group {
    async fn start() -> Self {
        let mut cluster = Cluster::unstarted(3);
        cluster.config.entry_bytes_max = usize::try_from(CHUNK_BYTES).unwrap();
        cluster.config.snapshot_bytes = 4 * CHUNK_BYTES;
        // A member asks for a snapshot before it has handed all chunks to its machine.
        cluster.config.applying_bytes_max = 2 * cluster.config.entry_bytes_max;
        cluster.config.trailing_entries = 0;
        cluster.config.snapshots_retained = 1;
        cluster.config.disk_reserve = 0;

        let mut group = Self {
            cluster,
            ids: [1, 2, 3],
            shelves: [(); 3].map(|()| Shelf::new(true)),
        };
        for rank in 0..3 {
            group.disk(rank).set_free_bytes(1 << 40);
            group.start_node(rank).await;
        }

        let leader = group.cluster.leader().await;
        group.ids.sort_by_key(|id| *id != leader);
        let is_bootstrapped = |it: &Status| {
            it.raft.membership.unrecorded().next().is_none()
                && it.raft.applied == it.raft.last.index
                && it
                    .raft
                    .peers
                    .iter()
                    .all(|peer| peer.matched == it.raft.applied)
        };
        succeeds(group.node(0).wait_for(is_bootstrapped)).await;
        group
    }

    fn disk(&self, rank: usize) -> &Disk {
        &self.cluster.disks[&self.ids[rank]]
    }

    fn node(&self, rank: usize) -> &Node {
        self.cluster.node(self.ids[rank])
    }

    fn place(&self, rank: usize) -> usize {
        usize::try_from(self.ids[rank] - 1).unwrap()
    }

    async fn start_node(&mut self, rank: usize) {
        let id = self.ids[rank];
        let machine = self.shelves[self.place(rank)].machine();
        self.cluster
            .start_by(id, |it, _| it.builder(id, machine))
            .await;
    }

    async fn begin_restore(&self) -> Paused {
        self.restore_from(LogIndex::FIRST).await
    }

    async fn restore_from(&self, index: LogIndex) -> Paused {
        let (mut description, mut first) = backup();
        description.snapshot.header.last.id.index = index;
        let (resume, pause) = mpsc::channel();
        let rest = first.split_off(usize::try_from(CHUNKS_BEFORE_PAUSE * CHUNK_BYTES).unwrap());
        let (reached, is_reached) = watch::channel(false);
        let data = Cursor::new(first)
            .chain(Pause(pause, reached))
            .chain(Cursor::new(rest));
        let leader = self.node(0).clone();
        let begin = leader.status().await.unwrap().raft.last.index.next();
        let result = tokio::spawn(async move { leader.restore_backup(description, data).await });
        Paused {
            resume,
            is_reached,
            result,
            begin,
        }
    }

    /// Waits until the node has purged a part of the backup, and returns the last purged index.
    async fn purges_within(&self, rank: usize, restore: &Paused) -> LogIndex {
        let some = LogIndex::new(restore.begin.get() + 5);
        let purged = self.node(rank).wait_for(|it| it.raft.purged >= some);
        succeeds(purged).await.raft.purged
    }

    /// Waits until the leader has read the backup up to the pause, and the node has applied all of
    /// that.
    async fn is_at_pause(&self, rank: usize, restore: &Paused) {
        let mut is_reached = restore.is_reached.clone();
        succeeds(is_reached.wait_for(|it| *it)).await;
        let last = succeeds(self.node(0).status()).await.raft.last.index;
        succeeds(self.node(rank).wait_for(|it| it.raft.applied >= last)).await;
    }

    async fn has_backup(&self, rank: usize, restored: Restored) {
        let has_applied = |it: &Status| it.raft.applied >= restored.id.index;
        succeeds(self.node(rank).wait_for(has_applied)).await;
        let shelf = &self.shelves[self.place(rank)];
        assert_eq!(shelf.count(), FILES);
        assert_no_stream(self.disk(rank));
    }

    fn checkpoints(&self, rank: usize) -> usize {
        let current = self.shelves[self.place(rank)].directory.current();
        let names = fs::read_dir(current.parent().unwrap()).unwrap();
        let names = names.map(|it| it.unwrap().file_name().into_string().unwrap());
        names.filter(|it| it.starts_with("checkpoint-")).count()
    }
}

impl Paused {
    async fn finish(self) -> Result<Restored, RestoreError> {
        // Fails if the restore has ended.
        let _ = self.resume.send(());
        soon(self.result).await.unwrap()
    }
}

fn assert_no_stream(disk: &Disk) {
    let stored = disk.snapshots().list().unwrap();
    assert!(stored.iter().all(|meta| meta.size < 999), "{stored:?}");
}

#[cluster_test(start_paused = true)]
async fn the_log_is_purged_during_the_restore_and_a_member_restarts_within_it() {
    let mut group = Group::start().await;
    let restore = group.begin_restore().await;
    group.purges_within(0, &restore).await;
    group.purges_within(1, &restore).await;
    succeeds(group.node(1).shutdown()).await;
    group.start_node(1).await;
    let restored = restore.finish().await.unwrap();
    for rank in 0..3 {
        group.has_backup(rank, restored).await;
    }
    let shelf = &group.shelves[group.place(0)];
    // The members have measured their databases, and have stored the group's first state.
    assert_eq!(shelf.snapshots_and_restores(), (2, 1));
}

#[cluster_test(start_paused = true)]
async fn no_chunk_is_purged_that_a_voter_lacks() {
    let mut group = Group::start().await;
    succeeds(group.node(2).shutdown()).await;
    let restore = group.begin_restore().await;
    let most = LogIndex::new(restore.begin.get() + CHUNKS_BEFORE_PAUSE);
    let status = succeeds(group.node(0).wait_for(|it| it.raft.applied >= most)).await;
    assert!(status.raft.purged < restore.begin);
    // The quorum now needs the voter that was away.
    group.start_node(2).await;
    succeeds(group.node(2).wait_for(|it| it.raft.applied >= most)).await;
    succeeds(group.node(1).shutdown()).await;
    let restored = restore.finish().await.unwrap();
    group.has_backup(2, restored).await;
}

#[cluster_test(start_paused = true)]
async fn behind_placeholders_no_restore_begins_while_a_voter_lags() {
    let mut group = Group::start().await;
    let first = group.begin_restore().await;
    group.purges_within(0, &first).await;
    first.finish().await.unwrap();
    succeeds(group.node(2).shutdown()).await;
    let missed = MembershipChange::new().add_learner(9, "memory:9");
    let missed = succeeds(group.node(0).change_membership(missed)).await;

    let error = group.begin_restore().await.finish().await.unwrap_err();
    let lagging = group.node(2).id();
    assert_matches!(error, RestoreError::Rejected(BackupRejection::VoterBehind { member }) if member == lagging);
    assert_eq!(succeeds(group.node(0).status()).await.raft.last, missed);

    group.start_node(2).await;
    succeeds(group.node(2).wait_for(|it| it.raft.applied >= missed.index)).await;
    let restored = group.begin_restore().await.finish().await.unwrap();
    succeeds(
        group
            .node(2)
            .wait_for(|it| it.raft.applied >= restored.id.index),
    )
    .await;
}

/// A different member may have purged its log behind one, and become the leader within the restore.
#[cluster_test(start_paused = true)]
async fn a_leader_that_has_no_placeholder_yet_begins_no_restore_while_a_voter_lags() {
    let group = Group::start().await;
    succeeds(group.node(2).shutdown()).await;
    let missed = MembershipChange::new().add_learner(9, "memory:9");
    succeeds(group.node(0).change_membership(missed)).await;
    let error = group.begin_restore().await.finish().await.unwrap_err();
    assert_matches!(
        error,
        RestoreError::Rejected(BackupRejection::VoterBehind { .. })
    );
}

#[cluster_test(start_paused = true)]
async fn a_check_foretells_that_a_restore_needs_a_lagging_voter_and_writes_nothing() {
    let group = Group::start().await;
    let (description, _) = backup();
    let before = succeeds(group.node(0).status()).await.raft.last;
    succeeds(group.node(0).check_restore(description.clone())).await;
    assert_eq!(succeeds(group.node(0).status()).await.raft.last, before);

    succeeds(group.node(2).shutdown()).await;
    let missed = MembershipChange::new().add_learner(9, "memory:9");
    succeeds(group.node(0).change_membership(missed)).await;
    assert_matches!(
        group.node(0).check_restore(description).await,
        Err(RestoreError::Rejected(BackupRejection::VoterBehind { .. }))
    );
}

#[cluster_test(start_paused = true)]
async fn a_failed_restore_frees_its_spool_although_a_placeholder_names_it() {
    let mut group = Group::start().await;
    let restore = group.begin_restore().await;
    group.purges_within(1, &restore).await;
    group.is_at_pause(1, &restore).await;

    // No further snapshot removes that placeholder.
    let mut config = group.node(1).config();
    config.snapshot_bytes = 1 << 30;
    succeeds(group.node(1).shutdown()).await;
    group.cluster.config = config;
    group.start_node(1).await;

    // Once the leader replicates to it again, it cannot fall behind the purged log, and receive a
    // checkpoint.
    let is_back = |it: &Status| it.raft.peers.iter().all(|peer| peer.state == "replicate");
    known_leader(group.node(1)).await;
    succeeds(group.node(1).read_barrier(ReadMode::Linearizable)).await;
    succeeds(group.node(0).wait_for(is_back)).await;
    assert_eq!(group.checkpoints(1), 1);

    drop(restore.resume);
    assert_matches!(
        soon(restore.result).await.unwrap(),
        Err(RestoreError::Data(_))
    );
    let abort = snapshot_of(group.node(0)).await.id().index;
    succeeds(group.node(1).wait_for(|it| it.raft.applied >= abort)).await;
    assert_eq!(group.checkpoints(1), 0);

    succeeds(group.node(1).shutdown()).await;
    group.start_node(1).await;
    succeeds(group.node(1).wait_for(|it| it.raft.applied >= abort)).await;
    assert_eq!(group.shelves[group.place(1)].count(), 0);
}

#[cluster_test(start_paused = true)]
async fn a_subscription_that_begins_within_a_restore_reports_it() {
    let group = Group::start().await;
    let restore = group.begin_restore().await;
    group.purges_within(0, &restore).await;
    let next = group.node(0).status().await.unwrap().raft.last.index.next();
    let mut subscription = group.node(0).subscribe(next, u64::MAX);
    let at = restore.finish().await.unwrap().id;
    let reported = soon(subscription.next()).await;
    assert_matches!(reported, Err(SubscriptionError::Restored { at: end, .. }) if end == at);
}

#[cluster_test(start_paused = true)]
async fn a_member_that_is_repaired_does_not_rely_on_its_spool() {
    let mut group = Group::start().await;
    let restore = group.begin_restore().await;
    group.purges_within(1, &restore).await;
    group.is_at_pause(1, &restore).await;
    succeeds(group.node(1).shutdown()).await;
    let member = group.ids[1];
    let kept = group.cluster.disks[&member].open_replica().snapshots;
    let (meta, stub) = in_memory(kept.open(kept.list().unwrap()[0].id()).unwrap());
    drop(kept);
    rebuild(&mut group.cluster, member);
    let rebuilt = group.cluster.disks[&member].open_replica().snapshots;
    let mut sink = rebuilt.create(&meta.header).unwrap();
    io::copy(&mut stub.as_slice(), &mut sink).unwrap();
    sink.finish().unwrap();
    drop(rebuilt);
    group.start_node(1).await;
    assert_eq!(succeeds(group.node(1).status()).await.raft.snapshot, None);
    let restored = restore.finish().await.unwrap();
    group.has_backup(1, restored).await;
}

#[cluster_test(start_paused = true)]
async fn a_survivor_within_a_restore_is_recovered_alone() {
    let mut group = Group::start().await;
    let restore = group.begin_restore().await;
    group.purges_within(0, &restore).await;
    group.is_at_pause(0, &restore).await;
    for rank in [1, 2, 0] {
        succeeds(group.node(rank).shutdown()).await;
    }
    let own = group.ids[0];
    let mut stores = group.cluster.disks[&own].open_replica();
    let two = Membership::of_voters([(own, format!("memory:{own}")), (9, "memory:9".into())]);
    let plan = recover::plan(&stores, Some(two.unwrap())).unwrap();
    let forced = recover::force_membership(&mut stores, &plan);
    assert_matches!(forced, Err(RecoverError::WithinRestore(_)));
    let plan = recover::plan(&stores, None).unwrap();
    recover::force_membership(&mut stores, &plan).unwrap();
    drop(stores);
    group.start_node(0).await;
    known_leader(group.node(0)).await;
    succeeds(group.node(0).read_barrier(ReadMode::Linearizable)).await;
    assert_eq!(group.checkpoints(0), 0);
}

#[cluster_test(start_paused = true)]
async fn a_member_without_room_for_the_rest_of_the_backup_ends_the_restore() {
    let mut group = Group::start().await;
    // A disk that had really been full would not count as usable with this little.
    group.cluster.config.disk_reserve = 8 * CHUNK_BYTES;
    group.cluster.stop_node(group.ids[1]).await;
    group.start_node(1).await;
    let small = group.node(1);
    let leader = group.node(0);
    let config = &group.cluster.config;
    let disk = group.disk(1);
    let mut events = small.events();
    known_leader(small).await;
    disk.set_free_bytes(9 * CHUNK_BYTES);
    let restore = group.begin_restore().await;
    happens(&mut events, |it| matches!(it, NodeEvent::DiskFull { .. })).await;
    tokio::time::sleep(config.election_timeout).await;
    let error = restore.finish().await.unwrap_err();
    assert!(
        error.to_string().contains("too little disk space"),
        "{error}"
    );
    assert_matches!(error, RestoreError::Refused(ProposeError::DiskFull { node }) if node == small.id());
    happens(&mut events, |it| {
        matches!(it, NodeEvent::DiskHasRoom { .. })
    })
    .await;
    assert_eq!(group.shelves.each_ref().map(Shelf::count), [0; 3]);

    disk.set_free_bytes(1 << 40);
    tokio::time::sleep(config.election_timeout).await;
    let (description, bytes) = in_memory(succeeds(leader.create_backup()).await);
    succeeds(leader.restore_backup(description, Cursor::new(bytes))).await;
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_cluster_that_is_bootstrapped_from_a_checkpoint_stores_no_stream() {
    let ((description, bytes), shelf) = (backup(), Shelf::new(true));
    let (disk, machine) = (Disk::default(), shelf.machine());
    let meta = description.into_meta_for(&machine).unwrap();
    let builder = Cluster::unstarted(1)
        .builder(1, machine)
        .disk(&disk)
        .initial_state(meta, Cursor::new(bytes));
    let _node = builder.start().await.unwrap();
    assert_eq!(shelf.count(), FILES);
    assert_no_stream(&disk);
}

/// Has a directory, and says whether it may block. Is never given a command.
struct Idle(StateDirectory, bool);

impl StateMachine for Idle {
    fn apply(&mut self, _: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        unreachable!()
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        unreachable!()
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        unreachable!()
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        Some(self.0.clone())
    }

    fn may_block(&self) -> bool {
        self.1
    }
}

#[cluster_test(start_paused = true)]
async fn a_machine_on_the_event_loop_needs_room_for_the_backup_twice() {
    let (description, _) = backup();
    for (may_block, copies) in [(true, 1), (false, 2)] {
        let shelf = Shelf::new(true);
        let machine = Idle(shelf.directory.clone(), may_block);
        let builder = Cluster::unstarted(1).builder(1, machine);
        let node = builder.start().await.unwrap();
        let fits = |free| {
            node.check_restore_space(&description, node.id(), free, 0)
                .is_ok()
        };
        let needed = copies * description.snapshot.size;
        assert!(fits(needed) && !fits(needed - 1), "{copies}");
    }
}

#[cluster_test(start_paused = true)]
async fn a_machine_on_disk_jumps_with_its_checkpoint_and_restarts_from_there() {
    let mut group = Group::start().await;
    let restore = group.restore_from(FAR).await;
    group.purges_within(1, &restore).await;
    let restored = restore.finish().await.unwrap();
    assert_eq!(restored.id.index, FAR.next());
    for rank in 0..3 {
        group.has_backup(rank, restored).await;
    }
    succeeds(group.node(1).shutdown()).await;
    group.start_node(1).await;
    succeeds(
        group
            .node(1)
            .wait_for(|it| it.raft.applied > restored.id.index),
    )
    .await;
    group.has_backup(1, restored).await;
    let (_, restores) = group.shelves[group.place(1)].snapshots_and_restores();
    assert_eq!(restores, 1);
}
