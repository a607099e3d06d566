//! Subscriptions to the applied commands.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::config::Config;
use raft_core::id::LogIndex;
use raft_core::internal::sim::{Call, Request, Sequence};
use raft_core::node::{Node, Status, StopReason, Subscription, SubscriptionError};
use raft_core::sessions::{SessionId, SessionLimits, Sessions, plain};
use raft_test_support::{
    Book, Cluster, cluster_test, count_down, found_if_new, in_memory, on_log_read,
    on_snapshot_open, snapshot_of, soon,
};
use tokio::time::{sleep, timeout};

const MUCH: u64 = 1 << 30;

/// Each snapshot purges the whole log, and replaces the last one.
fn forgetful() -> Config {
    let mut config = Config::default();
    (config.trailing_entries, config.snapshots_retained) = (0, 1);
    config
}

async fn lines(subscription: &mut Subscription, count: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for _ in 0..count {
        let command = soon(subscription.next()).await.unwrap().command;
        lines.push(String::from_utf8(command.to_vec()).unwrap());
    }
    lines
}

async fn has_no_more(subscription: &mut Subscription) {
    let next = timeout(Duration::from_secs(1), subscription.next()).await;
    assert!(next.is_err(), "{next:?}");
}

async fn end_of(mut subscription: Subscription) -> SubscriptionError {
    let error = soon(subscription.next()).await.unwrap_err();
    let again = soon(subscription.next()).await.unwrap_err();
    assert_eq!(again.to_string(), error.to_string());
    error
}

/// The first index that a subscription from the beginning is offered.
async fn first_index(node: &Node) -> LogIndex {
    match end_of(node.subscribe(LogIndex::ZERO, MUCH)).await {
        SubscriptionError::Purged { first, .. } => first,
        other => panic!("{other}"),
    }
}

async fn start_with_sessions(cluster: &mut Cluster) -> Node {
    cluster
        .start_by(1, |it, book| it.builder(1, Sessions::new(book)))
        .await;
    let node = cluster.node(1).clone();
    found_if_new(&node).await;
    soon(node.while_leader(|_| async {})).await.unwrap();

    node
}

async fn propose(node: &Node, command: Bytes) -> LogIndex {
    soon(node.propose(command)).await.unwrap().id.index
}

async fn open(node: &Node) -> SessionId {
    let limits = SessionLimits {
        window_max: 4,
        ..SessionLimits::default()
    };
    SessionId::new(propose(node, Request::Open(limits).encode()).await)
}

async fn execute(node: &Node, session: SessionId, sequence: u64, line: &'static str) -> LogIndex {
    let call = Call {
        session,
        sequence: Sequence(sequence),
        acknowledged_below: Sequence(1),
    };
    let command = line.into();
    propose(node, Request::Execute { call, command }.encode()).await
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_advances_although_it_cancels_every_call_that_would_wait() {
    let node = start_with_sessions(&mut Cluster::unstarted(1)).await;
    let at = propose(&node, plain(b"line".to_vec())).await;
    let mut subscription = node.subscribe(at, MUCH);
    let first = soon(async {
        loop {
            tokio::select! {
                biased;
                next = subscription.next() => break next,
                () = std::future::ready(()) => {}
            }
            sleep(Duration::from_millis(1)).await;
        }
    });
    assert_eq!(first.await.unwrap().id.index, at);
}

#[cluster_test(start_paused = true)]
async fn every_member_has_the_same_commands_from_the_past_and_as_they_come() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let from = propose(cluster.node(leader), "past".into()).await;
    let members = cluster.members.values();
    let mut all: Vec<_> = members.map(|it| it.node().subscribe(from, MUCH)).collect();
    for subscription in &mut all {
        assert_eq!(soon(subscription.next()).await.unwrap().id.index, from);
        has_no_more(subscription).await;
    }
    let live = propose(cluster.node(leader), "live".into()).await;
    for subscription in &mut all {
        assert_eq!(lines(subscription, 1).await, ["live"]);
        assert_eq!(subscription.next_index(), live.next());
    }
    let (waiting, node) = (all.remove(0), cluster.node(1));
    let (error, _) = tokio::join!(end_of(waiting), soon(node.shutdown()));
    assert!(matches!(
        error,
        SubscriptionError::Stopped(StopReason::Shutdown)
    ));
}

#[cluster_test(start_paused = true)]
async fn retries_and_rejected_commands_are_left_out_from_every_index_also_after_a_restart() {
    let mut cluster = Cluster::unstarted(1);
    cluster.config = forgetful();
    let node = start_with_sessions(&mut cluster).await;
    let session = open(&node).await;
    execute(&node, session, 1, "before the snapshot").await;
    let from = snapshot_of(&node).await.id().index.next();

    execute(&node, session, 1, "retry across the snapshot").await;
    let a = execute(&node, session, 2, "a").await;
    execute(&node, session, 2, "retry").await;
    execute(&node, session, 9, "beyond the window").await;
    let b = propose(&node, plain("b")).await;
    propose(&node, Request::Close(session).encode()).await;
    execute(&node, session, 3, "expired").await;
    let c = propose(&node, "c".into()).await;

    drop(node);
    let applied = cluster.stop_node(1).await;
    assert_eq!(applied, ["before the snapshot", "a", "b", "c"]);

    let node = start_with_sessions(&mut cluster).await;
    assert_eq!(first_index(&node).await, from);
    for from in (from.get()..=c.get()).map(LogIndex::new) {
        let mut subscription = node.subscribe(from, MUCH);
        for (index, line) in [(a, "a"), (b, "b"), (c, "c")] {
            if index >= from {
                let next = soon(subscription.next()).await.unwrap();
                assert_eq!((next.id.index, next.command), (index, line.into()));
            }
        }
    }
}

#[cluster_test(start_paused = true)]
async fn subscribers_that_arrive_together_load_one_session_table_and_each_skips_the_retries() {
    let readable = Arc::new(AtomicUsize::new(usize::MAX));
    let left = Arc::clone(&readable);
    let hook = move |stores| {
        let left = Arc::clone(&left);
        on_snapshot_open(stores, move |snapshots, id| {
            let (meta, data) = snapshots.open(id)?;
            if count_down(&left) {
                return Ok((meta, data));
            }
            Ok((meta, Box::new(Cursor::new(Bytes::new()))))
        })
    };
    let mut cluster = Cluster::unstarted(1);
    cluster
        .start_by(1, |it, book| {
            it.builder(1, Sessions::new(book)).stores(hook)
        })
        .await;
    let node = cluster.node(1).clone();
    found_if_new(&node).await;
    soon(node.while_leader(|_| async {})).await.unwrap();

    let session = open(&node).await;
    execute(&node, session, 1, "before the snapshot").await;
    snapshot_of(&node).await;
    let from = execute(&node, session, 1, "retry").await;
    execute(&node, session, 2, "a").await;
    execute(&node, session, 2, "retry").await;
    execute(&node, session, 3, "b").await;

    // A second table would be empty, and so reject every command of the session.
    readable.store(1, Ordering::SeqCst);
    let mut all = Vec::from_iter((0..20).map(|_| node.subscribe(from, MUCH)));
    for seen in join_all(all.iter_mut().map(|it| lines(it, 2))).await {
        assert_eq!(seen, ["a", "b"]);
    }
}

#[cluster_test(start_paused = true)]
async fn subscribers_that_keep_up_read_nothing_from_the_log_store() {
    let reads = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&reads);
    let hook = move |stores| {
        let counter = Arc::clone(&counter);
        on_log_read(stores, move |reader, range, bytes_max| {
            counter.fetch_add(1, Ordering::SeqCst);
            reader.read(range, bytes_max)
        })
    };
    let mut cluster = Cluster::unstarted(1);
    cluster
        .start_by(1, |it, book| {
            it.builder(1, Sessions::new(book)).stores(hook)
        })
        .await;
    let node = cluster.node(1).clone();
    found_if_new(&node).await;
    soon(node.while_leader(|_| async {})).await.unwrap();

    let from = propose(&node, plain("past")).await;
    let mut all = Vec::from_iter((0..50).map(|_| node.subscribe(from, MUCH)));
    let mut late = node.subscribe(from, MUCH);
    join_all(all.iter_mut().chain([&mut late]).map(|one| lines(one, 1))).await;
    assert!(reads.swap(0, Ordering::SeqCst) > 0, "the past is read");

    for _ in 0..20 {
        let waiting = join_all(all.iter_mut().map(|one| lines(one, 1)));
        let (seen, _) = tokio::join!(waiting, propose(&node, plain("live")));
        assert_eq!(seen, [["live"]; 50]);
    }
    assert_eq!(lines(&mut late, 20).await, ["live"; 20]);
    assert_eq!(reads.load(Ordering::SeqCst), 0);
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_that_lags_resumes_after_a_restart_and_then_lets_go() {
    let mut cluster = Cluster::unstarted(1);
    cluster.config = forgetful();
    let node = start_with_sessions(&mut cluster).await;
    let session = open(&node).await;
    let from = snapshot_of(&node).await.id().index.next();
    let mut subscription = node.subscribe(from, MUCH);
    for (sequence, line) in [(1, "a"), (1, "retry"), (2, "b"), (3, "c")] {
        execute(&node, session, sequence, line).await;
        if line == "a" {
            execute(&node, session, 1, "retry").await;
        }
        snapshot_of(&node).await;
    }
    assert_eq!(lines(&mut subscription, 1).await, ["a"]);
    cluster.stop_node(1).await;
    let from = subscription.next_index();
    drop((node, subscription));
    let node = start_with_sessions(&mut cluster).await;
    let mut subscription = node.subscribe(from, MUCH);
    let newest = snapshot_of(&node).await.id().index;
    assert_eq!(lines(&mut subscription, 2).await, ["b", "c"]);
    has_no_more(&mut subscription).await;
    assert_eq!(first_index(&node).await, newest.next());
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_holds_back_the_purge_up_to_its_limit() {
    let cluster = Cluster::start_with(1, forgetful(), Book::new).await;
    let node = cluster.node(1);
    let [mut within, beyond, dropped] =
        [MUCH, 100, MUCH].map(|limit| node.subscribe(LogIndex::FIRST, limit));
    cluster.write(1, 0..2).await;
    let purged = snapshot_of(node).await.id().index;
    // The bytes count from the moment at which the purge is due.
    soon(node.wait_for(|it| it.raft.purged == purged))
        .await
        .unwrap();
    propose(node, "x".repeat(101).into()).await;
    let error = end_of(beyond).await;
    assert!(
        matches!(error, SubscriptionError::TooSlow { .. }),
        "{error}"
    );
    assert_eq!(lines(&mut within, 3).await[..2], ["line 0", "line 1"]);
    drop(dropped);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(first_index(node).await, purged.next());
    cluster.write(1, 2..3).await;
    assert_eq!(lines(&mut within, 1).await, ["line 2"]);
}

#[cluster_test(start_paused = true)]
async fn an_installed_snapshot_ends_the_subscriptions_that_it_overtakes() {
    let cluster = Cluster::start_with(3, forgetful(), Book::new).await;
    let leader = cluster.leader().await;
    let follower = cluster.other_than(leader);
    let mut subscription = cluster.node(follower).subscribe(LogIndex::FIRST, MUCH);
    cluster.write(leader, 0..1).await;
    assert_eq!(lines(&mut subscription, 1).await, ["line 0"]);
    cluster.network.isolate(follower);
    sleep(Duration::from_secs(1)).await;
    cluster.write(leader, 1..3).await;
    let after = snapshot_of(cluster.node(leader)).await.id().index.next();
    let mut later = cluster.node(follower).subscribe(after, MUCH);
    cluster.write(leader, 3..4).await;
    cluster.network.heal();
    let error = end_of(subscription).await;
    assert!(matches!(error, SubscriptionError::Purged { first, .. } if first == after));
    assert_eq!(lines(&mut later, 1).await, ["line 3"]);
}

#[cluster_test(start_paused = true)]
async fn a_restore_ends_the_subscriptions_from_before_it_and_from_within_it() {
    for has_sessions in [false, true] {
        let mut cluster = Cluster::unstarted(1);
        let node = match has_sessions {
            true => start_with_sessions(&mut cluster).await,
            false => {
                cluster.start_node(1).await;
                cluster.node(1).clone()
            }
        };
        let (backup, bytes) = in_memory(soon(node.create_backup()).await.unwrap());
        let session = match has_sessions {
            true => Some(open(&node).await),
            false => None,
        };

        let lost = propose(&node, "lost".into()).await;
        // The backup is empty, so the restore has only a begin and an end.
        let end = lost.plus(2);
        let mut early = node.subscribe(lost, MUCH);
        let mut future = node.subscribe(end.next(), MUCH);
        has_no_more(&mut future).await;

        let restored = soon(node.restore_backup(backup, Cursor::new(bytes))).await;
        assert_eq!(restored.unwrap().id.index, end);
        if let Some(session) = session {
            execute(&node, session, 1, "not in the backup").await;
        }
        cluster.write(1, 0..1).await;

        assert_eq!(lines(&mut early, 1).await, ["lost"]);
        for subscription in [node.subscribe(end, MUCH), early] {
            let error = end_of(subscription).await;
            assert!(matches!(error, SubscriptionError::Restored { at, .. } if at.index == end));
        }
        assert_eq!(lines(&mut future, 1).await, ["line 0"]);
    }
}

#[cluster_test(start_paused = true)]
async fn a_restore_is_reported_although_its_begin_is_purged() {
    let mut config = forgetful();
    config.trailing_entries = 1;
    let cluster = Cluster::start_with(1, config, Book::new).await;
    let node = cluster.node(1);
    let (backup, bytes) = in_memory(soon(node.create_backup()).await.unwrap());
    let restored = soon(node.restore_backup(backup, Cursor::new(bytes))).await;
    let end = restored.unwrap().id;
    let is_purged = node.wait_for(|it| it.raft.purged == end.index.previous());
    soon(is_purged).await.unwrap();
    // The store has purged too once a later write is durable.
    cluster.write(1, 0..1).await;
    let error = end_of(node.subscribe(end.index, MUCH)).await;
    assert!(matches!(error, SubscriptionError::Restored { at, .. } if at == end));
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_with_sessions_resumes_before_the_first_snapshot_also_after_a_restart() {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.trailing_entries = 2;
    let node = start_with_sessions(&mut cluster).await;
    for _ in 0..10 {
        propose(&node, plain(b"seen".to_vec())).await;
    }
    let unseen = propose(&node, plain(b"unseen".to_vec())).await;

    snapshot_of(&node).await;
    propose(&node, plain(b"later".to_vec())).await;
    assert_eq!(
        lines(&mut node.subscribe(unseen, MUCH), 1).await,
        ["unseen"]
    );

    cluster.stop_node(1).await;
    let node = start_with_sessions(&mut cluster).await;
    assert_eq!(
        lines(&mut node.subscribe(unseen, MUCH), 1).await,
        ["unseen"]
    );

    snapshot_of(&node).await;
    soon(node.wait_for(|status| status.raft.purged > LogIndex::ZERO))
        .await
        .unwrap();
}

/// A node with 10 trailing entries, whose log is purged already.
async fn node_with_a_short_tail() -> (Cluster, Node) {
    let mut cluster = Cluster::unstarted(1);
    cluster.config.trailing_entries = 10;
    cluster.config.snapshot_entries = 50;
    let node = start_with_sessions(&mut cluster).await;

    for _ in 0..2 {
        for _ in 0..20 {
            propose(&node, plain(b"seen".to_vec())).await;
        }
        snapshot_of(&node).await;
    }
    (cluster, node)
}

/// Takes a snapshot, as a service does at its stop, and restarts the node.
async fn restart_after_a_snapshot(cluster: &mut Cluster) -> Node {
    snapshot_of(cluster.node(1)).await;
    cluster.stop_node(1).await;
    start_with_sessions(cluster).await
}

#[cluster_test(start_paused = true)]
async fn restarts_cut_off_no_subscriber_within_the_trailing_entries() {
    let (mut cluster, mut node) = node_with_a_short_tail().await;
    let unseen = propose(&node, plain(b"unseen".to_vec())).await;

    for _ in 0..4 {
        propose(&node, plain(b"unseen".to_vec())).await;
        node = restart_after_a_snapshot(&mut cluster).await;
    }

    let mut subscription = node.subscribe(unseen, MUCH);
    assert_eq!(lines(&mut subscription, 5).await, ["unseen"; 5]);
}

#[cluster_test(start_paused = true)]
async fn frequent_snapshots_do_not_keep_the_log_from_being_purged() {
    let (_cluster, node) = node_with_a_short_tail().await;

    for _ in 0..150 {
        let last = propose(&node, plain(b"line".to_vec())).await;
        snapshot_of(&node).await;

        let is_short = |status: &Status| last.get() - status.raft.purged.get() <= 50 + 10;
        soon(node.wait_for(is_short)).await.unwrap();
    }
}

#[cluster_test(start_paused = true)]
async fn the_snapshot_of_a_restore_stays_for_the_subscribers_after_it() {
    let (mut cluster, node) = node_with_a_short_tail().await;
    let (description, backup) = in_memory(soon(node.create_backup()).await.unwrap());
    let restore = node.restore_backup(description, Cursor::new(backup));
    soon(restore).await.unwrap();
    let unseen = propose(&node, plain(b"unseen".to_vec())).await;

    cluster.stop_node(1).await;
    start_with_sessions(&mut cluster).await;
    restart_after_a_snapshot(&mut cluster).await;
    let node = restart_after_a_snapshot(&mut cluster).await;

    let mut subscription = node.subscribe(unseen, MUCH);
    assert_eq!(lines(&mut subscription, 1).await, ["unseen"]);
}
