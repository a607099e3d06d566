//! A service within an application keeps its backups, reloads and repairs.

use std::fs;

use axum::Router;
use raft_core::StateMachineError;

use super::application::{Application, Counter, CounterFile, Filed};
use super::{Cluster, DEADLINE, until};
use crate::{Group, GroupId, Groups, Service};

const BACKUPS: &str = "backup = { directory = 'backups', every = '1s' }\n";

#[tokio::test]
async fn an_embedded_node_takes_backups_reloads_and_repairs_itself() {
    let cluster = Cluster::with_elections(3, BACKUPS);
    let groups = [(); 3].map(|()| Group::on_disk(CounterFile::open).with_timeout(DEADLINE));
    let mut applications = Vec::new();
    for (id, group) in (1..).zip(&groups) {
        let service = Service::one_group("test-counter", group.clone(), Router::new());
        applications.push(cluster.embed(id, service).await);
    }
    check(&cluster, &applications[0], &groups[0], "backups").await;
}

#[tokio::test]
async fn an_embedded_host_takes_backups_reloads_and_repairs_itself() {
    let cluster = Cluster::with_elections(3, BACKUPS);
    let hosts = [(); 3].map(|()| Groups::on_disk(CounterFile::open).with_timeout(DEADLINE));
    let mut applications = Vec::new();
    for (id, groups) in (1..).zip(&hosts) {
        let service = Service::many_groups("test-counters", groups.clone(), Router::new());
        applications.push(cluster.embed(id, service).await);
    }
    let group = hosts[0].get_or_create("orders").await.unwrap();
    for host in &hosts {
        until(async || host.by_id(group.id()).read(|_| ()).await.is_ok()).await;
    }
    let backups = format!("backups/g{}", group.id());
    check(&cluster, &applications[0], &group, &backups).await;
}

async fn check(cluster: &Cluster, application: &Application, group: &Group<Filed>, backups: &str) {
    assert_eq!(group.execute(40).await.unwrap(), 40);
    assert_eq!(cluster.send(1, "GET", "/own").await, (200, "mine".into()));
    let backups = cluster.place.path().join(backups);
    until(async || fs::read_dir(&backups).is_ok_and(|mut files| files.next().is_some())).await;

    let file = group.read(Clone::clone).await.unwrap();
    let node = group.node().await.unwrap();
    node.report_corruption(StateMachineError::corrupt("page 7 is empty", [&file]));
    node.stopped().await;
    drop(node);
    assert_eq!(group.execute(2).await.unwrap(), 42);
    until(async || group.read(|path| CounterFile::count(path)).await == Ok(42)).await;
    until(async || cluster.send(1, "GET", "/raft/readyz").await.0 == 200).await;

    let service = &application.service;
    cluster.edit(1, "raft.tuning = {", "raft.tuning = { reads_max = 77,");
    assert_eq!(service.reload().await.unwrap().changed.len(), 1);
    cluster.edit(1, "reads_max = 77", "reads_max = 'many'");
    assert!(service.reload().await.is_err());
    assert_eq!(group.node().await.unwrap().config().reads_max, 77);

    service.shutdown().await.unwrap();
    assert_eq!(cluster.send(1, "GET", "/raft/healthz").await.0, 503);
    assert!(service.reload().await.is_err());
}

#[tokio::test]
async fn the_application_learns_of_a_failure_that_is_not_repaired() {
    let cluster = Cluster::new(2, "");
    let group = Group::in_memory(Counter::default);
    let service = Service::one_group("test-counter", group.clone(), Router::new());
    let service = service.start(cluster.file(1)).await.unwrap();
    let corrupt = StateMachineError::corrupt("page 7 is empty", ["state"]);
    group.node().await.unwrap().report_corruption(corrupt);
    let failure = service.stopped().await.unwrap_err();
    assert!(failure.to_string().contains("page 7 is empty"), "{failure}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_node_whose_machine_fails_starts_again_only_on_a_full_disk() {
    for (reserve, is_full) in [("1000000GiB", true), ("1MiB", false)] {
        let cluster = Cluster::new(2, "");
        cluster.edit(
            1,
            "raft.tuning = {",
            &format!("raft.tuning = {{ disk_reserve = '{reserve}',"),
        );
        let group = Group::in_memory(Counter::default).with_timeout(DEADLINE);
        let service = Service::one_group("test-counter", group.clone(), Router::new());
        let _service = service.start(cluster.file(1)).await.unwrap();

        let node = group.node().await.unwrap();
        node.report_corruption(StateMachineError::new("no space left on device"));
        node.stopped().await;
        drop(node);

        assert_eq!(group.node().await.is_ok(), is_full);
    }
}

#[tokio::test]
async fn a_handle_belongs_to_one_running_node() {
    let cluster = Cluster::new(2, "");
    let group = Group::in_memory(Counter::default);
    let start = async |id, group: &Group<Counter>| {
        let service = Service::one_group("test-counter", group.clone(), Router::new());
        service
            .start(cluster.file(id))
            .await
            .map_err(|failure| failure.to_string())
    };
    let hosted = Groups::in_memory(|_| Counter(0)).by_id(GroupId::new(7));
    assert!(
        start(1, &hosted)
            .await
            .unwrap_err()
            .contains("Group::in_memory")
    );
    let first = start(1, &group).await.unwrap();
    assert!(
        start(2, &group)
            .await
            .unwrap_err()
            .contains("one for each node")
    );
    assert_eq!(group.node().await.unwrap().id().get(), 1);

    drop(first);
    // It ends when the service has stopped.
    group.while_leader(async |_| {}).await;
    let _second = start(2, &group).await.unwrap();
    assert_eq!(group.node().await.unwrap().id().get(), 2);
}
