//! Kind, command version and free space are checked before a backup changes anything.

use std::io::{self, Cursor, Read};

use raft_core::node::{
    BackupDescription, BackupMeta, BackupRejection, Node, Outcome, ProposeError, RestoreError,
};
use raft_core::sessions::Sessions;
use raft_core::state_machine::{CommandVersions, StateMachine};
use raft_test_support::{
    Altered, Book, Cluster, Disk, assert_matches, cluster_test, fails, found_if_new, id, in_memory,
    snapshot_of, soon, succeeds,
};

/// A book of a different type, whose commands have the latest version that it knows.
fn diary(book: Book, version: u16) -> Altered {
    let mut machine = Altered::new(book);
    machine.versions = CommandVersions::new(version, move |_| Some(version));
    machine
}

/// A group of one that has applied `line`.
async fn alone_with(machine: impl StateMachine, line: &'static str) -> Node {
    let node = Cluster::unstarted(1).start_machine(1, machine).await;
    found_if_new(&node).await;
    succeeds(node.propose(line)).await;
    node
}

async fn alone(machine: impl StateMachine) -> Node {
    alone_with(machine, "current").await
}

const SAVED: &str = "saved";

async fn backup_of(machine: impl StateMachine) -> (BackupDescription, Cursor<Vec<u8>>) {
    let node = alone_with(machine, SAVED).await;
    let (description, bytes) = in_memory(succeeds(node.create_backup()).await);
    (description, Cursor::new(bytes))
}

/// Restores a backup that must be rejected before anything is in the log.
async fn rejection(node: &Node, backup: &BackupDescription) -> BackupRejection {
    let last = async || node.status().await.unwrap().raft.last;
    let before = last().await;
    let error = fails(node.restore_backup(backup.clone(), io::empty())).await;
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    assert_eq!(last().await, before);
    match error {
        RestoreError::Rejected(rejection) => rejection,
        other => panic!("{other}"),
    }
}

#[cluster_test]
async fn a_backup_of_a_different_kind_is_restored_only_with_the_override() {
    let (backup, data) = backup_of(diary(Book::new(), 0)).await;
    let book = Book::new();
    let node = alone(book.clone()).await;
    let expected = BackupRejection::WrongKind {
        backup: "raft_test_support::Altered".into(),
        here: "raft_test_support::Book".into(),
    };
    assert_eq!(rejection(&node, &backup).await, expected);
    assert_eq!(backup.clone().into_meta_for(&book), Err(expected));
    let restored = node.restore_backup(backup.for_any_kind(), data);
    succeeds(restored).await;
    assert_eq!(book.lines(), [SAVED]);
}

#[cluster_test]
async fn adding_sessions_does_not_change_the_kind() {
    let (backup, data) = backup_of(Book::new()).await;
    let book = Book::new();
    let node = alone(Sessions::new(book.clone())).await;
    succeeds(node.restore_backup(backup, data)).await;
    assert_eq!(book.lines(), [SAVED]);
}

#[cluster_test]
async fn stored_descriptions_with_and_without_a_kind_are_read_as_each_other() {
    let (mut backup, data) = backup_of(Book::new()).await;
    backup.cluster_name = Some("default".into());
    humantime::parse_rfc3339(backup.created_at.as_ref().unwrap()).unwrap();
    let json = serde_json::to_string(&backup).unwrap();
    let read = |json: &str| serde_json::from_str::<BackupDescription>(json).unwrap();
    assert_eq!(read(&json), backup);
    let meta: BackupMeta = serde_json::from_str(&json).unwrap();
    let without = read(&serde_json::to_string(&meta).unwrap());
    assert_eq!(without, meta.into());
    let book = Book::new();
    let node = alone(book.clone()).await;
    succeeds(node.restore_backup(without, data)).await;
    assert_eq!(book.lines(), [SAVED]);
}

#[cluster_test]
async fn a_backup_needs_its_command_version_and_gives_it_to_the_group() {
    let (backup, data) = backup_of(diary(Book::new(), 2)).await;
    let expected = BackupRejection::TooNew {
        needed: 2,
        member: None,
        known: 1,
    };
    let old = alone(diary(Book::new(), 1)).await;
    assert_eq!(rejection(&old, &backup).await, expected);

    let version = async |node: &Node| node.status().await.unwrap().raft.command_version;
    let new = || diary(Book::new(), 2);
    let running = Cluster::unstarted(1).start_machine(1, new()).await;
    found_if_new(&running).await;
    let failed = soon(running.restore_backup(backup.clone(), io::empty())).await;
    assert_matches!(failed, Err(RestoreError::Data(_)));
    assert_eq!(version(&running).await, 0);
    let restored = running.restore_backup(backup.clone(), data.clone());
    succeeds(restored).await;
    assert_eq!(version(&running).await, 2);
}

#[cluster_test(lone = "a hosted group has no initial state")]
async fn an_initial_state_gives_its_command_version_to_the_group() {
    let (backup, data) = backup_of(diary(Book::new(), 2)).await;
    let machine = diary(Book::new(), 2);
    let meta = backup.into_meta_for(&machine).unwrap();
    let builder = Cluster::unstarted(1).builder(1, machine);
    let node = succeeds(builder.initial_state(meta, data).start()).await;
    assert_eq!(succeeds(node.status()).await.raft.command_version, 2);
}

#[cluster_test(start_paused = true)]
async fn a_backup_is_rejected_while_one_member_is_too_old_for_it() {
    let (backup, data) = backup_of(diary(Book::new(), 1)).await;
    let mut cluster = Cluster::stopped(3).await;
    let start = async |cluster: &mut Cluster, id, version| {
        cluster
            .start_by(id, |it, book| it.builder(id, diary(book, version)))
            .await;
    };
    start(&mut cluster, 1, 1).await;
    start(&mut cluster, 2, 1).await;
    let leader = cluster.node(cluster.leader().await).clone();
    // The leader has not heard the version of node 3.
    let error = fails(leader.restore_backup(backup.clone(), data)).await;
    assert_matches!(error, RestoreError::Refused(ProposeError::TooNew { .. }));
    start(&mut cluster, 3, 0).await;
    let has_heard_all = async || {
        let peers = leader.status().await.unwrap().raft.peers;
        peers.iter().all(|peer| peer.command_version.is_some())
    };
    while !has_heard_all().await {
        tokio::time::sleep(cluster.config.heartbeat_interval).await;
    }
    let expected = BackupRejection::TooNew {
        needed: 1,
        member: Some(id(3)),
        known: 0,
    };
    assert_eq!(rejection(&leader, &backup).await, expected);
}

/// Leaves one free byte on the disk when it is read.
struct Filling(Disk);

impl Read for Filling {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.set_free_bytes(1);
        Ok(0)
    }
}

#[cluster_test]
async fn free_space_is_checked_before_the_first_and_the_last_entry() {
    let (backup, data) = backup_of(Book::new()).await;
    let book = Book::new();
    let disk = Disk::default();
    disk.set_free_bytes(u64::MAX / 2);
    let mut cluster = Cluster::unstarted(1);
    cluster.disks.insert(1, disk.clone());
    let node = cluster.start_machine(1, book.clone()).await;
    found_if_new(&node).await;
    succeeds(node.propose("current")).await;
    let no_space = |free, needed| BackupRejection::NoSpace {
        member: id(1),
        free,
        needed,
    };
    let size = backup.snapshot.size;
    let needed = 2 * size + cluster.config.disk_reserve;
    disk.set_free_bytes(needed - 1);
    assert_eq!(
        rejection(&node, &backup).await,
        no_space(needed - 1, needed)
    );

    // Without a reserve the log accepts every entry, so only the check before the last one can
    // reject.
    cluster.config.disk_reserve = 0;
    succeeds(node.shutdown()).await;
    let book = Book::new();
    let node = cluster.start_machine(1, book.clone()).await;
    book.has(1).await;
    let filling = data.clone().chain(Filling(disk.clone()));
    let error = soon(node.restore_backup(backup.clone(), filling)).await;
    let Err(RestoreError::Rejected(late)) = error else {
        panic!("{error:?}");
    };
    assert_eq!(late, no_space(1, size));
    assert_eq!(book.lines(), ["current"]);
    snapshot_of(&node).await;

    disk.set_free_bytes(2 * size);
    succeeds(node.restore_backup(backup, data)).await;
    assert_eq!(book.lines(), [SAVED]);
}
