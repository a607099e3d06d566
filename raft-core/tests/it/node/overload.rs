//! Backpressure when callers propose more commands than the state machine can apply. The paused
//! clock waits for the machine's thread only on Linux.
#![cfg(target_os = "linux")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::change::MembershipChange;
use raft_core::membership::Priority;
use raft_core::node::{Node, Outcome, ProposeError, ProposeOptions, ReadMode, TransferTarget};
use raft_core::state_machine::Committed;
use raft_test_support::{
    CLIENT_TIMEOUT, Cluster, assert_matches, cluster_test, each_takes, offer, offer_with_timeouts,
    slow_fsyncs, slow_machine, soon, succeeds, successes,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Three members with such machines, the leader first.
async fn start(
    cost: impl Fn(&[Committed]) -> Duration + Clone + Send + 'static,
) -> (Cluster, Vec<Node>) {
    let mut cluster = Cluster::unstarted(3);
    for id in 1..=3 {
        let machine = slow_machine(cost.clone());
        cluster.start_by(id, |it, _| it.builder(id, machine)).await;
    }
    cluster.bootstrapped().await;

    // A leader that is slow before it has caught up hands over (rule 377).
    for id in 1..=3 {
        succeeds(cluster.node(id).caught_up()).await;
    }

    let leader = cluster.leader().await;
    let mut nodes = Vec::from_iter((1..=3).map(|id| cluster.node(id).clone()));
    nodes.sort_by_key(|node| node.id().get() != leader);
    (cluster, nodes)
}

/// A client without a deadline: the node learns only that it has left.
fn write(node: &Node) -> impl Future<Output = bool> + Send + use<> {
    let node = node.clone();
    let options = ProposeOptions::new().forward();
    async move { node.propose_with("line", options).await.is_ok() }
}

/// Proposes this many commands from one task. Returns whether all are applied in their order.
async fn load_in_bulk(node: &Node, commands: usize) -> bool {
    let options = ProposeOptions::new().forward();
    let all = join_all((0..commands).map(|_| node.propose_with("row", options))).await;
    let indexes = all.into_iter().map(|applied| applied.unwrap().id.index);
    indexes.is_sorted()
}

#[cluster_test(start_paused = true)]
async fn a_peak_is_served_at_the_pace_of_the_machine_and_leaves_no_backlog() {
    let (_cluster, nodes) = start(each_takes(50)).await;
    let term = nodes[0].leadership().term;

    let phases = [(1, 10), (12, 200), (7, 10)];
    let timeout_of = |number: usize| [3 * SECOND, 4 * SECOND][number % 2];
    let call = |number: usize| write(&nodes[number % 3]);
    let seconds = soon(offer_with_timeouts(&phases, timeout_of, call)).await;

    assert!(successes(&seconds[1..13]) >= 12 * 16, "{seconds:?}");
    assert_eq!(successes(&seconds[13..]), 70, "{seconds:?}");
    let mut recovered = seconds[18..].iter().flatten();
    assert!(recovered.all(|it| *it < SECOND / 5), "{seconds:?}");

    let status = succeeds(nodes[0].status()).await;
    assert_eq!(status.raft.leadership.term, term);
    assert!(status.counters.proposals_refused > 600, "{status:?}");
    assert!(status.raft.last.index.get() < 440, "{status:?}");
}

#[cluster_test(
    start_paused = true,
    lone = "a host's fsync is not that of a replica's log"
)]
async fn a_slow_fsync_rejects_no_load_that_group_commit_can_take() {
    let fsync_millis = Arc::new(AtomicU64::new(0));
    let mut cluster = Cluster::unstarted(3);
    for id in 1..=3 {
        let hook = slow_fsyncs(&fsync_millis);
        cluster
            .start_by(id, |cluster, book| cluster.builder(id, book).stores(hook))
            .await;
    }
    cluster.bootstrapped().await;

    let value = Bytes::from(vec![b'x'; 50_000]);
    let write = |number: usize| {
        let (node, value) = (cluster.node(number as u64 % 3 + 1).clone(), value.clone());
        let options = ProposeOptions::new().forward();
        async move { node.propose_with(value, options).await.is_ok() }
    };
    for millis in [700, 1_100] {
        fsync_millis.store(millis, Ordering::Relaxed);
        let seconds = soon(offer_with_timeouts(&[(20, 20)], |_| 8 * SECOND, write)).await;
        assert_eq!(successes(&seconds), 400, "{millis}: {seconds:?}");
    }
}

#[cluster_test(start_paused = true)]
async fn a_command_that_is_given_up_does_not_reverse_the_others_of_its_task() {
    let (_cluster, nodes) = start(each_takes(20)).await;

    let unrelated = async {
        sleep(SECOND / 10).await;
        nodes[0]
            .propose_with("line", ProposeOptions::new().deadline(SECOND))
            .await
    };
    let bulk = load_in_bulk(&nodes[0], 150);
    let (is_in_order, unrelated) = soon(async { tokio::join!(bulk, unrelated) }).await;

    assert_matches!(unrelated, Err(ProposeError::Overloaded));
    assert!(is_in_order);
}

/// Each worker waits for its reply, so the order of arrival serves all within their timeout.
#[cluster_test(start_paused = true)]
async fn patient_workers_recover_from_a_pause_also_beside_a_client_that_keeps_leaving() {
    let cost = |batch: &[Committed]| {
        let is_long = batch.iter().any(|entry| entry.command == "long");
        u32::from(is_long) * 3 * SECOND + each_takes(50)(batch)
    };
    let (_cluster, nodes) = start(cost).await;
    let recovered_at = Instant::now() + 22 * SECOND;
    let end = recovered_at + 5 * SECOND;

    let mut clients = JoinSet::new();
    for _ in 0..24 {
        let node = nodes[0].clone();
        clients.spawn(async move {
            let mut late_failures = 0;
            while Instant::now() < end {
                let has_failed = timeout(CLIENT_TIMEOUT, write(&node)).await != Ok(true);
                late_failures += u32::from(has_failed && Instant::now() > recovered_at);
            }
            late_failures
        });
    }

    let pause = async {
        sleep(2 * SECOND).await;
        nodes[0].propose("long").await
    };
    let monitor = offer_with_timeouts(&[(27, 2)], |_| SECOND / 20, |_| write(&nodes[0]));
    let (paused, _) = soon(async { tokio::join!(pause, monitor) }).await;

    paused.unwrap();
    assert_eq!(soon(clients.join_all()).await, [0; 24]);
}

#[cluster_test(start_paused = true)]
async fn a_command_whose_deadline_passes_before_the_log_is_never_applied() {
    let (_cluster, nodes) = start(each_takes(100)).await;
    let before = succeeds(nodes[0].status()).await.raft.last.index;
    let began = Instant::now();

    let calls =
        (0..100).map(|_| nodes[0].propose_with("line", ProposeOptions::new().deadline(SECOND)));
    let results = soon(join_all(calls)).await;
    assert!(began.elapsed() < SECOND + SECOND / 100);

    let errors = results.iter().filter_map(|it| it.as_ref().err());
    let rejected = Vec::from_iter(errors.filter(|it| it.outcome() == Outcome::NeverApplied));
    assert!(rejected.len() >= 80, "{results:?}");
    assert_matches!(rejected[0], ProposeError::Overloaded);
    assert!(rejected[0].is_retryable());

    let applied = succeeds(nodes[0].barrier()).await;
    assert_eq!(applied.distance_from(before), 100 - rejected.len() as u64);
}

#[cluster_test(start_paused = true)]
async fn a_patient_bulk_load_is_applied_whole_and_in_order_also_beside_clients_that_give_up() {
    let (_cluster, nodes) = start(each_takes(20)).await;

    for node in &nodes[..2] {
        let bulk = async {
            sleep(3 * SECOND).await;
            load_in_bulk(node, 150).await
        };
        let others = offer(&[(8, 100)], |_| write(node));
        let (is_in_order, _) = soon(async { tokio::join!(bulk, others) }).await;
        assert!(is_in_order);
    }
}

#[cluster_test(start_paused = true)]
async fn a_bulk_load_keeps_the_machine_busy_also_if_each_batch_takes_long() {
    let (_cluster, nodes) = start(|_| SECOND / 2).await;
    let began = Instant::now();
    assert!(soon(load_in_bulk(&nodes[1], 3_000)).await);
    assert!(began.elapsed() < 6 * SECOND, "{:?}", began.elapsed());
}

#[cluster_test(start_paused = true)]
async fn a_burst_on_a_fast_machine_is_not_delayed() {
    let (_cluster, nodes) = start(each_takes(0)).await;
    let began = Instant::now();
    assert!(soon(load_in_bulk(&nodes[0], 10_000)).await);
    assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
}

#[cluster_test(start_paused = true)]
async fn one_long_command_delays_the_others_and_fails_none() {
    let cost = |batch: &[Committed]| {
        let is_long = batch.iter().any(|it| it.command == "long");
        u32::from(is_long) * (CLIENT_TIMEOUT - SECOND / 4)
    };
    let (_cluster, nodes) = start(cost).await;

    let long = async {
        sleep(SECOND).await;
        nodes[0].propose("long").await
    };
    let others = offer(&[(4, 200)], |number| write(&nodes[number % 3]));
    let (long, seconds) = soon(async { tokio::join!(long, others) }).await;

    long.unwrap();
    assert_eq!(successes(&seconds), 800);
    assert!(seconds[3].iter().all(|it| *it < SECOND / 10));
}

#[cluster_test(start_paused = true)]
async fn the_commands_of_one_call_stay_together() {
    let (_cluster, nodes) = start(each_takes(20)).await;

    let many = async {
        sleep(3 * SECOND).await;
        nodes[0].propose_many(vec![Bytes::from("row"); 40]).await
    };
    let others = offer(&[(5, 200)], |number| write(&nodes[number % 3]));
    let (results, _) = soon(async { tokio::join!(many, others) }).await;

    let indexes = Vec::from_iter(results.into_iter().map(|it| it.unwrap().id.index));
    assert_eq!(indexes[39].distance_from(indexes[0]), 39);
}

#[cluster_test(start_paused = true)]
async fn a_barrier_waits_for_the_commands_before_the_log() {
    let (_cluster, nodes) = start(each_takes(20)).await;
    let before = succeeds(nodes[0].status()).await.raft.last.index;

    let barrier = async {
        succeeds(nodes[0].wait_for(|it| it.proposals_waiting == 100)).await;
        nodes[0].barrier().await
    };
    let (_, applied) = soon(async { tokio::join!(load_in_bulk(&nodes[0], 100), barrier) }).await;
    assert_eq!(applied.unwrap().distance_from(before), 100);
}

#[cluster_test(start_paused = true)]
async fn reads_and_administration_work_during_an_overload() {
    let (_cluster, nodes) = start(each_takes(50)).await;
    let leader = &nodes[0];

    let administer = async {
        sleep(5 * SECOND).await;
        let began = Instant::now();
        succeeds(nodes[1].read_barrier(ReadMode::Linearizable)).await;
        succeeds(leader.snapshot()).await;
        let change = MembershipChange::new().set_priority(nodes[2].id(), Priority::new(0));
        succeeds(leader.change_membership(change)).await;
        succeeds(leader.transfer_leadership(TransferTarget::Best)).await;
        began.elapsed()
    };
    let clients = offer(&[(12, 200)], |number| write(&nodes[number % 3]));
    let (took, _) = soon(async { tokio::join!(administer, clients) }).await;

    // Each step waits for the short backlog in the log, and for no command before it.
    assert!(took < 5 * SECOND, "{took:?}");
}

#[cluster_test(start_paused = true)]
async fn commands_before_the_log_count_against_the_limit_and_are_never_applied_after_a_stop() {
    // A stop waits for the machine's thread, and the paused clock for the stop. So the quorum is
    // what stalls here.
    let (cluster, nodes) = start(each_takes(0)).await;
    let node = &nodes[0];
    let mut config = node.config();
    config.unapplied_bytes_max = 40 * "line".len();
    succeeds(node.set_config(config)).await;

    cluster.network.isolate(node.id());

    let stop = async {
        succeeds(node.wait_for(|it| it.proposals_waiting == 40)).await;
        assert_matches!(node.propose("line").await, Err(ProposeError::Overloaded));
        succeeds(node.shutdown()).await;
    };
    let calls = join_all((0..40).map(|_| node.propose("line")));
    let (results, ()) = soon(async { tokio::join!(calls, stop) }).await;

    for result in &results[20..] {
        let outcome = result.as_ref().map_err(ProposeError::outcome);
        assert_matches!(outcome, Err(Outcome::NeverApplied));
    }
}
