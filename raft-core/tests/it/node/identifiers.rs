//! After a restore, the group never reuses a log index or a session ID that the backup contains.

use std::io::Cursor;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::id::LogIndex;
use raft_core::node::{BackupDescription, Node, RestoreError, SubscriptionError};
use raft_core::sessions::{SessionClient, SessionError, SessionLimits, Sessions};
use raft_test_support::{
    Book, Cluster, assert_matches, cluster_test, fails, found_if_new, in_memory, succeeds,
};

use super::staged_backups::FAR;

const WITHIN: Duration = Duration::from_secs(60);

/// A node that is not bootstrapped yet, with sessions.
async fn not_bootstrapped() -> (Node, Book) {
    let book = Book::new();
    let builder = Cluster::unstarted(1).builder(1, Sessions::new(book.clone()));
    let node = builder.start().await;
    (node.expect("the stores are empty"), book)
}

async fn group_with_session() -> (Node, Book, SessionClient<Node>) {
    let (node, book) = not_bootstrapped().await;
    found_if_new(&node).await;
    let session = SessionClient::open(node.clone(), SessionLimits::default(), WITHIN).await;
    (node, book, session.expect("the node leads"))
}

async fn backup_of(node: &Node) -> (BackupDescription, Cursor<Vec<u8>>) {
    let (meta, bytes) = in_memory(node.create_backup().await.expect("the node runs"));
    (meta, Cursor::new(bytes))
}

#[cluster_test]
async fn no_client_inherits_a_session_of_a_different_group() {
    let (former, _, theirs) = group_with_session().await;
    for line in ["a", "b", "c"] {
        theirs.execute(line, WITHIN).await.unwrap();
    }
    let (meta, data) = backup_of(&former).await;
    let (node, book, ours) = group_with_session().await;
    assert_eq!(ours.id(), theirs.id());
    ours.execute("early", WITHIN).await.unwrap();
    node.restore_backup(meta, data).await.unwrap();
    let error = ours.execute("d", WITHIN).await.unwrap_err();
    assert_matches!(error, SessionError::Expired { .. });
    let next = SessionClient::open(node, SessionLimits::default(), WITHIN);
    next.await.unwrap().execute("d", WITHIN).await.unwrap();
    assert_eq!(book.lines(), ["a", "b", "c", "d"]);
}

#[cluster_test]
async fn the_log_continues_above_the_backup() {
    let (former, _, _session) = group_with_session().await;
    let (mut meta, data) = backup_of(&former).await;
    let (node, _, _) = group_with_session().await;
    // A gap of this size is filled.
    let last = LogIndex::new(2_000);
    meta.snapshot.header.last.id.index = last;
    let restored = node
        .restore_backup(meta.clone(), data.clone())
        .await
        .unwrap();
    assert!(
        (last.next()..last.plus(100)).contains(&restored.id.index),
        "{restored:?}"
    );
    meta.snapshot.header.last.id.index = LogIndex::new(u64::MAX);
    let error = node.restore_backup(meta, data).await.unwrap_err();
    assert_matches!(error, RestoreError::Data(_));
}

#[cluster_test]
async fn a_flipped_bit_after_a_rewritten_table_is_found() {
    let (former, _, session) = group_with_session().await;
    session.execute("line", WITHIN).await.unwrap();
    let (meta, mut data) = backup_of(&former).await;
    *data.get_mut().last_mut().unwrap() ^= 1;
    let (node, _, _) = group_with_session().await;
    let error = node.restore_backup(meta, data).await.unwrap_err();
    assert_matches!(error, RestoreError::Data(_));
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn only_found_bootstraps_a_group_of_one_and_it_then_accepts_changes() {
    let (node, _) = not_bootstrapped().await;
    node.campaign();
    let status = node.status().await.unwrap();
    assert_eq!(status.raft.last.index, LogIndex::FIRST);
    assert_eq!(status.raft.hard_state.vote, None);
    succeeds(node.found()).await;
    let change = MembershipChange::new().add_learner(2, "node-2");
    succeeds(node.change_membership(change)).await;
}

#[cluster_test]
async fn sessions_and_their_subscriptions_begin_again_after_a_jump() {
    let (former, _, _session) = group_with_session().await;
    let (mut meta, data) = backup_of(&former).await;
    meta.snapshot.header.last.id.index = FAR;
    let (node, book, earlier) = group_with_session().await;
    earlier.execute("before", WITHIN).await.unwrap();
    let mut commands = node.subscribe(LogIndex::FIRST, u64::MAX);
    assert_eq!(succeeds(commands.next()).await.command, "before");
    let restored = node.restore_backup(meta, data).await.unwrap();
    assert_matches!(fails(commands.next()).await, SubscriptionError::Restored { at, .. } if at == restored.id);
    let error = earlier.execute("late", WITHIN).await.unwrap_err();
    assert_matches!(error, SessionError::Expired { .. });
    let mut commands = node.subscribe(restored.id.index.next(), u64::MAX);
    let next = succeeds(SessionClient::open(node, SessionLimits::default(), WITHIN)).await;
    next.execute("after", WITHIN).await.unwrap();
    assert_eq!(succeeds(commands.next()).await.command, "after");
    assert_eq!(book.lines(), ["after"]);
}
