//! Releases of one service with different commands, on the same data.

use std::collections::BTreeMap;
use std::fs;
use std::marker::PhantomData;

use axum::Router;
use raft_core::id::NodeId;
use raft_core::node::{ProposeError, ProposeOptions, TransferTarget};
use raft_core::sessions::Sessions;
use raft_core::{EntryMeta, TypedAdapter, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::application::{Application, CounterFile};
use super::{Cluster, DEADLINE, until};
use crate::{App, Group, Groups, InMemory, Replicated, Service};

#[derive(Serialize, Deserialize)]
enum First {
    Low,
    High,
}

#[derive(Serialize, Deserialize)]
enum Sorted {
    High,
    Low,
}

#[derive(Serialize, Deserialize)]
enum Appended {
    Low,
    High,
    Urgent,
}

trait Level: Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<L: Serialize + DeserializeOwned + Send + Sync + 'static> Level for L {}

/// Counts jobs. A command with several jobs needs the version.
#[derive(Serialize, Deserialize)]
struct Jobs<L, const VERSION: u16 = 0>(usize, PhantomData<L>);

impl<L: Level, const VERSION: u16> Replicated for Jobs<L, VERSION> {
    type Command = Vec<L>;
    type Response = usize;

    const COMMAND_VERSION: u16 = VERSION;

    fn apply(&mut self, _: EntryMeta, jobs: Vec<L>) -> usize {
        self.0 += jobs.len();
        self.0
    }

    fn version_of(jobs: &Vec<L>) -> u16 {
        if jobs.len() > 1 { VERSION } else { 0 }
    }
}

impl<L, const VERSION: u16> Default for Jobs<L, VERSION> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Lone,
    Hosts,
}

enum Handle<S> {
    Lone(Group<S>),
    Host(Groups<S>),
}

struct Rollout {
    running: BTreeMap<usize, Application>,
    cluster: Cluster,
    kind: Kind,
}

impl<S: Replicated> Handle<S> {
    async fn group(&self) -> Group<S> {
        let group = match self {
            Self::Lone(group) => group.clone(),
            Self::Host(groups) => groups.get_or_create("jobs").await.unwrap(),
        };
        until(async || group.read(|_| ()).await.is_ok()).await;
        group
    }
}

impl Rollout {
    /// Three nodes that have a replica each, and know each other's programs.
    async fn of<S: Replicated + Default>(kind: Kind) -> (Self, Vec<Group<S>>) {
        let mut rollout = Self {
            running: BTreeMap::new(),
            cluster: Cluster::with_elections(3, "raft.wal.segment = '1MiB'\n"),
            kind,
        };
        let mut handles = Vec::new();
        for id in 1..=3 {
            handles.push(rollout.start::<S>(id).await);
        }

        let mut groups = Vec::new();
        for handle in handles {
            groups.push(handle.group().await);
        }
        let node = groups[0].node().await.unwrap();
        until(async || node.status().await.unwrap().raft.membership.voters().len() == 3).await;
        rollout.await_one_program().await;
        (rollout, groups)
    }

    fn service<S: Replicated + Default>(&self) -> (Service, Handle<S>) {
        match self.kind {
            Kind::Lone => {
                let group = Group::in_memory(S::default).with_timeout(DEADLINE);
                let service = Service::one_group("test-jobs", group.clone(), Router::new());
                (service, Handle::Lone(group))
            }
            Kind::Hosts => {
                let groups = Groups::in_memory(|_| S::default()).with_timeout(DEADLINE);
                let service = Service::many_groups("test-jobs", groups.clone(), Router::new());
                (service, Handle::Host(groups))
            }
        }
    }

    async fn start<S: Replicated + Default>(&mut self, id: usize) -> Handle<S> {
        self.stop(id).await;
        let (service, handle) = self.service();
        self.running
            .insert(id, self.cluster.embed(id, service).await);
        handle
    }

    async fn restart<S: Replicated + Default>(&mut self, id: usize) -> Group<S> {
        self.start(id).await.group().await
    }

    async fn stop(&mut self, id: usize) {
        if let Some(application) = self.running.remove(&id) {
            application.stop().await;
        }
    }

    async fn rejection<S: Replicated + Default>(&mut self, id: usize) -> String {
        self.stop(id).await;
        let started = self.service::<S>().0.start(self.cluster.file(id)).await;
        started.unwrap_err().to_string()
    }

    /// A start succeeds if a stall of the machine delays the answers of the peers, so this tries several times.
    async fn rejection_of_empty<S: Replicated + Default>(&self, id: usize) -> String {
        for _ in 0..10 {
            fs::remove_dir_all(self.cluster.data_directory(id)).unwrap();
            match self.service::<S>().0.start(self.cluster.file(id)).await {
                Ok(service) => drop(service.shutdown().await),
                Err(failure) => return failure.to_string(),
            }
        }
        panic!("node {id} always starts");
    }

    /// The result of `check`.
    fn check<S: Replicated + Default>(&self, id: usize) -> Result<(), String> {
        let checked = self.service::<S>().0.check(&self.cluster.file(id));
        checked.map_err(|failure| failure.to_string())
    }

    /// Waits until each node has recorded that its peers run the same program.
    async fn await_one_program(&self) {
        for (id, peers) in [(1, "[[[2,3],"), (2, "[[[1,3],"), (3, "[[[1,2],")] {
            until(async || self.record(id).contains(peers)).await;
        }
    }

    fn record(&self, id: usize) -> String {
        fs::read_to_string(self.cluster.data_directory(id).join("shape")).unwrap()
    }
}

/// The reason why the new variant is not proposed.
async fn objection<S>(group: &Group<S>) -> ProposeError {
    let command = codec::encode("command", &vec![Appended::Low, Appended::Urgent]).unwrap();
    let node = group.node().await.unwrap();
    node.propose_with(command, ProposeOptions::new().forward())
        .await
        .unwrap_err()
}

const MOVED: &str = "command[]::Low was variant 0, and is variant 1 now. Put the variants back";

#[tokio::test]
async fn a_program_that_would_misread_the_log_starts_only_with_the_override() {
    for kind in [Kind::Lone, Kind::Hosts] {
        let (mut rollout, _) = Rollout::of::<Jobs<First>>(kind).await;
        let before = rollout.record(3);

        let predicted = rollout.check::<Jobs<Sorted>>(3).unwrap_err();
        assert!(predicted.contains(MOVED), "{predicted}");
        assert_eq!(rollout.rejection::<Jobs<Sorted>>(3).await, predicted);
        assert_eq!(rollout.record(3), before);

        let (_, key) = predicted.rsplit_once(", set ").unwrap();
        rollout.cluster.edit(3, "id = 3", &format!("id = 3\n{key}"));
        rollout.restart::<Jobs<Sorted>>(3).await;
    }
}

#[tokio::test]
async fn a_machine_on_disk_and_one_without_a_handle_have_shapes() {
    let cluster = Cluster::new(1, "");
    let on_disk = Service::one_group(
        "test-jobs",
        Group::on_disk(CounterFile::open),
        Router::new(),
    );
    on_disk
        .start(cluster.file(1))
        .await
        .unwrap()
        .shutdown()
        .await
        .unwrap();

    let without_handle: Service = Service::open("test-jobs", |_, _| {
        let machine = TypedAdapter(InMemory::new(Jobs::<First>::default()));
        Ok(App::new(Sessions::new(machine), |_| Router::new()))
    });
    let failure = without_handle
        .start(cluster.file(1))
        .await
        .unwrap_err()
        .to_string();
    assert!(
        failure.contains("command was u64, and is [First] now"),
        "{failure}"
    );
}

#[tokio::test]
async fn an_empty_disk_compares_with_its_peers() {
    for kind in [Kind::Lone, Kind::Hosts] {
        let (mut rollout, _) = Rollout::of::<Jobs<First>>(kind).await;
        rollout.stop(3).await;

        let failure = rollout.rejection_of_empty::<Jobs<Sorted>>(3).await;
        assert!(
            failure.contains("the data of node") && failure.contains(MOVED),
            "{failure}"
        );
        assert!(!rollout.cluster.data_directory(3).exists());

        rollout.start::<Jobs<Appended>>(3).await;
        // It has learnt that the new variant is unused.
        until(async || rollout.check::<Jobs<First>>(3).is_ok()).await;
    }
}

#[tokio::test]
async fn an_empty_disk_that_reaches_no_http_api_stops_when_it_hears_a_peer() {
    let (mut rollout, _) = Rollout::of::<Jobs<First>>(Kind::Lone).await;
    rollout.stop(3).await;
    fs::remove_dir_all(rollout.cluster.data_directory(3)).unwrap();
    let unused = Cluster::new(2, "");
    for peer in [1, 2] {
        let cluster = &rollout.cluster;
        cluster.edit(3, &cluster.addresses(peer)[1], &unused.addresses(peer)[1]);
    }

    let (service, _) = rollout.service::<Jobs<Sorted>>();
    let run = async {
        service
            .start(rollout.cluster.file(3))
            .await?
            .stopped()
            .await
    };
    let failure = timeout(DEADLINE, run)
        .await
        .unwrap()
        .unwrap_err()
        .to_string();
    assert!(
        failure.contains("node 3 stops") && failure.contains(MOVED),
        "{failure}"
    );
}

#[tokio::test]
async fn an_appended_variant_waits_for_every_member_and_its_first_use_ends_the_rollback() {
    for kind in [Kind::Lone, Kind::Hosts] {
        let (mut rollout, _) = Rollout::of::<Jobs<First>>(kind).await;
        rollout.restart::<Jobs<Appended>>(2).await;
        let group = rollout.restart::<Jobs<Appended>>(3).await;

        let waits = "the command uses Appended::Urgent, and node 1 may not know it";
        until(async || objection(&group).await.to_string().starts_with(waits)).await;
        assert_eq!(group.execute(vec![Appended::High]).await.unwrap(), 1);

        // Everybody has known the variant, and nobody has used it.
        rollout.restart::<Jobs<Appended>>(1).await;
        rollout.await_one_program().await;
        rollout.restart::<Jobs<First>>(1).await;
        until(async || !rollout.record(3).contains("[[[1,2],")).await;
        assert!(objection(&group).await.to_string().starts_with(waits));

        let (count, _) = tokio::join!(
            group.execute(vec![Appended::Urgent]),
            rollout.restart::<Jobs<Appended>>(1)
        );
        assert_eq!(count.unwrap(), 2);
        for id in 1..=3 {
            until(async || rollout.check::<Jobs<First>>(id).is_err()).await;
        }
        let failure = rollout.rejection::<Jobs<First>>(2).await;
        assert!(
            failure.contains("Urgent was variant 2, and is missing now"),
            "{failure}"
        );
    }
}

#[tokio::test]
async fn a_first_use_needs_a_quorum_and_remembers_the_other_members() {
    let (mut rollout, _) = Rollout::of::<Jobs<First>>(Kind::Lone).await;
    let group = rollout.restart::<Jobs<Appended, 1>>(1).await;
    let error = objection(&group).await;
    assert!(
        matches!(error, ProposeError::TooNew { known: Some(0), .. }),
        "{error}"
    );

    for id in [2, 3] {
        rollout.restart::<Jobs<Appended, 1>>(id).await;
    }
    rollout.await_one_program().await;
    for id in [2, 3] {
        rollout.stop(id).await;
    }
    let error = objection(&group).await;
    assert!(matches!(error, ProposeError::NewVariant { .. }), "{error}");
    assert_eq!(rollout.check::<Jobs<First>>(1), Ok(()));

    rollout.start::<Jobs<Appended, 1>>(1).await;
    let group = rollout.restart::<Jobs<Appended, 1>>(2).await;
    let count = group.execute(vec![Appended::Low, Appended::Urgent]).await;
    assert_eq!(count.unwrap(), 2);
}

#[tokio::test]
async fn the_version_of_a_dead_member_is_remembered() {
    for (kind, is_forwarded) in [(Kind::Lone, true), (Kind::Hosts, false)] {
        let (mut rollout, groups) = Rollout::of::<Jobs<First, 1>>(kind).await;
        let lead = async |id: usize| {
            let wanted = NodeId::new(id as u64);
            until(async || {
                for group in &groups {
                    if let Ok(node) = group.node().await {
                        drop(node.transfer_leadership(TransferTarget::Node(wanted)).await);
                    }
                }
                groups[id - 1].node().await.unwrap().watch().borrow().leader == Some(wanted)
            })
            .await;
        };

        // The last leadership begins after node 3 has gone.
        rollout.stop(3).await;
        lead(2).await;
        lead(1).await;

        let proposer = &groups[usize::from(is_forwarded)];
        assert_eq!(
            proposer
                .execute(vec![First::Low, First::High])
                .await
                .unwrap(),
            2
        );
    }
}
