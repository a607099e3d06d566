//! Correct but unusual states pass through a rebuild, a rollout, a rollback and a restore, and every node keeps serving.

mod exhibits;

use std::io::{Cursor, Read as _};

use axum::Router;
use raft_core::node::BackupDescription;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Groups, Replicated, Service};
use raft_test_support::{sampled, until};
use serde::{Deserialize, Serialize};

use self::exhibits::Exhibits;

#[derive(Default, Serialize, Deserialize)]
struct Museum<const IS_NEW: bool> {
    exhibits: Option<Exhibits<IS_NEW>>,
    visits: u64,
    /// Only the second release has it.
    #[serde(flatten)]
    added: Added<IS_NEW>,
}

/// A field that is stored only if `IS_NEW`. Serde cannot make a field depend on a parameter.
#[derive(Default)]
struct Added<const IS_NEW: bool>(IsOpen);

#[derive(Default, Serialize, Deserialize)]
struct IsOpen {
    #[serde(default)]
    is_open: bool,
}

#[derive(Serialize, Deserialize)]
struct NoFields {}

impl<const IS_NEW: bool> Serialize for Added<IS_NEW> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if IS_NEW {
            self.0.serialize(serializer)
        } else {
            NoFields {}.serialize(serializer)
        }
    }
}

impl<'de, const IS_NEW: bool> Deserialize<'de> for Added<IS_NEW> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if IS_NEW {
            return IsOpen::deserialize(deserializer).map(Self);
        }
        Ok(Self::default())
    }
}

impl<const IS_NEW: bool> Replicated for Museum<IS_NEW> {
    type Command = bool;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, is_open: bool) -> u64 {
        self.added = Added(IsOpen { is_open });
        self.exhibits.get_or_insert_with(Exhibits::new);
        self.visits += 1;
        self.visits
    }
}

struct Releases {
    cluster: TestCluster,
    is_hosted: bool,
    nodes: usize,
    visits: u64,
}

/// A backup, and the number of visits in it.
struct Backup(BackupDescription, Vec<u8>, u64);

fn build<const IS_NEW: bool>(is_hosted: bool) -> Build {
    Build::new(move || {
        if is_hosted {
            let groups = Groups::in_memory(|_| Museum::<IS_NEW>::default());
            Service::many_groups("museum", groups, Router::new())
        } else {
            let group = Group::in_memory(Museum::<IS_NEW>::default);
            Service::one_group("museum", group, Router::new())
        }
    })
}

impl Releases {
    async fn group<const IS_NEW: bool>(&self, node: usize) -> Group<Museum<IS_NEW>> {
        if self.is_hosted {
            let groups = self.cluster.groups(node).unwrap();
            groups.get_or_create("city").await.unwrap()
        } else {
            self.cluster.group(node).unwrap()
        }
    }

    async fn deploy<const IS_NEW: bool>(&mut self, build: &Build) {
        for node in 1..=self.nodes {
            self.cluster.deploy(node, build).await.unwrap();
            self.visit::<IS_NEW>(node).await;
            self.cluster.wait_until_healthy().await.unwrap();
        }
    }

    /// The node must take a write, and have every exhibit.
    async fn visit<const IS_NEW: bool>(&mut self, node: usize) {
        let group = self.group::<IS_NEW>(node).await;
        let is_whole = |state: &Museum<IS_NEW>| state.exhibits == Some(Exhibits::new());

        self.visits += 1;
        assert_eq!(group.execute(false).await.unwrap(), self.visits);
        // A host rejects reads until it has its replica.
        let read = until(async || group.read(is_whole).await.ok(), Option::is_some).await;
        assert_eq!(read, Some(true));
    }

    async fn back_up<const IS_NEW: bool>(&self) -> Backup {
        let group = self.group::<IS_NEW>(1).await;
        group.read(|_| ()).await.unwrap();

        let node = group.node().await.unwrap();
        let (description, mut data) = node.create_backup().await.unwrap();
        let mut bytes = Vec::new();
        data.read_to_end(&mut bytes).unwrap();
        Backup(description, bytes, self.visits)
    }

    async fn restore<const IS_NEW: bool>(&mut self, Backup(description, bytes, visits): &Backup) {
        let at_the_leader = async || {
            let mut errors = Vec::new();
            for node in 1..=self.nodes {
                let node = self.group::<IS_NEW>(node).await.node().await.unwrap();
                let data = Cursor::new(bytes.clone());
                match node.restore_backup(description.clone(), data).await {
                    Ok(_) => return Ok(()),
                    Err(error) => errors.push(error.to_string()),
                }
            }
            Err(errors)
        };

        until(at_the_leader, Result::is_ok).await.unwrap();
        self.visits = *visits;
    }
}

async fn pass_through_releases(is_hosted: bool) {
    let nodes = sampled(1, 3);
    let keys = if is_hosted {
        format!("placement.replicas = {nodes}")
    } else {
        String::new()
    };

    let first = build::<false>(is_hosted);
    let mut releases = Releases {
        cluster: TestCluster::start_with(nodes, &first, &keys).await.unwrap(),
        is_hosted,
        nodes,
        visits: 0,
    };
    releases.visit::<false>(1).await;
    let old_backup = releases.back_up::<false>().await;

    let rebuilt = build::<false>(is_hosted);
    releases.deploy::<false>(&rebuilt).await;

    releases.deploy::<true>(&build::<true>(is_hosted)).await;
    releases.visits = releases.group::<true>(1).await.execute(true).await.unwrap();
    let new_backup = releases.back_up::<true>().await;
    releases.restore::<true>(&old_backup).await;
    releases.visit::<true>(1).await;

    releases.deploy::<false>(&rebuilt).await;

    // The backup has a value that these builds lack, and that only the restore may drop.
    releases.restore::<false>(&new_backup).await;
    releases.deploy::<false>(&build::<false>(is_hosted)).await;
    releases.cluster.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_group_keeps_them() {
    Box::pin(pass_through_releases(false)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hosted_group_keeps_them() {
    Box::pin(pass_through_releases(true)).await;
}
