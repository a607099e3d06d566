//! Async machines in a test cluster, on a single-threaded runtime.

use std::sync::Arc;

use axum::Router;
use raft_core::typed::DurableError;
use raft_service::testing::{Build, TestCluster};
use raft_service::{Group, Groups, IdempotencyKey, Opening, Service, TypedState};
use raft_test_support::{succeeds, until};

use super::machines::{StoredSum, Sum, Total};

trait Sums: TypedState<Command = u64, Response = u64, View = Arc<Total>> {}

impl<S: TypedState<Command = u64, Response = u64, View = Arc<Total>>> Sums for S {}

async fn in_memory(_: Opening<'_>) -> Result<(Sum, Arc<Total>), DurableError> {
    let total = Arc::default();
    Ok((Sum(Arc::clone(&total)), total))
}

async fn on_disk(opening: Opening<'_>) -> Result<(StoredSum, Arc<Total>), DurableError> {
    let total = Arc::default();
    let machine = StoredSum::open(&opening.directory()?, Arc::clone(&total)).await?;
    Ok((machine, total))
}

async fn value(group: &Group<impl Sums>) -> u64 {
    *group.read(Arc::clone).await.unwrap().value.lock().await
}

/// `lose` gets the data directory of a node that is stopped.
async fn survives<S: Sums>(handle: fn() -> Group<S>, lose: fn(&std::path::Path)) {
    let build = Build::new(move || Service::one_group("sums", handle(), Router::new()));
    let mut cluster = TestCluster::start(3, &build).await.unwrap();
    let add_once = async |group: Group<S>| group.execute_keyed(IdempotencyKey::new("key"), 5).await;

    for node in 1..=3 {
        let group = cluster.group::<S>(node).unwrap();
        assert_eq!(add_once(group.clone()).await, Ok(5));
        assert_eq!(value(&group).await, 5);
        succeeds(group.node().await.unwrap().snapshot()).await;
    }

    cluster.restart(1).await.unwrap();
    cluster.stop(2).await.unwrap();
    lose(&cluster.data_directory(2).unwrap());
    cluster.restart(2).await.unwrap();
    cluster.wait_until_healthy().await.unwrap();

    for node in [1, 2] {
        let group = until(async || cluster.group::<S>(node), Result::is_ok)
            .await
            .unwrap();
        assert_eq!(add_once(group.clone()).await, Ok(5));
        assert_eq!(value(&group).await, 5);
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_state_in_memory_keeps_its_sessions_through_a_restart_and_a_lost_disk() {
    survives(
        || Group::of_async_machine(in_memory),
        |data| std::fs::remove_dir_all(data).unwrap(),
    )
    .await;
}

#[tokio::test]
async fn a_state_on_disk_that_is_corrupt_at_its_opening_is_repaired() {
    survives(
        || Group::on_disk_async(on_disk),
        |data| std::fs::write(data.join("states/0/sum"), "?").unwrap(),
    )
    .await;
}

async fn waits_alone<S: Sums>(handle: fn() -> Groups<S>) {
    let build = Build::new(move || Service::many_groups("sums", handle(), Router::new()));
    let mut cluster = TestCluster::start_with(1, &build, "placement.replicas = 1")
        .await
        .unwrap();
    let groups = cluster.groups::<S>(1).unwrap();
    let slow = groups.get_or_create("slow").await.unwrap();

    let total = slow.read(Arc::clone).await.unwrap();
    let held = total.value.lock().await;
    let meanwhile = async {
        total.command_began.notified().await;
        let other = groups.get_or_create("other").await.unwrap();
        assert_eq!(other.execute(1).await, Ok(1));
        drop(held);
    };
    assert_eq!(tokio::join!(slow.execute(5), meanwhile).0, Ok(5));

    succeeds(slow.node().await.unwrap().snapshot()).await;
    cluster.restart(1).await.unwrap();
    let slow = cluster.groups::<S>(1).unwrap().get("slow").await.unwrap();
    assert_eq!(value(&slow).await, 5);
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_machine_that_waits_stops_no_other_group_of_its_host() {
    waits_alone(|| Groups::of_async_machine(in_memory)).await;
    waits_alone(|| Groups::on_disk_async(on_disk)).await;
}
