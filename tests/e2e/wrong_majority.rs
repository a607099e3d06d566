//! A faulty release has reached two of three members, so a verification outvotes the only correct one.

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Groups, Replicated, Service};
use raft_test_support::until;
use serde::{Deserialize, Serialize};

use crate::common::{mentions, raftctl_at, succeeds, texts};

const WARNING: &str = "the majority can be wrong";

#[tokio::test]
async fn a_group_is_recovered_from_the_member_that_a_wrong_majority_has_outvoted() {
    for is_hosted in [false, true] {
        let correct = build::<false>(is_hosted);
        let mut cluster = TestCluster::start(3, &correct).await.unwrap();
        lose_a_value_on_two_members(&mut cluster, &correct, is_hosted).await;

        let url = cluster.url(3).unwrap();
        for command in ["verify", "status"] {
            let output =
                async || <[String; 2]>::from(texts(&raftctl_at(&url, command).await)).concat();
            mentions(
                &until(output, |text| text.contains("diverged")).await,
                &[WARNING],
            );
        }

        for node in 1..=3 {
            cluster.stop(node).await.unwrap();
        }
        let data = cluster.data_directory(3).unwrap();
        let plan = data.with_file_name("plan.json");
        let selection = if is_hosted { " --group acme" } else { "" };
        let recover = format!(
            "recover {}{selection} --write-plan {} --yes",
            data.display(),
            plan.display()
        );
        succeeds(&raftctl_at(&url, &recover).await);

        let first = if is_hosted { 1 } else { 3 };
        for node in first..=3 {
            cluster.restart(node).await.unwrap();
        }
        let group = group_at::<false>(&cluster, 3, is_hosted).await;
        let read = async || group.read(|numbers| numbers.values.clone()).await;
        assert_eq!(until(read, Result::is_ok).await.unwrap(), [7]);
        cluster.shutdown().await.unwrap();
    }
}

/// Rolls the faulty release out to nodes 1 and 2, and back after a write.
async fn lose_a_value_on_two_members(cluster: &mut TestCluster, correct: &Build, is_hosted: bool) {
    let faulty = build::<true>(is_hosted);
    for node in [1, 2] {
        cluster.deploy(node, &faulty).await.unwrap();
        cluster.wait_until_healthy().await.unwrap();
    }

    let group = group_at::<false>(cluster, 3, is_hosted).await;
    group.execute(7).await.unwrap();
    group.read(|_| ()).await.unwrap();

    for node in [1, 2] {
        let group = group_at::<true>(cluster, node, is_hosted).await;
        group.read(|_| ()).await.unwrap();
        cluster.deploy(node, correct).await.unwrap();
        cluster.wait_until_healthy().await.unwrap();
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Numbers<const DROPS: bool> {
    values: Vec<u64>,
}

impl<const DROPS: bool> Replicated for Numbers<DROPS> {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, number: u64) {
        if !DROPS {
            self.values.push(number);
        }
    }
}

fn build<const DROPS: bool>(is_hosted: bool) -> Build {
    Build::new(move || {
        if is_hosted {
            let groups = Groups::in_memory(|_| Numbers::<DROPS>::default());
            Service::many_groups("test", groups, Router::new())
        } else {
            let group = Group::in_memory(Numbers::<DROPS>::default);
            Service::one_group("test", group, Router::new())
        }
    })
}

async fn group_at<const DROPS: bool>(
    cluster: &TestCluster,
    node: usize,
    is_hosted: bool,
) -> Group<Numbers<DROPS>> {
    if is_hosted {
        let groups = cluster.groups(node).unwrap();
        groups.get_or_create("acme").await.unwrap()
    } else {
        cluster.group(node).unwrap()
    }
}
