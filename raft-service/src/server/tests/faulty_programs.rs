//! A program with a bug in its state or its `apply` says where the bug is, and the fixed program finds all data.

use axum::Router;
use serde::ser::Error as _;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::application::{Application, CounterFile};
use super::{Cluster, DEADLINE, until};
use crate::{EntryMeta, Group, Groups, Replicated, Service, TypedState};

/// Its snapshots do not load while no job is paused. Unless it is fixed, it panics at a split into no parts.
#[derive(Default, Serialize, Deserialize)]
struct Queue<const IS_FIXED: bool> {
    jobs: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    paused: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Add,
    Pause(u64),
    Split { parts: u64 },
}

impl<const IS_FIXED: bool> Replicated for Queue<IS_FIXED> {
    type Command = Command;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, command: Command) -> u64 {
        match command {
            Command::Add => self.jobs += 1,
            Command::Pause(job) => self.paused.push(job),
            Command::Split { parts } => assert!(IS_FIXED || parts > 0, "no parts"),
        }
        self.jobs
    }
}

const FREQUENT_SNAPSHOTS: &str = "raft.tuning = { snapshot_entries = 4, trailing_entries = 0,";
const MISSING_FIELD: &str = "missing field `paused`";

async fn start<S: TypedState>(cluster: &Cluster, group: Group<S>) -> (Application, Group<S>) {
    let group = group.with_timeout(DEADLINE);
    let service = Service::one_group("test-queue", group.clone(), Router::new());
    let network = cluster.network.clone();
    let service = service.in_network(network);
    let is_new = !cluster.place.path().join("data-1").exists();
    let application = cluster.embed(1, service).await;

    if is_new {
        group.node().await.unwrap().found().await.unwrap();
    }
    (application, group)
}

async fn shows(cluster: &Cluster, path: &str, words: &str) {
    until(async || cluster.send(1, "GET", path).await.1.contains(words)).await;
}

/// Executes a command that panics, and checks the reason for the stop.
async fn assert_panic<S: TypedState>(group: &Group<S>, command: S::Command, name: &str) {
    let node = group.node().await.unwrap();
    let next = node.status().await.unwrap().raft.last.index.next();

    let reason = tokio::select! {
        reason = node.stopped() => reason.to_string(),
        Ok(_) = group.execute(command) => panic!("the command was applied"),
    };

    let (_, entry) = reason.split_once(&format!("{name} in entry ")).unwrap();
    let (index, _) = entry.split_once('.').unwrap();
    assert!(index.parse::<u64>().unwrap() >= next.get(), "{reason}");
}

#[tokio::test]
async fn a_snapshot_that_does_not_load_replaces_no_log_and_the_verdict_names_the_field() {
    let cluster = Cluster::with_elections(1, "");
    cluster.edit(1, "raft.tuning = {", FREQUENT_SNAPSHOTS);
    let (application, queue) = start(&cluster, Group::in_memory(Queue::<true>::default)).await;
    for _ in 0..10 {
        queue.execute(Command::Add).await.unwrap();
    }

    let trouble =
        format!("node 1: the state does not load from its own snapshot ({MISSING_FIELD})");
    shows(&cluster, "/raft/cluster", &trouble).await;
    shows(&cluster, "/raft/cluster", r#""state":"degraded""#).await;
    shows(&cluster, "/raft/backup", MISSING_FIELD).await;
    application.service.shutdown().await.unwrap();
    drop(application);

    let (application, queue) = start(&cluster, Group::in_memory(Queue::<true>::default)).await;
    assert_eq!(queue.execute(Command::Add).await.unwrap(), 11);
    application.service.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_host_has_the_finding_until_a_snapshot_loads() {
    let cluster = Cluster::with_elections(1, "");
    let queues = Groups::in_memory(|_| Queue::<true>::default()).with_timeout(DEADLINE);
    let service = Service::many_groups("test-queues", queues.clone(), Router::new());
    let application = cluster.embed(1, service).await;
    let queue = queues.get_or_create("mail").await.unwrap();
    queue.execute(Command::Add).await.unwrap();
    let node = queue.node().await.unwrap();

    node.snapshot().await.unwrap_err();
    shows(
        &cluster,
        "/raft/hosts",
        "groups --finding unloadable_snapshot",
    )
    .await;
    shows(
        &cluster,
        "/raft/groups?finding=unloadable_snapshot",
        MISSING_FIELD,
    )
    .await;

    queue.execute(Command::Pause(1)).await.unwrap();
    node.snapshot().await.unwrap();
    shows(
        &cluster,
        "/raft/groups?finding=unloadable_snapshot",
        r#""groups":[]"#,
    )
    .await;
    application.service.shutdown().await.unwrap();
}

/// Its snapshots fail from the command `true` until the command `false`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Export {
    #[serde(serialize_with = "unless_broken")]
    is_broken: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn unless_broken<S: Serializer>(is_broken: &bool, serializer: S) -> Result<S::Ok, S::Error> {
    match is_broken {
        true => Err(S::Error::custom("the export is broken")),
        false => serializer.serialize_bool(false),
    }
}

impl Replicated for Export {
    type Command = bool;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, is_broken: bool) {
        self.is_broken = is_broken;
    }

    // An error on the thread that applies commands would stop the node.
    fn frozen_copy(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// Checks the verdict at `path` before and after a snapshot succeeds.
async fn assert_failed_snapshot(cluster: &Cluster, export: &Group<Export>, path: &str) {
    let health = async || {
        let report = cluster.send(1, "GET", path).await.1;
        serde_json::from_str::<Value>(&report).unwrap()["health"].take()
    };
    let node = export.node().await.unwrap();
    // The first snapshot uses no frozen copy.
    export.execute(false).await.unwrap();
    node.snapshot().await.unwrap();

    export.execute(true).await.unwrap();
    node.snapshot().await.unwrap_err();
    until(async || {
        let health = health().await;
        let troubles = health["troubles"].to_string();
        health["state"] == "degraded"
            && troubles.contains("1 has failed to take a snapshot")
            && troubles.contains("the export is broken")
    })
    .await;

    export.execute(false).await.unwrap();
    node.snapshot().await.unwrap();
    until(async || health().await["state"] == "healthy").await;
}

#[tokio::test]
async fn the_verdict_of_a_lone_node_has_the_error_of_a_failed_snapshot_until_one_succeeds() {
    let cluster = Cluster::with_elections(1, "");
    let (application, export) = start(&cluster, Group::in_memory(Export::default)).await;

    assert_failed_snapshot(&cluster, &export, "/raft/cluster").await;
    application.service.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_verdict_of_hosts_has_the_error_of_a_failed_snapshot_until_one_succeeds() {
    let cluster = Cluster::with_elections(1, "");
    let exports = Groups::in_memory(|_| Export::default()).with_timeout(DEADLINE);
    let service = Service::many_groups("test-exports", exports.clone(), Router::new());
    let application = cluster.embed(1, service).await;
    let export = exports.get_or_create("daily").await.unwrap();

    assert_failed_snapshot(&cluster, &export, "/raft/hosts").await;
    application.service.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_panic_names_the_entry_and_the_variant_and_the_fixed_program_continues() {
    let cluster = Cluster::with_elections(1, "");
    let (application, queue) = start(&cluster, Group::in_memory(Queue::<false>::default)).await;
    queue.execute(Command::Add).await.unwrap();

    assert_panic(&queue, Command::Split { parts: 0 }, "Command::Split").await;
    let failure = application.service.shutdown().await.unwrap_err();
    assert!(failure.to_string().contains("no parts"), "{failure}");
    drop(application);

    let (application, queue) = start(&cluster, Group::in_memory(Queue::<true>::default)).await;
    assert_eq!(queue.execute(Command::Add).await.unwrap(), 2);
    application.service.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_panic_of_a_machine_on_disk_names_the_entry() {
    let cluster = Cluster::with_elections(1, "");
    let (_application, counter) = start(&cluster, Group::on_disk(CounterFile::open)).await;
    counter.execute(1).await.unwrap();

    assert_panic(&counter, u64::MAX, "the command").await;
}
