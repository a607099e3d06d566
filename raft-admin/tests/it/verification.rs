//! `raftctl verify`, and its findings in the health verdict.

use raft_admin::http::HttpClient;
use raft_admin::server::Access;
use raft_test_support::{cluster_test, is_hosted, succeeds};

use crate::common::{fetch, output_of, raftctl, said, says, until};
use crate::group::{Group, route};

const EQUAL: &str = "all members have the same state";
const OBSTACLE: &str = "cannot be healed without a copy of its state (";

async fn serves(url: String, words: &str) {
    let client = HttpClient::new();
    until(
        async || fetch(&client, &url).await,
        |(_, text)| text.contains(words),
    )
    .await;
}

/// Waits for the metric on which the alert relies.
async fn has_fault(group: &Group, member: u64, fault: &str) {
    let series = format!("member=\"{member}\",fault=\"{fault}\"}} 1");
    serves(format!("{}/metrics", group.urls[0]), &series).await;
}

async fn status_with(group: &Group, words: &str) -> String {
    let status = async || said(&group.raftctl("status").await);
    until(status, |text| text.contains(words)).await
}

async fn verified() -> Group {
    let group = Group::start(3, 0, &Access::Loopback).await;
    until(
        async || group.raftctl("verify --within 5s").await,
        |it| said(it).contains(EQUAL),
    )
    .await;
    group
}

/// Without a data directory, no member can keep a copy, so none is healed.
#[cluster_test(memory = "a member with a data directory is healed")]
async fn a_diverged_member_that_cannot_be_healed_is_named_everywhere_until_it_agrees_again() {
    let group = verified().await;
    group.machines[&3].set_state(b"different");
    group.fails("verify", "node 3 has diverged").await;
    group
        .fails("verify --json", r#""agreement": "diverged""#)
        .await;
    let status = status_with(&group, OBSTACLE).await;
    assert!(
        status.contains("node 3 has a state that has diverged"),
        "{status}"
    );
    group.done("can-stop 2", "").await;
    has_fault(&group, 3, "diverged").await;
    serves(route(&group.urls[2], "/readyz"), "diverged").await;
    serves(route(&group.urls[2], "/backup"), "gives no backups").await;
    if is_hosted() {
        let mut of_all_groups = raftctl("verify");
        of_all_groups.env("RAFT_NODES", &group.urls[1]);
        says(&output_of(of_all_groups).await, 1, "node 3 has diverged");

        let hosts = format!("{}/hosts", group.urls[0]);
        serves(hosts, "--finding cannot_heal --host 3").await;
        let listed = format!("{}/groups?finding=cannot_heal", group.urls[2]);
        serves(listed, "has no data directory").await;
    }

    succeeds(group.node(1).propose("the same")).await;
    group.done("verify", EQUAL).await;
    group.done("wait", "healthy").await;
}

#[cluster_test(memory = "a member with a data directory is healed")]
async fn a_dispute_that_cannot_be_healed_only_warns() {
    let group = verified().await;
    group.machines[&2].set_state(b"two");
    group.machines[&3].set_state(b"three");
    let failure = group.fails("verify", "the states differ").await;
    assert!(failure.contains("repair.md#after-a-mismatch"), "{failure}");

    status_with(&group, OBSTACLE).await;
    group.done("wait", "no majority confirms").await;
    for (member, url) in (1..).zip(&group.urls) {
        group.done(&format!("can-stop {member}"), "").await;
        serves(route(url, "/readyz"), "ready").await;
    }

    if is_hosted() {
        let metrics = format!("{}/metrics", group.urls[0]);
        serves(metrics, "finding=\"disputed\"} 1").await;
        serves(format!("{}/hosts", group.urls[0]), "warning: ").await;
    } else {
        has_fault(&group, 2, "disputed").await;
    }
}

#[tokio::test]
async fn an_id_in_place_of_a_url_is_explained() {
    let output = output_of(raftctl("verify --nodes 1")).await;
    says(&output, 1, "--nodes takes URLs");
}
