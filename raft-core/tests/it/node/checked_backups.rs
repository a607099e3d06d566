//! Intact backups of another kind of state machine. Neither a running group nor a new one may
//! accept them.

use std::io::{Cursor, Read};

use raft_core::node::{BackupMeta, Node, Outcome, RestoreError, Restored, StartError};
use raft_core::sessions::Sessions;
use raft_core::state_machine::{RestoreCheck, StateMachine, StateMachineError};
use raft_test_support::{
    Altered, Book, Cluster, Disk, Unreadable, assert_matches, assert_says, cluster_test,
    found_if_new, in_memory, lines, snapshot_of, soon, succeeds,
};

use super::backups::without_kind;

type Check = fn(&mut dyn Read) -> Result<(), StateMachineError>;

/// A book that accepts only lines that begin with `line`, and can check a backup.
fn strict(mut book: Book, check: Check) -> Altered {
    let mut machine = Altered::new(book.clone());
    machine.restore = Some(Box::new(move |meta, from| {
        book.restore(meta, from)?;
        are_lines(&book.lines().join("\n"))
    }));
    machine.check = Some(RestoreCheck::new(move |_, from| check(from)));
    machine
}

fn are_lines(text: &str) -> Result<(), StateMachineError> {
    match text.lines().find(|line| !line.starts_with("line")) {
        Some(other) => Err(StateMachineError::new(format!("{other:?} is no line"))),
        None => Ok(()),
    }
}

fn looks_at_everything(from: &mut dyn Read) -> Result<(), StateMachineError> {
    let mut text = String::new();
    from.read_to_string(&mut text)?;
    are_lines(&text)
}

fn looks_at_the_beginning(from: &mut dyn Read) -> Result<(), StateMachineError> {
    let mut beginning = [0; 4];
    from.read_exact(&mut beginning)?;
    are_lines(&String::from_utf8_lossy(&beginning))
}

fn panics(from: &mut dyn Read) -> Result<(), StateMachineError> {
    from.read_exact(&mut [0; 40])?;
    panic!("told to panic");
}

/// A group of three whose machines use `check`. A backup has many pieces.
async fn group(check: Check) -> Cluster {
    group_of(move |book| strict(book, check)).await
}

async fn group_of<M: StateMachine>(machine: impl Fn(Book) -> M) -> Cluster {
    let mut cluster = Cluster::unstarted(3);
    cluster.config.append_bytes_max = 49;
    for id in 1..=3 {
        cluster
            .start_by(id, |it, book| it.builder(id, machine(book)))
            .await;
    }
    cluster
}

/// A backup with this content. Its description is valid.
async fn backup_with(content: impl AsRef<[u8]>) -> (BackupMeta, Vec<u8>) {
    let content = content.as_ref();
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let (description, _) = succeeds(cluster.node(1).create_backup()).await;
    let mut meta = without_kind(description);
    meta.snapshot.size = content.len() as u64;
    meta.snapshot.checksum = crc32c::crc32c(content);
    (meta, content.to_vec())
}

async fn restore(
    cluster: &Cluster,
    backup: &(BackupMeta, Vec<u8>),
) -> Result<Restored, RestoreError> {
    let leader = cluster.leader().await;
    let (meta, bytes) = backup.clone();
    soon(
        cluster
            .node(leader)
            .restore_backup(meta.into(), Cursor::new(bytes)),
    )
    .await
}

fn assert_is_unreadable(error: &RestoreError) {
    assert_matches!(error, RestoreError::Unreadable(_));
    assert_eq!(error.outcome(), Outcome::NeverApplied);
}

/// Without the check every member would have stopped for good.
#[cluster_test(start_paused = true)]
async fn a_backup_that_the_machine_cannot_restore_is_given_up_and_the_group_goes_on() {
    let good = backup_with(&lines(100..120).join("\n")).await;
    let mut text = lines(100..120);
    text[15] = "something else".to_owned();
    let bad = backup_with(&text.join("\n")).await;
    let cluster = group(looks_at_everything).await;
    let leader = cluster.write_at_leader(0..3).await;
    let error = restore(&cluster, &bad).await.unwrap_err();
    assert_is_unreadable(&error);
    assert_says(error, "something else");
    cluster.write(leader, 3..6).await;
    cluster.all_hold(&lines(0..6)).await;
    cluster.snapshot_all().await;
    restore(&cluster, &good).await.unwrap();
    cluster.all_hold(&lines(100..120)).await;
}

#[cluster_test(start_paused = true)]
async fn what_a_check_does_not_read_is_restored_all_the_same() {
    let cluster = group(looks_at_the_beginning).await;
    let good = backup_with(&lines(100..120).join("\n")).await;
    restore(&cluster, &good).await.unwrap();
    cluster.all_hold(&lines(100..120)).await;
}

/// The check has found nothing, or failed only because the data ended. The error names the data as
/// the cause.
#[cluster_test(start_paused = true)]
async fn data_that_are_not_what_they_should_be_are_told_as_such_whatever_a_check_says() {
    let (meta, bytes) = backup_with(&lines(100..120).join("\n")).await;
    let mut flipped = bytes.clone();
    flipped[50] ^= 1;
    let long = [&bytes[..], b"line"].concat();
    for wrong in [flipped, bytes[1..].to_vec(), long] {
        for check in [looks_at_the_beginning, |_: &mut dyn Read| Ok(())] {
            let is_seen = check(&mut &wrong[..]).is_err();
            let cluster = group(check).await;
            let error = restore(&cluster, &(meta.clone(), wrong.clone())).await;
            let error = error.unwrap_err();
            let is_told = matches!(error, RestoreError::Data(_));
            assert!(is_told || is_seen, "{error}");
            assert_eq!(error.outcome(), Outcome::NeverApplied);
        }
    }
}

#[cluster_test(start_paused = true)]
async fn a_check_that_panics_takes_nobody_with_it() {
    let cluster = group(panics).await;
    let leader = cluster.leader().await;
    let good = backup_with(&lines(100..120).join("\n")).await;
    let error = restore(&cluster, &good).await.unwrap_err();
    assert_is_unreadable(&error);
    cluster.write(leader, 0..3).await;
    cluster.all_hold(&lines(0..3)).await;
}

/// This does not depend on the checks of the inner state machine.
#[cluster_test(start_paused = true)]
async fn sessions_take_a_backup_that_was_taken_without_and_none_of_a_later_version() {
    let cluster = group_of(Sessions::new).await;
    let backup = backup_with(&lines(100..120).join("\n")).await;
    restore(&cluster, &backup).await.unwrap();
    cluster.all_hold(&lines(100..120)).await;
    let magic = [0xfd, 0x02, 0xa7, 0xe9, 0xa3, 0xc6, 0xdc, 0xc3];
    let later = [&magic[..], &9_u32.to_le_bytes(), b"line"].concat();
    let error = restore(&cluster, &backup_with(later).await).await;
    let error = error.unwrap_err();
    assert_is_unreadable(&error);
    assert_says(error, "format 9");
    let leader = cluster.leader().await;
    snapshot_of(cluster.node(leader)).await;
    let (own, bytes) = in_memory(succeeds(cluster.node(leader).create_backup()).await);
    restore(&cluster, &(without_kind(own), bytes))
        .await
        .unwrap();
}

/// A group of one on `disk` that begins with a state.
async fn begin(
    disk: &Disk,
    machine: impl StateMachine,
    meta: &BackupMeta,
    data: impl Read + Send + 'static,
) -> Result<Node, StartError> {
    let builder = Cluster::unstarted(1).builder(1, machine).disk(disk);
    let node = builder.initial_state(meta.clone(), data).start().await?;
    found_if_new(&node).await;
    Ok(node)
}

async fn begin_by(
    check: Check,
    disk: &Disk,
    (meta, bytes): &(BackupMeta, Vec<u8>),
) -> Result<Book, StartError> {
    let book = Book::new();
    let machine = strict(book.clone(), check);
    let node = begin(disk, machine, meta, Cursor::new(bytes.clone())).await?;
    succeeds(node.shutdown()).await;
    Ok(book)
}

/// Without the check, the state would become a snapshot first, and the node could never start
/// again.
#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_group_is_not_bootstrapped_with_a_state_that_the_machine_cannot_restore() {
    let good = backup_with(&lines(100..120).join("\n")).await;
    let mut text = lines(100..120);
    text[0] = "something else".to_owned();
    let bad = backup_with(&text.join("\n")).await;
    for check in [looks_at_everything, looks_at_the_beginning, panics] {
        let disk = Disk::default();
        for _ in 0..2 {
            let error = begin_by(check, &disk, &bad).await.unwrap_err();
            let StartError::UnreadableState(reason) = &error else {
                panic!("{error}");
            };
            assert!(
                ["is no line", "told to panic"]
                    .iter()
                    .any(|part| reason.contains(part)),
                "{reason}"
            );
            assert!(!error.is_damage());
            assert!(!disk.open_replica().has_state().unwrap());
        }
        let book = begin_by(looks_at_everything, &disk, &good).await.unwrap();
        assert_eq!(book.lines(), lines(100..120));
    }
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn what_a_check_does_not_read_is_in_the_initial_state_all_the_same() {
    let many = 0..20_000;
    let good = backup_with(&lines(many.clone()).join("\n")).await;
    for check in [looks_at_the_beginning, |_: &mut dyn Read| Ok(())] {
        let disk = Disk::default();
        let book = begin_by(check, &disk, &good).await.unwrap();
        assert_eq!(book.lines(), lines(many.clone()));
    }
}

/// The data end too early or too late, never end, return an error, or panic. A check that reads
/// that far gets an error, too.
#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn an_initial_state_that_is_not_what_it_should_be_is_told_as_such_whatever_a_check_says() {
    let (meta, bytes) = backup_with(&lines(100..120).join("\n")).await;
    let some = |count: usize| Cursor::new(bytes[..count].to_vec());
    let wrong = || -> [Box<dyn Read + Send>; 5] {
        [
            Box::new(some(60)),
            Box::new(some(bytes.len()).chain(some(8))),
            Box::new(std::io::repeat(b'\n')),
            Box::new(some(60).chain(Unreadable { panics: false })),
            Box::new(some(60).chain(Unreadable { panics: true })),
        ]
    };
    for check in [looks_at_everything, |_: &mut dyn Read| Ok(())] {
        for data in wrong() {
            let disk = Disk::default();
            let machine = strict(Book::new(), check);
            let error = begin(&disk, machine, &meta, data).await.unwrap_err();
            assert_matches!(error, StartError::InitialState(_));
            assert!(!disk.open_replica().has_state().unwrap());
        }
    }
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn a_machine_with_sessions_begins_with_a_state_that_was_kept_without() {
    let (meta, bytes) = backup_with(&lines(100..120).join("\n")).await;
    let disk = Disk::default();
    let book = Book::new();
    let machine = Sessions::new(book.clone());
    let begun = begin(&disk, machine, &meta, Cursor::new(bytes)).await;
    let node = begun.unwrap();
    book.holds(&lines(100..120)).await;
    succeeds(node.shutdown()).await;
}
