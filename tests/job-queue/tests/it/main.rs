//! The example `job-queue` as real processes, called by a generated gRPC client.
#![cfg(unix)]
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]
#![expect(
    clippy::print_stdout,
    reason = "what a test prints is shown when it fails"
)]

mod cluster;
mod releases;

#[expect(
    unreachable_pub,
    unused_qualifications,
    clippy::allow_attributes,
    clippy::too_many_lines,
    reason = "generated code"
)]
mod proto {
    tonic::include_proto!("client/queue");
}

use raft_test_support::{succeeds, until};

use crate::cluster::{CURRENT, Cluster};
use crate::proto::command::Action;
use crate::proto::queue_client::QueueClient;
use crate::proto::{Job, Lease, Position, TaskId};

fn job(payload: &str, priority: u32) -> Job {
    Job {
        payload: payload.into(),
        priority,
        ..Job::default()
    }
}

/// Takes and finishes all jobs.
async fn drain(cluster: &Cluster, node: u64) -> Vec<Job> {
    let mut jobs = Vec::new();
    while let Some(task) = cluster
        .call(node, QueueClient::take, Lease { seconds: 3_600 })
        .await
    {
        cluster
            .call(node, QueueClient::finish, TaskId { id: task.id })
            .await
            .unwrap();
        jobs.extend(task.job);
    }
    jobs
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_and_its_watcher_outlast_the_leader() {
    let mut cluster = Cluster::start(CURRENT).await;
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    let first = cluster
        .call(leader, QueueClient::submit, job("a", 0))
        .await
        .unwrap();
    let mut events = cluster
        .call(follower, QueueClient::watch, Position { index: first.id })
        .await
        .unwrap();

    cluster.kill(leader);
    cluster
        .call(follower, QueueClient::submit, job("b", 0))
        .await;
    for payload in ["a", "b"] {
        let event = succeeds(events.message()).await.unwrap();
        assert_eq!(
            event.command.unwrap().action,
            Some(Action::Submit(job(payload, 0)))
        );
    }

    cluster.deploy(leader, CURRENT).await;
    cluster
        .call(leader, QueueClient::submit, job("urgent", 9))
        .await;
    assert_eq!(
        drain(&cluster, leader).await,
        [job("urgent", 9), job("a", 0), job("b", 0)]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_expires_leases_restores_a_backup_and_repairs_a_corrupt_store() {
    let mut cluster = Cluster::start(CURRENT).await;
    cluster.call(1, QueueClient::submit, job("a", 1)).await;
    cluster.admin("backup jobs.backup").await;

    cluster
        .call(2, QueueClient::take, Lease { seconds: 1 })
        .await
        .unwrap();
    until(
        async || drain(&cluster, 3).await,
        |jobs| *jobs == [job("a", 1)],
    )
    .await;
    cluster.admin("restore jobs.backup --yes").await;

    cluster.admin("wait --within 1m").await;
    cluster.kill(2);
    let database = cluster.file("data-2/raft.redb");
    assert!(database.exists());
    std::fs::write(database, [0xff; 8_192]).unwrap();
    cluster.start_node(2, CURRENT);
    cluster.admin("wait --node 2 --within 1m").await;
    assert_eq!(drain(&cluster, 2).await, [job("a", 1)]);
}
