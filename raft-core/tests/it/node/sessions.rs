//! Commands that are applied exactly once, whatever happens to the leader and to the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::node::{Node, Outcome};
use raft_core::sessions::{SessionClient, SessionError, SessionLimits, Sessions, execute_once};
use raft_test_support::{
    Altered, Cluster, PATIENCE, assert_matches, assert_says, cluster_test, fails, found_if_new,
    in_memory, lines, soon, succeeds,
};

/// Starts a node with sessions. Returns the number of commands that reach them.
async fn start(cluster: &mut Cluster, id: u64) -> Arc<AtomicU64> {
    let committed = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&committed);
    let build = |it: &Cluster, book| {
        let mut machine = Altered::new(Sessions::new(book));
        machine.before_apply = Box::new(move |batch| {
            count.fetch_add(batch.len() as u64, Ordering::Relaxed);
        });
        it.builder(id, machine)
    };
    cluster.start_by(id, build).await;
    if cluster.disks.len() == 1 {
        found_if_new(cluster.node(id)).await;
    }
    committed
}

async fn cluster(size: u64) -> (Cluster, BTreeMap<u64, Arc<AtomicU64>>) {
    let mut cluster = Cluster::unstarted(size);
    let mut committed = BTreeMap::new();
    for id in 1..=size {
        committed.insert(id, start(&mut cluster, id).await);
    }
    if size > 1 {
        cluster.bootstrapped().await;
    }
    (cluster, committed)
}

fn nodes(cluster: &Cluster) -> Vec<Node> {
    let members = cluster.members.values();
    members.map(|member| member.node().clone()).collect()
}

async fn open(cluster: &Cluster, limits: SessionLimits) -> SessionClient<Vec<Node>> {
    let client = SessionClient::open(nodes(cluster), limits, PATIENCE);
    succeeds(client).await
}

fn lose_answers_to(cluster: &Cluster, leader: u64) {
    for follower in cluster.members.keys() {
        cluster.network.cut_one_way(*follower, leader);
    }
}

/// The answers of the leader are lost. The next leader commits its proposals, and gets them a
/// second time.
#[cluster_test(start_paused = true)]
async fn each_command_is_applied_once_across_a_change_of_leaders() {
    let (cluster, committed) = cluster(3).await;
    let first = cluster.leader().await;
    let client = open(&cluster, SessionLimits::default()).await;
    for line in 0..10 {
        let response = client.execute(format!("line {line}"), PATIENCE).await;
        assert_eq!(response.unwrap(), (line + 1).to_string());
    }

    // The followers store the entries, but the leader does not learn this and gives up.
    lose_answers_to(&cluster, first);
    let under_way = lines(10..20).into_iter();
    let answers = under_way.map(|line| client.execute(line, PATIENCE));
    let healed = async {
        cluster.leader_other_than(first).await;
        cluster.network.heal();
    };
    let (answers, ()) = soon(async { tokio::join!(all(answers.collect()), healed) }).await;
    let mut answers: Vec<Bytes> = answers.into_iter().map(Result::unwrap).collect();
    answers.sort_unstable();
    assert_eq!(answers, Vec::from_iter((11..=20).map(|it| it.to_string())));

    for line in 20..30 {
        let response = client.execute(format!("line {line}"), PATIENCE).await;
        assert_eq!(response.unwrap(), (line + 1).to_string());
    }

    let expected = BTreeSet::from_iter(lines(0..30));
    for (id, member) in &cluster.members {
        member.book.has(30).await;
        let lines = member.book.lines();
        assert_eq!(lines.len(), 30);
        assert_eq!(BTreeSet::from_iter(lines), expected);
        let count = committed[id].load(Ordering::Relaxed);
        assert!(count > 31, "nothing was proposed twice: {count}");
    }
    succeeds(client.close(PATIENCE)).await;
}

/// The answer of the leader is lost, and the client proposes the command again at the next leader.
#[cluster_test(start_paused = true)]
async fn a_single_command_is_applied_once_across_a_change_of_leaders_without_a_session() {
    let (cluster, committed) = cluster(3).await;
    let first = cluster.leader().await;
    // A leader that still probes its followers would not send them the command.
    succeeds(cluster.node(first).barrier()).await;
    let status = succeeds(cluster.node(first).status()).await;
    let now = status.raft.time;

    lose_answers_to(&cluster, first);
    let (nodes, limits) = (nodes(&cluster), SessionLimits::default());
    let healed = async {
        cluster.leader_other_than(first).await;
        cluster.network.heal();
    };
    let answer = execute_once(&nodes, "a", limits, now, PATIENCE);
    let (answer, ()) = soon(async { tokio::join!(answer, healed) }).await;
    assert_eq!(answer.unwrap(), "1");

    let another = execute_once(&nodes, "b", limits, now, PATIENCE);
    assert_eq!(succeeds(another).await, "2");
    for (id, member) in &cluster.members {
        member.book.has(2).await;
        assert_eq!(member.book.lines(), ["a", "b"]);
        let count = committed[id].load(Ordering::Relaxed);
        assert!(count > 2, "nothing was proposed twice: {count}");
    }

    let limits = SessionLimits {
        lifetime: Duration::from_micros(1),
        ..limits
    };
    let late = soon(execute_once(&nodes, "c", limits, now, PATIENCE)).await;
    let error = late.unwrap_err();
    assert_matches!(error, SessionError::Expired { .. });
    assert_eq!(error.outcome(), Outcome::NeverApplied);
}

/// Waits for all futures at the same time.
async fn all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut futures: Vec<_> = futures.into_iter().map(Box::pin).collect();
    let mut done: Vec<Option<F::Output>> = futures.iter().map(|_| None).collect();
    std::future::poll_fn(|context| {
        for (future, done) in futures.iter_mut().zip(&mut done) {
            if done.is_none()
                && let std::task::Poll::Ready(output) = future.as_mut().poll(context)
            {
                *done = Some(output);
            }
        }
        match done.iter().all(Option::is_some) {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        }
    })
    .await;
    done.into_iter().flatten().collect()
}

/// After a restart from a snapshot, a node still knows the earlier answers.
#[cluster_test(start_paused = true)]
async fn a_session_survives_a_snapshot_and_a_restart() {
    let (mut cluster, _) = cluster(1).await;
    cluster.leader().await;
    let client = open(&cluster, SessionLimits::default()).await;
    client.execute("a", PATIENCE).await.unwrap();
    succeeds(cluster.node(1).snapshot()).await;
    let id = client.id();
    cluster.stop_node(1).await;
    let committed = start(&mut cluster, 1).await;
    assert_eq!(cluster.book(1).lines(), ["a"]);
    cluster.leader().await;
    // The first command of that session again.
    let mut again = vec![0xf9, 0xca, 0xdd, 0x19, 0x41, 0x3a, 0x15, 0x3d, 2, 2];
    for number in [id.index().get(), 1, 1] {
        again.extend_from_slice(&number.to_le_bytes());
    }
    again.extend_from_slice(b"a");
    let applied = succeeds(cluster.node(1).propose(again)).await;
    assert_eq!(
        applied.response,
        [0xfb, 0xa2, 0x76, 0xed, 0, b'1'].as_slice()
    );
    assert_eq!(cluster.book(1).lines().len(), 1);
    assert_eq!(committed.load(Ordering::Relaxed), 1);
}

/// A lock service ran without sessions. Then all its nodes were restarted with sessions. A lock
/// that was held was granted again, because the old commands in the log and the snapshot were
/// ignored.
#[cluster_test(start_paused = true)]
async fn a_group_that_gets_sessions_keeps_what_was_committed_before() {
    for has_snapshot in [false, true] {
        let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
        for id in 1..=3 {
            cluster.book(id).has(5).await;
            if has_snapshot {
                succeeds(cluster.node(id).snapshot()).await;
            }
        }
        cluster.write(leader, 5..8).await;
        for id in 1..=3 {
            cluster.book(id).has(8).await;
            cluster.stop_node(id).await;
            start(&mut cluster, id).await;
        }
        cluster.leader().await;
        for member in cluster.members.values() {
            member.book.begins_with(&lines(0..8)).await;
        }
        let client = open(&cluster, SessionLimits::default()).await;
        let response = succeeds(client.execute("line 8", PATIENCE)).await;
        assert_eq!(response, "9");
    }
}

#[cluster_test(start_paused = true)]
async fn a_session_that_was_not_used_is_gone_and_says_so() {
    let (cluster, _) = cluster(1).await;
    cluster.leader().await;
    let limits = SessionLimits {
        lifetime: Duration::from_secs(10),
        ..SessionLimits::default()
    };
    let client = open(&cluster, limits).await;
    client.execute("a", PATIENCE).await.unwrap();
    for _ in 0..3 {
        tokio::time::advance(Duration::from_secs(9)).await;
        succeeds(client.keep_alive(PATIENCE)).await;
    }
    tokio::time::advance(Duration::from_secs(11)).await;
    let error = fails(client.execute("b", PATIENCE)).await;
    assert_matches!(
        error,
        SessionError::Expired {
            outcome: Outcome::NeverApplied
        }
    );
    assert_eq!(cluster.book(1).lines(), ["a"]);
}

#[cluster_test(start_paused = true)]
async fn a_restored_backup_brings_its_sessions_and_ends_the_others() {
    let (cluster, _) = cluster(1).await;
    cluster.leader().await;
    let open = || open(&cluster, SessionLimits::default());
    let early = open().await;
    succeeds(early.execute("a", PATIENCE)).await;
    let (meta, bytes) = in_memory(succeeds(cluster.node(1).create_backup()).await);
    let late = open().await;
    succeeds(late.execute("b", PATIENCE)).await;
    succeeds(cluster.node(1).restore_backup(meta, Cursor::new(bytes))).await;
    succeeds(early.execute("c", PATIENCE)).await;
    let error = fails(late.execute("d", PATIENCE)).await;
    assert_matches!(error, SessionError::Expired { .. });
    let another = open().await;
    succeeds(another.execute("e", PATIENCE)).await;
    assert_eq!(cluster.book(1).lines(), ["a", "c", "e"]);
}

#[cluster_test(start_paused = true)]
async fn without_a_leader_the_client_learns_that_nothing_was_applied() {
    let (mut cluster, _) = cluster(3).await;
    let leader = cluster.leader().await;
    let client = open(&cluster, SessionLimits::default()).await;
    for id in [1, 2, 3] {
        if id != leader {
            cluster.stop_node(id).await;
        }
    }
    let mut leadership = cluster.node(leader).watch();
    let deposed = leadership.wait_for(|now| now.leader.is_none());
    succeeds(deposed).await;
    let error = fails(client.execute("a", PATIENCE)).await;
    assert_eq!(error.outcome(), Outcome::NeverApplied, "{error}");
    cluster.stop_node(leader).await;
    let error = fails(client.execute("a", PATIENCE)).await;
    assert_matches!(error, SessionError::Unanswered { .. });
}

#[cluster_test(start_paused = true)]
async fn limits_that_make_no_session_are_rejected() {
    let (cluster, _) = cluster(1).await;
    let limits = SessionLimits {
        window_max: 0,
        ..SessionLimits::default()
    };
    let refused = SessionClient::open(nodes(&cluster), limits, PATIENCE).await;
    let error = refused.unwrap_err();
    assert_says(&error, "window_max");
    assert_eq!(error.outcome(), Outcome::NeverApplied);
}
