//! Requests that are rejected at once, with the reason.

use std::time::Duration;

use raft_core::config::Config;
use raft_core::node::{Outcome, ProposeError};
use raft_test_support::{Book, Cluster, assert_matches, cluster_test, soon, succeeds};

#[cluster_test(start_paused = true)]
async fn a_command_over_the_limit_is_rejected_with_the_limit() {
    let mut config = Config::default();
    config.entry_bytes_max = 10;
    let cluster = Cluster::start_with(1, config, Book::new).await;
    cluster.leader().await;
    let error = cluster.node(1).propose("eleven byte").await.unwrap_err();
    assert_matches!(
        error,
        ProposeError::TooLarge {
            bytes: 11,
            bytes_max: 10
        }
    );
    assert!(!error.is_retryable());
    cluster.node(1).propose("ten bytes!").await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn too_many_bytes_in_flight_are_overload_and_pass_later() {
    let mut config = Config::default();
    config.unapplied_bytes_max = 100;
    let cluster = Cluster::start_with(3, config, Book::new).await;
    let leader = cluster.write_at_leader(0..1).await;
    let commands = vec!["x".repeat(60).into(), "y".repeat(60).into()];
    let results = soon(cluster.node(leader).propose_many(commands)).await;
    assert!(results[0].is_ok());
    let error = results[1].as_ref().unwrap_err();
    assert_matches!(error, ProposeError::Overloaded);
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    succeeds(cluster.node(leader).propose("y".repeat(60))).await;
    soon(cluster.node(leader).propose("z".repeat(600)))
        .await
        .expect("one command passes alone, however large");
}

#[cluster_test(start_paused = true)]
async fn a_deadline_that_passes_after_the_append_leaves_the_outcome_unknown() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    cluster.network.isolate(leader);
    let deadline = Duration::from_millis(20);
    let error = cluster.node(leader).propose_within("late", deadline).await;
    let error = error.unwrap_err();
    assert_matches!(error, ProposeError::TimedOut { appended: Some(_) });
    assert_eq!(error.outcome(), Outcome::Unknown);
}

#[cluster_test(start_paused = true)]
async fn a_deadline_that_has_passed_already_means_never_applied() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let error = cluster.node(1).propose_within("late", Duration::ZERO).await;
    let error = error.unwrap_err();
    assert_matches!(error, ProposeError::TimedOut { appended: None });
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    cluster.node(1).propose("on time").await.unwrap();
    assert_eq!(cluster.book(1).lines(), ["on time"]);
}
