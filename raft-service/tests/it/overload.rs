//! Commands of a session, when more arrive than the state machine can apply. The paused clock waits for its thread only on Linux.
#![cfg(target_os = "linux")]

use raft_core::sessions::{SessionLimits, Sessions};
use raft_service::Replica;
use raft_service::session::LIMITS;
use raft_test_support::{
    Cluster, cluster_test, each_takes, offer, slow_machine, soon, succeeds, successes,
};
use tokio::task::JoinSet;

/// Three members whose machines apply 20 commands a second.
async fn start() -> Cluster {
    let mut cluster = Cluster::unstarted(3);
    for id in 1..=3 {
        let machine = Sessions::new(slow_machine(each_takes(50)));
        cluster.start_by(id, |it, _| it.builder(id, machine)).await;
    }
    cluster.bootstrapped().await;

    // A leader that is slow before it has caught up hands over (rule 377).
    for id in 1..=3 {
        succeeds(cluster.node(id).caught_up()).await;
    }
    cluster
}

#[cluster_test(start_paused = true)]
async fn a_peak_right_after_the_start_is_served_and_leaves_no_backlog() {
    let cluster = start().await;
    let replicas = [1, 2, 3].map(|id| Replica::new(cluster.node(id).clone()));

    let execute = |number: usize| {
        let replica = replicas[number % 3].clone();
        async move { replica.execute("line").await.is_ok() }
    };
    let seconds = soon(offer(&[(12, 200), (5, 10)], execute)).await;

    assert!(successes(&seconds[4..12]) >= 8 * 16, "{seconds:?}");
    assert_eq!(successes(&seconds[12..]), 50, "{seconds:?}");
}

#[cluster_test(start_paused = true)]
async fn a_full_window_of_a_session_does_not_spend_the_time_of_every_caller() {
    let cluster = start().await;
    let limits = SessionLimits {
        window_max: 8,
        ..LIMITS
    };
    let replica = Replica::with_limits(cluster.node(1).clone(), limits);

    let execute = |_| {
        let replica = replica.clone();
        async move { replica.execute("line").await.is_ok() }
    };
    let seconds = soon(offer(&[(10, 200)], execute)).await;
    assert!(successes(&seconds) >= 10 * 16, "{seconds:?}");
}

#[cluster_test(start_paused = true)]
async fn a_session_opens_although_its_first_callers_give_up() {
    let cluster = start().await;
    let node = cluster.node(cluster.leader().await).clone();
    let replica = Replica::new(node.clone());

    // The machine is busy for longer than the first caller waits, and every later answer takes a while too.
    let backlog = node.propose_many(vec!["row".into(); 50]);
    let propose = |_| {
        let node = node.clone();
        async move { node.propose("row").await.is_ok() }
    };
    let execute = |_| {
        let replica = replica.clone();
        async move { replica.execute("line").await.is_ok() }
    };
    let others = offer(&[(10, 40)], propose);
    let clients = offer(&[(10, 100)], execute);
    let (_, _, seconds) = soon(async { tokio::join!(backlog, others, clients) }).await;

    assert!(successes(&seconds[5..]) >= 5 * 5, "{seconds:?}");
}

#[cluster_test(start_paused = true)]
async fn patient_writers_that_wait_for_each_reply_all_succeed() {
    let cluster = start().await;
    let replica = Replica::new(cluster.node(1).clone());

    let mut writers = JoinSet::new();
    for _ in 0..128 {
        let replica = replica.clone();
        writers.spawn(async move {
            for _ in 0..3 {
                replica.execute("row").await.unwrap();
            }
        });
    }
    soon(writers.join_all()).await;
}
