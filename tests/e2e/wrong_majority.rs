//! A faulty release has reached two of three members, so the only correct one is healed. Its copy brings the value back.

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Groups, Replicated, Service};
use raft_test_support::until;
use serde::{Deserialize, Serialize};

use crate::common::{http, mentions, raftctl_at, succeeds, texts};

#[tokio::test]
async fn the_printed_command_brings_back_the_state_that_a_wrong_majority_has_outvoted() {
    for is_hosted in [false, true] {
        let (cluster, status) = healed_cluster(is_hosted).await;
        let url = cluster.url(1).unwrap();
        let group = group_at::<false>(&cluster, 3, is_hosted).await;
        let read = async || group.read(|numbers| numbers.values.clone()).await;
        assert!(until(read, Result::is_ok).await.unwrap().is_empty());

        let restore = printed_restore(&status);
        let preview = succeeds(&raftctl_at(&url, restore).await);
        mentions(&preview, &["nothing was changed"]);
        succeeds(&raftctl_at(&url, &format!("{restore} --yes")).await);

        group.execute(8).await.unwrap();
        for node in 1..=3 {
            let group = group_at::<false>(&cluster, node, is_hosted).await;
            let read = async || group.read(|numbers| numbers.values.clone()).await;
            assert_eq!(until(read, Result::is_ok).await.unwrap(), [7, 8]);
        }
        cluster.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_healing_is_reported_everywhere_until_it_is_dismissed_and_holds_up_no_rollout() {
    for is_hosted in [false, true] {
        let (cluster, status) = healed_cluster(is_hosted).await;
        let url = cluster.url(1).unwrap();
        let done = async |command| succeeds(&raftctl_at(&url, command).await);
        mentions(
            &status,
            &["its state differed at entry", "`raftctl dismiss`"],
        );
        done("wait healthy --tolerance 1").await;
        done("can-stop 2 --within 30s").await;

        let (events, metric) = if is_hosted {
            ("/raft/host", r#"finding="healed"} 1"#)
        } else {
            ("/raft/node", r#"member="3"} "#)
        };
        let events = of_all_nodes(&cluster, events).await;
        mentions(&events, &[r#""kind":"healed""#, " --raw --above "]);
        let has_metric =
            |line: &str| line.contains("healed") && line.contains(metric) && !line.ends_with(" 0");
        let metrics = async || of_all_nodes(&cluster, "/raft/metrics").await;
        until(metrics, |text| text.lines().any(has_metric)).await;

        if is_hosted {
            mentions(&done("groups --finding healed").await, &["acme"]);
            done("dismiss --groups acme --dry-run").await;
            mentions(&done("status --group acme").await, &["was healed"]);
        }
        done("dismiss").await;

        let status_now = until(
            async || done("status").await,
            |text| text.starts_with("healthy"),
        )
        .await;
        assert!(!status_now.contains("warning"), "{status_now}");
        let copy = printed_restore(&status).split(' ').nth(1).unwrap();
        assert!(std::fs::exists(copy).unwrap(), "{copy}");
        done("dismiss").await;
        cluster.shutdown().await.unwrap();
    }
}

/// The arguments of the command in a status.
pub(crate) fn printed_restore(status: &str) -> &str {
    let mut commands = status
        .split('`')
        .filter_map(|text| text.strip_prefix("raftctl "));
    commands
        .find(|words| words.starts_with("restore "))
        .expect(status)
}

/// Also returns the status, which no `--group` has narrowed.
async fn healed_cluster(is_hosted: bool) -> (TestCluster, String) {
    let correct = build::<false>(is_hosted);
    let mut cluster = TestCluster::start(3, &correct).await.unwrap();
    lose_a_value_on_two_members(&mut cluster, &correct, is_hosted).await;

    let url = cluster.url(3).unwrap();
    let status = async || texts(&raftctl_at(&url, "status").await).0;
    let status = until(status, |text| text.starts_with("healed")).await;
    (cluster, status)
}

/// The responses of all nodes, because only the leader has the event and the metric.
async fn of_all_nodes(cluster: &TestCluster, path: &str) -> String {
    let mut text = String::new();
    for node in 1..=3 {
        let url = cluster.url(node).unwrap() + path;
        let get = tokio::task::spawn_blocking(move || http(("GET", &url), &[], "").2);
        text += &get.await.unwrap();
    }
    text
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
