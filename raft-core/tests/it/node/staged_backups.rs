//! Members stage a backup and try it before the state changes. Whatever fails, the group has the
//! old state or the new one.

use std::io::{self, Cursor, Read};
use std::sync::mpsc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::{LogId, LogIndex};
use raft_core::message::Body;
use raft_core::node::{
    BackupDescription, BackupRejection, NodeEvent, Outcome, RestoreError, RestorePhase, Restored,
    SnapshotError, Status,
};
use raft_core::recover::{RecoverError, undo_restore};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    Committed, RestoreCheck, SnapshotView, StateMachine, StateMachineError,
};
use raft_core::store::ProtectiveStop;
use raft_core::{ProposeError, ReadMode};
use raft_test_support::{
    Altered, Book, Cluster, Shelf, assert_matches, assert_says, cluster_test, event, fails, id,
    known_leader, lines, sampled, snapshot_of, soon, succeeds,
};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The index of a backup for which the log is padded, and of one for which it jumps.
const NEAR: LogIndex = LogIndex::new(12);
pub(super) const FAR: LogIndex = LogIndex::new(1_000_000_000_000);

type Call = JoinHandle<Result<Restored, RestoreError>>;

pub(super) fn old_state() -> Vec<String> {
    lines(0..3)
}

pub(super) fn new_state() -> Vec<String> {
    lines(100..110)
}

fn backup_bytes() -> Vec<u8> {
    new_state().join("\n").into_bytes()
}

fn begin_restore(cluster: &Cluster, leader: u64) -> Call {
    restore_from(cluster, leader, NEAR)
}

pub(super) fn restore_from(cluster: &Cluster, leader: u64, index: LogIndex) -> Call {
    let bytes = backup_bytes();
    let backup = BackupDescription::of_raw(bytes.as_slice(), index).unwrap();
    let node = cluster.node(leader).clone();
    tokio::spawn(async move { node.restore_backup(backup, Cursor::new(bytes)).await })
}

/// Three members with the old state and disks of a known size, and their leader. A backup has
/// several chunks.
pub(super) async fn group() -> (Cluster, u64) {
    let mut cluster = Cluster::unstarted(3);
    cluster.config.append_bytes_max = 64;
    for member in 1..=3 {
        cluster.disks[&member].set_free_bytes(1 << 40);
        cluster.start_node(member).await;
    }
    let leader = cluster.write_at_leader(0..3).await;
    cluster.all_hold(&old_state()).await;
    (cluster, leader)
}

async fn restart_with_check(cluster: &mut Cluster, member: u64, check: RestoreCheck) {
    cluster.stop_node(member).await;
    let build = |cluster: &Cluster, book| {
        let mut machine = Altered::new(book);
        machine.check = Some(check);
        cluster.builder(member, machine)
    };
    cluster.start_by(member, build).await;
    known_leader(cluster.node(member)).await;
}

/// A check that passes when the sender is dropped.
fn slow_check() -> (RestoreCheck, mpsc::Sender<()>) {
    let (release, released) = mpsc::channel();
    let released = Mutex::new(released);
    let check = RestoreCheck::new(move |_, _| {
        released.lock().recv().unwrap_err();
        Ok(())
    });
    (check, release)
}

async fn is_trying(cluster: &Cluster, member: u64) {
    let tries = |it: &Status| {
        it.restore
            .as_ref()
            .is_some_and(|it| it.phase == RestorePhase::Trying)
    };
    succeeds(cluster.node(member).wait_for(tries)).await;
}

pub(super) async fn serves_old_state(cluster: &Cluster) {
    cluster.write_at_leader(3..4).await;
    cluster.all_hold(&lines(0..4)).await;
    for member in cluster.members.values() {
        succeeds(member.node().wait_for(|it| it.restore.is_none())).await;
    }
    cluster.snapshot_all().await;
}

#[cluster_test(start_paused = true)]
async fn one_follower_that_cannot_load_the_backup_keeps_the_old_state_for_all() {
    let (mut cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    let check = RestoreCheck::new(|meta, from: &mut dyn Read| {
        assert_eq!(meta.id().index.get(), 12);
        assert_eq!(io::read_to_string(from)?.into_bytes(), backup_bytes());
        Err(StateMachineError::new("unknown format"))
    });
    restart_with_check(&mut cluster, follower, check).await;
    let error = succeeds(begin_restore(&cluster, leader)).await.unwrap_err();
    assert_matches!(error, RestoreError::Unreadable(_));
    assert_says(error, &format!("unknown format (on node {follower})"));
    serves_old_state(&cluster).await;
}

#[cluster_test(start_paused = true)]
async fn a_slow_trial_is_awaited_and_shown_while_the_old_state_serves() {
    let (mut cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    let (check, release) = slow_check();
    restart_with_check(&mut cluster, follower, check).await;
    let call = begin_restore(&cluster, leader);
    is_trying(&cluster, follower).await;
    tokio::time::sleep(5 * cluster.config.election_timeout).await;
    cluster.write(leader, 3..4).await;
    cluster.all_hold(&lines(0..4)).await;
    let status = succeeds(cluster.node(leader).status())
        .await
        .restore
        .unwrap();
    assert_eq!(status.awaited, [id(follower)]);
    assert_eq!(status.staged_bytes, backup_bytes().len() as u64);
    drop(release);
    succeeds(call).await.unwrap();
    cluster.all_hold(&new_state()).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_that_falls_silent_in_its_trial_ends_the_restore() {
    let (mut cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    let (check, release) = slow_check();
    restart_with_check(&mut cluster, follower, check).await;
    let call = begin_restore(&cluster, leader);
    is_trying(&cluster, follower).await;
    tokio::time::sleep(cluster.config.heartbeat_interval).await;
    cluster.network.isolate(follower);
    let error = succeeds(call).await.unwrap_err();
    assert_matches!(error, RestoreError::Rejected(BackupRejection::NotStaged { member, .. }) if member == id(follower));
    drop(release);
    cluster.network.heal();
    serves_old_state(&cluster).await;
}

#[cluster_test(start_paused = true)]
async fn members_that_ignore_the_question_restore_without_a_trial() {
    let (cluster, leader) = group().await;
    cluster
        .network
        .lose_when(|it| matches!(it.body, Body::Responses { .. }));
    succeeds(begin_restore(&cluster, leader)).await.unwrap();
    cluster.all_hold(&new_state()).await;
}

#[cluster_test(start_paused = true)]
async fn an_empty_machine_on_disk_needs_room_for_its_new_database_too() {
    let size = backup_bytes().len() as u64;
    for (has_directory, copies) in [(true, 2), (false, 3)] {
        let mut cluster = Cluster::unstarted(3);
        cluster.config.disk_reserve = 0;
        for member in 1..=3 {
            let machine = Shelf::new(has_directory).machine();
            cluster.disks[&member].set_free_bytes(1 << 40);
            cluster
                .start_by(member, |it, _| it.builder(member, machine))
                .await;
        }

        let leader = cluster.leader().await;
        let follower = cluster.other_than(leader);
        let needed = copies * size;
        let free = needed - 1;
        // The disk fills up when the backup is in the log.
        let disk = cluster.disks[&follower].clone();
        cluster.network.lose_when(move |message| {
            if message.to == id(follower) && matches!(message.body, Body::Responses { .. }) {
                disk.set_free_bytes(free);
            }
            false
        });

        let error = succeeds(begin_restore(&cluster, leader)).await.unwrap_err();
        let member = id(follower);
        let expected = BackupRejection::NoSpace {
            member,
            free,
            needed,
        };
        assert_matches!(error, RestoreError::Rejected(ref found) if *found == expected);
    }
}

/// Such a restore can reach its end before the next heartbeat, with which members report their
/// disks.
#[cluster_test(start_paused = true)]
async fn even_the_smallest_restore_notices_a_follower_without_room() {
    let (cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    let disk = &cluster.disks[&follower];
    disk.set_free_bytes(cluster.config.disk_reserve + 1);
    let call = restore_from(&cluster, leader, LogIndex::FIRST);
    assert_matches!(
        succeeds(call).await.unwrap_err(),
        RestoreError::Rejected(BackupRejection::NoSpace { member, .. })
        | RestoreError::Refused(ProposeError::DiskFull { node: member }) if member == id(follower)
    );
    disk.set_free_bytes(1 << 40);
    serves_old_state(&cluster).await;
}

#[cluster_test(start_paused = true)]
async fn an_abort_that_a_transfer_rejects_is_repeated() {
    let (mut cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    let (check, release) = slow_check();
    restart_with_check(&mut cluster, follower, check).await;
    let call = begin_restore(&cluster, leader);
    is_trying(&cluster, follower).await;
    let transfer = cluster.hand_over_in_vain(leader, follower).await;
    call.abort();
    succeeds(transfer).await.unwrap_err();
    drop(release);
    snapshot_of(cluster.node(leader)).await;
}

/// Stops a member that may have failed already.
async fn shut_down(cluster: &mut Cluster, member: u64) {
    match cluster.host_of(member) {
        Some(host) => drop(soon(host.shutdown()).await),
        None => drop(soon(cluster.node(member).shutdown()).await),
    }
    cluster.members.remove(&member);
}

/// Kills a member when the group sends its message number `step` of a restore. Returns whether
/// there were that many.
async fn kill_at(step: usize, rank: u64, index: LogIndex) -> bool {
    let (mut cluster, leader) = group().await;
    let victim = (leader + rank - 1) % 3 + 1;

    let (dies, mut is_dead) = watch::channel(false);
    let disk = cluster.disks[&victim].clone();
    let steps = Mutex::new(0..);
    cluster.network.lose_when(move |message| {
        let is_its_own = [message.from, message.to].contains(&id(victim));
        let is_step = matches!(
            message.body,
            Body::Append { .. } | Body::AppendAccepted { .. } | Body::Responses { .. }
        );
        if is_its_own && is_step && steps.lock().next() == Some(step) {
            dies.send_replace(true);
            disk.fail_writes();
        }
        is_its_own && *dies.borrow()
    });

    let mut call = restore_from(&cluster, leader, index);
    let ended = tokio::select! {
        ended = succeeds(&mut call) => Some(ended),
        _ = is_dead.wait_for(|it| *it) => None,
    };
    // This also ends the heartbeats between the hosts.
    cluster.network.isolate(victim);
    let result = match ended {
        Some(result) => result,
        None => succeeds(call).await,
    };

    // The other two serve without it.
    let next = cluster.leader_other_than(victim).await;
    succeeds(cluster.node(next).read_barrier(ReadMode::Linearizable)).await;
    let after = succeeds(cluster.node(next).propose("after")).await;
    let state = cluster.book(next).lines();
    let (_, before) = state.split_last().unwrap();
    assert!(before == old_state() || after.id.index > index);
    let is_allowed = match result.as_ref().map_err(RestoreError::outcome) {
        Ok(_) => before == new_state(),
        Err(Outcome::NeverApplied) => before == old_state(),
        Err(_) => before == old_state() || before == new_state(),
    };
    assert!(
        is_allowed,
        "step {step}, rank {rank}: {result:?}, {state:?}"
    );

    cluster.disks[&victim].crash();
    shut_down(&mut cluster, victim).await;
    cluster.network.heal();
    cluster.start_node(victim).await;
    cluster.all_hold(&state).await;
    cluster.snapshot_all().await;
    *is_dead.borrow()
}

#[cluster_test(start_paused = true)]
async fn the_group_has_the_old_state_or_the_new_whichever_member_is_killed_at_any_step() {
    kill_at_each_step(NEAR).await;
}

/// Only the store in memory also loses its unsynced writes.
pub(super) async fn kill_at_each_step(index: LogIndex) {
    for rank in 0..3 {
        let mut step = sampled(usize::try_from(rank).unwrap(), 0);
        while kill_at(step, rank, index).await {
            step += sampled(6, 1);
        }
        assert!(step >= 8, "rank {rank} took part in only {step} steps");
    }
}

#[cluster_test(start_paused = true)]
async fn a_leader_task_starts_again_on_the_restored_state() {
    let (cluster, leader) = group().await;
    let node = cluster.node(leader).clone();
    let book = cluster.book(leader).clone();
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
    let task = move |_| {
        started.send(book.lines()).unwrap();
        std::future::pending::<()>()
    };
    tokio::spawn(async move { node.while_leader(task).await });
    assert_eq!(soon(starts.recv()).await, Some(old_state()));
    succeeds(begin_restore(&cluster, leader)).await.unwrap();
    assert_eq!(soon(starts.recv()).await, Some(new_state()));
}

#[cluster_test(start_paused = true)]
async fn a_member_that_replays_an_old_restore_reports_only_the_next_one() {
    let (mut cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    cluster.stop_node(follower).await;
    succeeds(begin_restore(&cluster, leader)).await.unwrap();
    cluster.network.isolate(follower);
    cluster.start_node(follower).await;
    let mut events = cluster.node(follower).events();
    cluster.network.heal();
    cluster.all_hold(&new_state()).await;
    let second = succeeds(begin_restore(&cluster, leader)).await.unwrap();
    let restored = |it: &NodeEvent| match it {
        NodeEvent::BackupRestored { at } => Some(*at),
        _ => None,
    };
    assert_eq!(event(&mut events, restored).await, second.id);
}

#[cluster_test(start_paused = true)]
async fn a_backup_ends_before_it_takes_the_disk_reserve() {
    let (cluster, leader) = group().await;
    let node = cluster.node(leader);
    for _ in 0..3 {
        succeeds(node.propose("x".repeat(400 << 10))).await;
    }
    let disk = &cluster.disks[&leader];
    disk.set_free_bytes(cluster.config.disk_reserve + 1);
    let error = fails(node.snapshot()).await;
    assert_matches!(error, SnapshotError::Failed(_));
    assert_says(error, "disk_reserve");
    assert_eq!(disk.snapshots().list().unwrap(), []);
    disk.set_free_bytes(1 << 40);
    succeeds(node.snapshot()).await;
}

#[cluster_test(start_paused = true)]
async fn a_restore_that_has_stopped_the_members_is_undone_offline() {
    stop_members_and_undo(NEAR).await;
}

fn unable_to_restore(book: Book) -> Altered {
    let mut machine = Altered::new(book);
    machine.restore = Some(Box::new(|_, _| Err(StateMachineError::new("unreadable"))));
    machine
}

pub(super) async fn stop_members_and_undo(index: LogIndex) {
    let mut cluster = Cluster::unstarted(3);
    for member in 1..=3 {
        let build = |it: &Cluster, book| it.builder(member, unable_to_restore(book));
        cluster.start_by(member, build).await;
    }

    let leader = cluster.write_at_leader(0..2).await;
    succeeds(cluster.node(leader).snapshot()).await;
    cluster.write(leader, 2..3).await;
    succeeds(restore_from(&cluster, leader, index))
        .await
        .unwrap_err();
    for member in 1..=3 {
        shut_down(&mut cluster, member).await;
    }

    // A start that fails leaves the way back open.
    let again = cluster.builder(leader, unable_to_restore(Book::new()));
    assert_says(fails(again.start()).await, "could not be restored");
    if let Some(host) = cluster.host_of(leader) {
        drop(soon(host.shutdown()).await);
    }

    let mut stores = cluster.disks[&leader].open_replica();
    let end = stores.snapshots.list().unwrap()[0].id().index;
    for wrong in [LogIndex::ZERO, end.previous()] {
        assert_matches!(
            undo_restore(&mut stores, wrong),
            Err(RecoverError::NotUndone { .. })
        );
    }
    drop(stores);

    for member in 1..=3 {
        let mut stores = cluster.disks[&member].open_replica();
        undo_restore(&mut stores, end).unwrap();
        assert_eq!(undo_restore(&mut stores, end).unwrap(), 0);
        let last = stores.log.bounds().unwrap().last.id;
        assert_says(
            undo_restore(&mut stores, last.index).unwrap_err(),
            "ends no restore",
        );
        ProtectiveStop::settle(stores.stable.as_mut())
            .unwrap()
            .unwrap();
    }

    for member in 1..=3 {
        cluster.start_node(member).await;
    }
    serves_old_state(&cluster).await;
}

/// Has placeholders, and shows only by its position that it is on disk.
struct Bookmark(Option<LogId>);

impl StateMachine for Bookmark {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.0 = batch.last().map(|it| it.id);
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(""))
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::placeholder())
    }

    fn restore(&mut self, meta: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        self.advance_to(meta.id())
    }

    fn advance_to(&mut self, through: LogId) -> Result<(), StateMachineError> {
        self.0 = Some(through);
        Ok(())
    }

    fn last_applied(&self) -> Option<LogId> {
        self.0
    }
}

#[cluster_test(start_paused = true)]
async fn placeholders_without_a_directory_or_sessions_also_need_every_voter() {
    let mut cluster = Cluster::unstarted(3);
    for member in 1..=3 {
        cluster
            .start_by(member, |it, _| it.builder(member, Bookmark(None)))
            .await;
    }
    let leader = cluster.leader().await;
    succeeds(cluster.node(leader).propose("first")).await;
    cluster.stop_node(cluster.other_than(leader)).await;
    succeeds(cluster.node(leader).propose("missed")).await;
    let error = succeeds(begin_restore(&cluster, leader)).await.unwrap_err();
    assert_matches!(
        error,
        RestoreError::Rejected(BackupRejection::VoterBehind { .. })
    );
}
