//! A service whose next build applies a command differently.

use axum::Router;
use raft_core::id::NodeId;
use raft_core::internal::cluster::BuildId;

use super::application::{Application, CounterFile};
use super::{Cluster, DEADLINE, until};
use crate::server::build_file::identify;
use crate::{EntryMeta, Group, Groups, Replicated, Service};

/// Each command adds `STEP`. Each of these types counts as a different build.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Steps<const STEP: u64>(u64);

impl<const STEP: u64> Replicated for Steps<STEP> {
    type Command = ();
    type Response = ();

    fn apply(&mut self, _: EntryMeta, (): ()) {
        self.0 += STEP;
    }
}

#[derive(Clone, Copy)]
enum Mode {
    Lone,
    Hosted,
}

struct Running<const STEP: u64> {
    application: Application,
    group: Group<Steps<STEP>>,
}

impl<const STEP: u64> Running<STEP> {
    async fn start(cluster: &Cluster, mode: Mode, id: usize) -> Self {
        let embed = |service: Service| Box::pin(cluster.embed(id, service));

        match mode {
            Mode::Lone => {
                let group = Group::in_memory(Steps::default).with_timeout(DEADLINE);
                let application = embed(Service::one_group(
                    "test-steps",
                    group.clone(),
                    Router::new(),
                ))
                .await;
                Self { application, group }
            }
            Mode::Hosted => {
                let groups = Groups::in_memory(|_| Steps::default()).with_timeout(DEADLINE);
                let application = embed(Service::many_groups(
                    "test-steps",
                    groups.clone(),
                    Router::new(),
                ))
                .await;
                let group = groups.get_or_create("orders").await.unwrap();
                Self { application, group }
            }
        }
    }

    async fn sum(&self) -> u64 {
        until(async || self.group.read(|_| ()).await.is_ok()).await;
        self.group.read(|steps| steps.0).await.unwrap()
    }
}

async fn upgrade(cluster: &Cluster, mode: Mode, id: usize, old: Running<1>) -> Running<10> {
    // The read makes it apply all commands.
    old.sum().await;
    old.application.stop().await;
    Running::start(cluster, mode, id).await
}

async fn keeps_old_results_and_reports_a_write_among_mixed_builds(mode: Mode) {
    let cluster = Cluster::with_elections(3, "");
    let start = |id| Running::<1>::start(&cluster, mode, id);
    let (one, two, three) = tokio::join!(start(1), start(2), start(3));
    one.group.execute(()).await.unwrap();

    let three = upgrade(&cluster, mode, 3, three).await;
    assert_eq!(three.sum().await, 1, "the new build has replayed nothing");

    one.group.execute(()).await.unwrap();
    assert_eq!(three.sum().await, 11);

    let _two = upgrade(&cluster, mode, 2, two).await;
    let one = upgrade(&cluster, mode, 1, one).await;
    assert_eq!(one.sum().await, 2);

    let node = one.group.node().await.unwrap();
    until(async || !node.status().await.unwrap().healed.is_empty()).await;
    let healed = node.status().await.unwrap().healed;
    assert_eq!(healed[0].node, NodeId::new(3));
    until(async || three.group.read(|steps| steps.0).await == Ok(2)).await;
}

#[tokio::test]
async fn lone_nodes_keep_old_results_and_report_a_write_among_mixed_builds() {
    Box::pin(keeps_old_results_and_reports_a_write_among_mixed_builds(
        Mode::Lone,
    ))
    .await;
}

#[tokio::test]
async fn hosts_keep_old_results_and_report_a_write_among_mixed_builds() {
    Box::pin(keeps_old_results_and_reports_a_write_among_mixed_builds(
        Mode::Hosted,
    ))
    .await;
}

#[test]
fn a_name_takes_the_place_of_the_executable_and_the_type() {
    fn named<const STEP: u64>(name: &str) -> BuildId {
        let group = Group::in_memory(Steps::<STEP>::default);
        let service = Service::one_group("test-steps", group, Router::new()).build_id(name);
        identify(&service.parts)
    }

    assert_eq!(named::<1>("a"), named::<10>("a"));
    assert_ne!(named::<1>("a"), named::<1>("b"));
}

#[tokio::test]
async fn a_stop_takes_no_snapshot_of_a_state_on_disk() {
    let cluster = Cluster::with_elections(2, "");
    let groups = [(); 2].map(|()| Group::on_disk(CounterFile::open).with_timeout(DEADLINE));
    let start = |id: usize| {
        cluster.embed(
            id,
            Service::one_group("test-counter", groups[id - 1].clone(), Router::new()),
        )
    };
    let (one, _two) = tokio::join!(start(1), start(2));
    groups[0].execute(7).await.unwrap();
    assert_eq!(groups[0].read(|path| CounterFile::count(path)).await, Ok(7));
    let node = groups[0].node().await.unwrap();
    let applied = node.status().await.unwrap().raft.applied;
    drop(node);

    one.stop().await;
    let _one = start(1).await;

    let node = groups[0].node().await.unwrap();
    // The group has taken one at its start, before the command.
    let snapshot = node.status().await.unwrap().raft.snapshot;
    assert!(
        snapshot.is_none_or(|snapshot| snapshot.index < applied),
        "{snapshot:?}"
    );
}
