//! Backups that replace the state of a running group.

use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::sync::mpsc as threads;
use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::LogIndex;
use raft_core::message::Body;
use raft_core::node::{
    BackupMeta, Node, NodeEvent, Outcome, ReadMode, RestoreError, Restored, SnapshotError,
    TransferTarget,
};
use raft_core::snapshot::SnapshotMeta;
use raft_test_support::{
    BOOKS, Book, Cluster, Ledger, Unreadable, assert_matches, cluster_test, fails, happens, id,
    in_memory, known_leader, lines, snapshot_of, soon, succeeds, time_of, write_at_once,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::backups::without_kind;

/// A backup has many pieces, and the log is purged as soon as possible.
fn in_pieces() -> Config {
    let mut config = Config::default();
    config.append_bytes_max = PIECE + 17;
    config.trailing_entries = 0;
    config
}

/// The number of bytes of a backup in one entry.
const PIECE: usize = 32;

/// A group of three that restores [`in_pieces`] and has these lines, and its leader.
async fn group_with(numbers: Range<usize>) -> (Cluster, u64) {
    let cluster = Cluster::start_with(3, in_pieces(), Book::new).await;
    let leader = cluster.write_at_leader(numbers).await;
    (cluster, leader)
}

async fn backup_of(node: &Node) -> (BackupMeta, Vec<u8>) {
    let (description, bytes) = in_memory(succeeds(node.create_backup()).await);
    (without_kind(description), bytes)
}

/// A backup of a group after these lines.
async fn backup_with(numbers: Range<usize>) -> (BackupMeta, Vec<u8>) {
    let cluster = Cluster::start(1).await;
    write_at_once(cluster.node(1), numbers).await;
    backup_of(cluster.node(1)).await
}

/// A restore that is halted at byte `stop` until the test continues it.
struct Halted {
    outcome: JoinHandle<Result<Restored, RestoreError>>,
    go_on: threads::Sender<io::Result<()>>,
}

/// Notifies the test when it was read up to some byte, and waits there.
struct Halting {
    data: Cursor<Vec<u8>>,
    stop: u64,
    reached: mpsc::UnboundedSender<()>,
    go_on: threads::Receiver<io::Result<()>>,
}

impl Read for Halting {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.data.position() < self.stop {
            let left = usize::try_from(self.stop - self.data.position()).unwrap();
            let part = buffer.len().min(left);
            return self.data.read(&mut buffer[..part]);
        }
        if self.stop < u64::MAX {
            self.stop = u64::MAX;
            self.reached.send(()).unwrap();
            // If the test has dropped the other end, reading continues.
            self.go_on.recv().unwrap_or(Ok(()))?;
        }
        self.data.read(buffer)
    }
}

impl Halted {
    /// Begins to restore, and returns when the first `pieces` pieces are in the log.
    async fn begin(node: &Node, meta: &BackupMeta, bytes: &[u8], pieces: usize) -> Self {
        let (reached, mut is_reached) = mpsc::unbounded_channel();
        let (go_on, may_go_on) = threads::channel();
        let data = Halting {
            data: Cursor::new(bytes.to_vec()),
            stop: (pieces * PIECE) as u64,
            reached,
            go_on: may_go_on,
        };
        let (node, meta) = (node.clone(), meta.clone());
        let outcome = tokio::spawn(async move { node.restore_backup(meta.into(), data).await });
        soon(is_reached.recv()).await.unwrap();
        Self { outcome, go_on }
    }

    async fn end(self) -> Result<Restored, RestoreError> {
        self.go_on.send(Ok(())).unwrap();
        soon(self.outcome).await.unwrap()
    }
}

async fn restore(node: &Node, meta: &BackupMeta, bytes: &[u8]) -> Result<Restored, RestoreError> {
    soon(node.restore_backup(meta.clone().into(), Cursor::new(bytes.to_vec()))).await
}

async fn a_running_group_is_restored(book: fn() -> Book, config: Config) {
    let cluster = Cluster::start_with(3, config, book).await;
    let leader = cluster.write_at_leader(0..10).await;
    let (meta, bytes) = backup_of(cluster.node(leader)).await;
    cluster.write(leader, 10..20).await;
    let restored = restore(cluster.node(leader), &meta, &bytes).await.unwrap();
    cluster.all_hold(&lines(0..10)).await;
    let applied = cluster.node(leader).propose("line 10").await.unwrap();
    assert_eq!(applied.id.index, restored.id.index.next());
    cluster.all_hold(&lines(0..11)).await;
}

#[cluster_test(start_paused = true)]
async fn a_running_group_is_restored_and_goes_on_from_the_backup() {
    for book in BOOKS {
        a_running_group_is_restored(book, Config::default()).await;
        a_running_group_is_restored(book, in_pieces()).await;
    }
}

#[cluster_test(start_paused = true)]
async fn an_empty_backup_empties_the_machine() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    succeeds(cluster.node(leader).barrier()).await;
    let (meta, bytes) = backup_of(cluster.node(leader)).await;
    assert_eq!(bytes, b"");
    cluster.write(leader, 0..3).await;
    restore(cluster.node(leader), &meta, &bytes).await.unwrap();
    cluster.all_hold(&[]).await;
}

#[cluster_test(start_paused = true)]
async fn commands_before_the_end_act_on_the_old_state_and_go_with_it() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..3).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    cluster.write(leader, 3..6).await;
    cluster.all_hold(&lines(0..6)).await;
    halted.end().await.unwrap();
    cluster.all_hold(&lines(100..120)).await;
}

#[cluster_test(start_paused = true)]
async fn a_leader_lost_in_the_middle_leaves_the_old_state_and_says_so() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..3).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    cluster.write(leader, 3..6).await;
    cluster.network.isolate(leader);
    let next = cluster.leader_other_than(leader).await;
    let error = halted.end().await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NeverApplied, "{error}");
    assert_matches!(
        error,
        RestoreError::LeadershipLost { end: None } | RestoreError::NotLeader { .. }
    );
    cluster.network.heal();
    cluster.write(next, 6..7).await;
    cluster.all_hold(&lines(0..7)).await;
    // The restore hinders no other operation.
    cluster.snapshot_all().await;
    restore(cluster.node(next), &meta, &bytes).await.unwrap();
    cluster.all_hold(&lines(100..120)).await;
}

#[cluster_test(start_paused = true)]
async fn an_end_that_was_appended_and_not_committed_leaves_the_outcome_unknown() {
    let (mut meta, mut bytes) = backup_with(100..120).await;
    bytes.truncate(3 * PIECE);
    meta.snapshot.size = bytes.len() as u64;
    meta.snapshot.checksum = crc32c::crc32c(&bytes);
    let (cluster, leader) = group_with(0..0).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    // With these writes all pieces are committed, and only the end is missing.
    cluster.write(leader, 0..3).await;
    let last = cluster.node(leader).status().await.unwrap().raft.last;
    cluster
        .network
        .lose_when(move |message| match &message.body {
            Body::Append { entries, .. } => {
                message.from == id(leader) && entries.iter().any(|it| it.id() > last)
            }
            _ => false,
        });
    halted.go_on.send(Ok(())).unwrap();
    succeeds(cluster.node(leader).wait_for(|it| it.raft.last != last)).await;
    cluster.network.isolate(leader);
    let error = soon(halted.outcome).await.unwrap().unwrap_err();
    assert_matches!(error, RestoreError::LeadershipLost { end: Some(_) });
    assert_eq!(error.outcome(), Outcome::Unknown);
    let next = cluster.leader_other_than(leader).await;
    cluster.network.heal();
    cluster.write(next, 3..4).await;
    cluster.all_hold(&lines(0..4)).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_that_restarts_in_the_middle_finds_the_pieces_in_its_log() {
    let (meta, bytes) = backup_with(100..120).await;
    for book in BOOKS {
        let mut cluster = Cluster::start_with(3, in_pieces(), book).await;
        let leader = cluster.write_at_leader(0..3).await;
        let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
        cluster.write(leader, 3..6).await;
        let follower = cluster.other_than(leader);
        cluster.book(follower).has(6).await;
        cluster.stop_node(follower).await;
        cluster.start_node(follower).await;
        cluster.book(follower).has(6).await;
        halted.end().await.unwrap();
        cluster.all_hold(&lines(100..120)).await;
        // The same again, from the snapshot that the backup became.
        cluster.stop_node(follower).await;
        cluster.start_node(follower).await;
        cluster.all_hold(&lines(100..120)).await;
    }
}

/// The member was cut off before the beginning of the restore, or between its beginning and its
/// end.
#[cluster_test(start_paused = true)]
async fn a_member_that_was_cut_off_gets_the_backup_as_a_snapshot() {
    let (meta, bytes) = backup_with(100..120).await;
    for pieces in [0, 3] {
        let (cluster, leader) = group_with(0..3).await;
        let follower = cluster.other_than(leader);
        if pieces == 0 {
            cluster.network.isolate(follower);
        }
        let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
        cluster.write(leader, 3..6).await;
        if pieces > 0 {
            cluster.book(follower).has(6).await;
            cluster.network.isolate(follower);
        }
        halted.end().await.unwrap();
        cluster.write(leader, 120..123).await;
        let status = cluster.node(leader).status().await.unwrap();
        assert!(status.raft.purged > status.raft.committed.minus(4));
        let mut received = cluster.node(follower).events();
        cluster.network.heal();
        happens(&mut received, |event| {
            matches!(event, NodeEvent::SnapshotReceived { .. })
        })
        .await;
        cluster.all_hold(&lines(100..123)).await;
    }
}

/// Waits until the node has applied everything through `index`.
async fn sees(node: &Node, index: LogIndex) {
    succeeds(node.read_barrier(ReadMode::AtLeast(index))).await;
}

/// The machine has stored the commands between beginning and end, so it does not get them again.
#[cluster_test(start_paused = true)]
async fn a_machine_on_disk_goes_on_in_the_middle() {
    let (meta, bytes) = backup_with(100..120).await;
    let (mut cluster, leader) = group_with(0..0).await;
    let follower = cluster.other_than(leader);
    cluster.stop_node(follower).await;
    let ledger = Ledger::default();
    let node = cluster.start_machine(follower, ledger.clone()).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    let applied = succeeds(cluster.node(leader).propose("line 0")).await;
    sees(&node, applied.id.index).await;
    ledger.sync();
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    assert_eq!(ledger.lines(), lines(0..1));
    let node = cluster.start_machine(follower, ledger.clone()).await;
    let restored = halted.end().await.unwrap();
    sees(&node, restored.id.index).await;
    assert_eq!(ledger.lines(), lines(100..120));
    assert_eq!(ledger.restored(), [restored.id]);
    // Its own stored state is the backup now.
    ledger.sync();
    succeeds(node.shutdown()).await;
    let ledger = ledger.restarted();
    let node = cluster.start_machine(follower, ledger.clone()).await;
    let applied = succeeds(cluster.node(leader).propose("line 120")).await;
    sees(&node, applied.id.index).await;
    assert_eq!(ledger.lines(), lines(100..121));
    assert_eq!(ledger.restored(), []);
}

#[cluster_test(start_paused = true)]
async fn a_backup_that_is_not_what_it_should_be_changes_nothing() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..3).await;
    let mut flipped = bytes.clone();
    flipped[50] ^= 1;
    let long = [&bytes[..], b"x"].concat();
    let wrong: [Box<dyn Read + Send>; 6] = [
        Box::new(Cursor::new(flipped)),
        Box::new(Cursor::new(bytes[1..].to_vec())),
        Box::new(Cursor::new(Vec::new())),
        Box::new(Cursor::new(long)),
        Box::new(Cursor::new(bytes[..40].to_vec()).chain(Unreadable { panics: false })),
        Box::new(Cursor::new(bytes[..40].to_vec()).chain(Unreadable { panics: true })),
    ];
    for data in wrong {
        let error = fails(
            cluster
                .node(leader)
                .restore_backup(meta.clone().into(), data),
        )
        .await;
        assert_matches!(error, RestoreError::Data(_));
        assert_eq!(error.outcome(), Outcome::NeverApplied);
    }
    cluster.write(leader, 3..6).await;
    cluster.all_hold(&lines(0..6)).await;
    cluster.snapshot_all().await;
    restore(cluster.node(leader), &meta, &bytes).await.unwrap();
    cluster.all_hold(&lines(100..120)).await;
}

#[cluster_test(start_paused = true)]
async fn one_backup_is_restored_at_a_time() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..0).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    let second = restore(cluster.node(leader), &meta, &bytes).await;
    assert_matches!(second, Err(RestoreError::InProgress));
    halted.end().await.unwrap();
    restore(cluster.node(leader), &meta, &bytes).await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn only_a_leader_restores_and_not_while_it_hands_over() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..1).await;
    let follower = cluster.other_than(leader);
    known_leader(cluster.node(follower)).await;
    let error = restore(cluster.node(follower), &meta, &bytes).await;
    let error = error.unwrap_err();
    assert_matches!(error, RestoreError::NotLeader { leader: Some(hint) } if hint == id(leader));
    let handing_over = cluster.hand_over_in_vain(leader, follower).await;
    let (node, data) = (cluster.node(leader).clone(), Cursor::new(bytes.clone()));
    let described = meta.clone();
    let restoring = tokio::spawn(async move { node.restore_backup(described.into(), data).await });
    // Time does not pass while a request is answered.
    while !restoring.is_finished() {
        tokio::task::yield_now().await;
    }
    let refused = restoring.await.unwrap();
    assert_matches!(refused, Err(RestoreError::Transferring { to }) if to == id(follower));
    soon(handing_over).await.unwrap().unwrap_err();
    restore(cluster.node(leader), &meta, &bytes).await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn a_restore_goes_on_after_a_transfer_that_failed() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..0).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    let follower = cluster.other_than(leader);
    cluster.network.isolate(follower);
    let to = TransferTarget::Node(id(follower));
    let handing_over = cluster.node(leader).transfer_leadership(to);
    let (failed, ended) = tokio::join!(biased; handing_over, halted.end());
    failed.unwrap_err();
    ended.unwrap();
    cluster.network.heal();
    cluster.all_hold(&lines(100..120)).await;
}

#[cluster_test(start_paused = true)]
async fn a_snapshot_in_the_middle_is_rejected_to_callers_and_delayed_for_the_core() {
    let (meta, bytes) = backup_with(100..120).await;
    for is_complete in [true, false] {
        let mut config = in_pieces();
        config.snapshot_entries = 10;
        let cluster = Cluster::start_with(3, config, Book::new).await;
        let leader = cluster.leader().await;

        let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
        // The core also requests snapshots.
        cluster.write(leader, 0..30).await;
        cluster.all_hold(&lines(0..30)).await;
        let begun = cluster.node(leader).status().await.unwrap().raft;

        for member in cluster.members.values() {
            let refused: Result<SnapshotMeta, SnapshotError> = soon(member.node().snapshot()).await;
            assert_matches!(refused, Err(SnapshotError::Restoring));
        }
        assert!(
            begun
                .snapshot
                .is_none_or(|last| last.index < begun.applied.minus(25))
        );

        let go_on = match is_complete {
            true => Ok(()),
            false => Err(io::Error::other("no tape in the drive")),
        };
        halted.go_on.send(go_on).unwrap();
        let ended = soon(halted.outcome).await.unwrap();
        assert_eq!(ended.is_ok(), is_complete);

        for member in cluster.members.values() {
            let taken = snapshot_of(member.node()).await;
            assert!(taken.id().index >= begun.applied, "{taken}");
            if let Ok(restored) = &ended {
                assert_eq!(
                    (taken.id(), taken.checksum),
                    (restored.id, meta.snapshot.checksum)
                );
            }
        }
    }
}

#[cluster_test(start_paused = true)]
async fn a_backup_larger_than_every_limit_of_the_log_is_restored() {
    let (meta, bytes) = backup_with(10_000..15_000).await;
    let mut config = Config::default();
    config.entry_bytes_max = 2_048;
    config.append_bytes_max = 2_048;
    config.unapplied_bytes_max = 4_096;
    config.in_flight_bytes_max = 4_096;
    config.applying_bytes_max = 2_048;
    config.cached_bytes_max = 2_048;
    config.snapshot_bytes = 4_096;
    config.trailing_entries = 0;

    for book in BOOKS {
        let cluster = Cluster::start_with(3, config.clone(), book).await;
        let leader = cluster.leader().await;
        let node = cluster.node(leader).clone();
        let (meta, data) = (meta.clone(), Cursor::new(bytes.clone()));
        let restoring = tokio::spawn(async move { node.restore_backup(meta.into(), data).await });

        // There is always room for a write.
        let mut written = 0;
        while !restoring.is_finished() {
            cluster.write(leader, written..written + 1).await;
            written += 1;
            // The leader repeats its question to the members with each heartbeat.
            if written % 30 == 0 {
                tokio::time::sleep(config.heartbeat_interval).await;
            }
        }

        restoring.await.unwrap().unwrap();
        for member in cluster.members.values() {
            member.book.begins_with(&lines(10_000..15_000)).await;
        }
    }
}

#[cluster_test(start_paused = true)]
async fn the_time_of_the_group_goes_on_from_the_time_of_the_backup() {
    let (meta, bytes) = backup_with(0..3).await;
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let hour = Duration::from_secs(3_600);
    let later = meta.snapshot.header.time.plus(hour);
    let mut of_the_future = meta.clone();
    of_the_future.snapshot.header.time = later;
    let node = cluster.node(leader);
    restore(node, &of_the_future, &bytes).await.unwrap();
    let mut last = time_of(node).await;
    assert!(last >= later && last < later.plus(hour));
    // The group's time continues at once, on this leader and on the next one.
    for write in 0..3 {
        tokio::time::advance(Duration::from_millis(100)).await;
        succeeds(node.propose(format!("{write}"))).await;
        let now = time_of(node).await;
        assert!(now > last, "{now} after {last}");
        last = now;
    }
    // An older backup does not turn the group's time back.
    restore(node, &meta, &bytes).await.unwrap();
    assert!(time_of(node).await >= last);
}

#[cluster_test(start_paused = true)]
async fn a_member_that_has_missed_a_restore_does_not_estimate_the_former_time() {
    let (mut meta, bytes) = backup_with(100..103).await;
    let later = meta.snapshot.header.time.plus(Duration::from_secs(3_600));
    meta.snapshot.header.time = later;
    let (cluster, leader) = group_with(0..3).await;
    let absent = cluster.other_than(leader);
    cluster.all_reach(&lines(0..3)).await;
    assert!(cluster.node(absent).estimated_time().is_some());

    cluster.network.isolate(absent);
    restore(cluster.node(leader), &meta, &bytes).await.unwrap();
    cluster.network.heal();
    cluster.write_at_leader(103..104).await;
    cluster.all_reach(&lines(100..104)).await;

    assert!(snapshot_of(cluster.node(absent)).await.header.time >= later);
    let estimate = cluster.node(absent).estimated_time();
    assert!(estimate.is_none_or(|time| time >= later), "{estimate:?}");
}

#[cluster_test(start_paused = true)]
async fn a_deadline_ends_a_restore_that_cannot_go_on() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..3).await;
    cluster.network.isolate(leader);
    let (node, data) = (cluster.node(leader).clone(), Cursor::new(bytes.clone()));
    let last = node.status().await.unwrap().raft.last;
    let soon_enough = Duration::from_millis(100);
    let restoring = tokio::spawn(async move {
        node.restore_backup_within(meta.into(), data, soon_enough)
            .await
    });
    // Time does not pass while a request is answered.
    while cluster.node(leader).status().await.unwrap().raft.last == last {
        tokio::task::yield_now().await;
    }
    let error = soon(restoring).await.unwrap().unwrap_err();
    assert_matches!(error, RestoreError::TimedOut { end: None });
    cluster.network.heal();
    cluster.write_at_leader(3..4).await;
    cluster.all_hold(&lines(0..4)).await;
    cluster.snapshot_all().await;
}

#[cluster_test(start_paused = true)]
async fn who_waits_no_more_gives_the_restore_up() {
    let (meta, bytes) = backup_with(100..120).await;
    let (cluster, leader) = group_with(0..3).await;
    let Halted { outcome, go_on } = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    let asked = cluster.node(leader).clone();
    outcome.abort();
    soon(outcome).await.unwrap_err();
    go_on.send(Ok(())).unwrap();
    snapshot_of(&asked).await;
    cluster.all_hold(&lines(0..3)).await;
}

#[cluster_test(start_paused = true)]
async fn a_node_that_stops_in_the_middle_answers_the_caller() {
    let (meta, bytes) = backup_with(100..120).await;
    let (mut cluster, leader) = group_with(0..0).await;
    let halted = Halted::begin(cluster.node(leader), &meta, &bytes, 3).await;
    cluster.stop_node(leader).await;
    let error = halted.end().await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NeverApplied, "{error:?}");
    // The node transfers its leadership before it stops, and a piece may notice either.
    assert_matches!(
        error,
        RestoreError::Stopped { .. } | RestoreError::LeadershipLost { end: None }
    );
}
