//! The verdict, the metrics, the search and the routing of hosts read the directory.

use axum::body::Body;
use axum::http::Request;
use raft_admin::cluster::NewPlacedGroup;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions, host_router};
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;
use serde_json::{Value, json};

use crate::common::{address, fetch, serve, until};
use crate::site::Site;

/// Waits until the response of host 1 has these words.
async fn shows(site: &Site, path: &str, words: &str) -> Value {
    until(
        async || site.get(1, path).await.1,
        |it| it.to_string().contains(words),
    )
    .await
}

fn ids(groups: &Value) -> Vec<u64> {
    let groups = groups.as_array().unwrap().iter();
    groups.map(|it| it["id"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn a_dead_host_and_its_only_group_are_reported_until_both_are_retired() {
    let mut site = Site::in_zones(&[""; 4]).await;
    let group = GroupId::new(7);
    site.create_on(4, [7], &Membership::of_voters([(4, "d:1")]).unwrap())
        .await;
    shows(&site, "/directory/groups", "shard 7").await;
    site.stop(&[4]).await;
    site.await_output(
        1,
        "status",
        1,
        "too few voters can be reached in 1 group (7)",
    )
    .await;
    let found = shows(&site, "/search?label=shard", "unreachable").await;
    assert_eq!(found["silent"], json!([4]));
    shows(&site, "/search?problem=unavailable", "shard 7").await;
    shows(
        &site,
        "/metrics",
        r#"raft_cluster_groups_unreachable{node=\"1\"} 1"#,
    )
    .await;
    let absence = async |group| site.admin(1).absence(group).await;
    assert_eq!(absence(group).await.code, "unavailable");
    until(
        async || absence(GroupId::new(8)).await,
        |it| it.status() == 404,
    )
    .await;

    let directory = site.admin(1).directory().unwrap();
    until(async || directory.forget(group, "").await.is_ok(), |it| *it).await;
    assert_eq!(absence(group).await.status(), 404);
    site.await_output(1, "status", 0, "`hosts remove 4`").await;
    until(
        async || directory.remove_host(NodeId::new(4), false).await.is_ok(),
        |it| *it,
    )
    .await;
    site.await_output(1, "status", 0, "healthy: 3 of 3 hosts answer")
        .await;
}

#[tokio::test]
async fn a_directory_without_a_quorum_still_routes_and_calls_no_group_missing() {
    let mut site = Site::in_zones(&[""; 4]).await;
    let has_three_voters = |it: &Vec<u64>| it.len() == 3;
    let voters = async || site.admin(1).directory().unwrap().report().await.voters;
    let voters = until(voters, has_three_voters).await;
    let holder = voters[0];
    let outsider = (1..=4).find(|id| !voters.contains(id)).unwrap();
    let admin = site.admin(outsider).clone();
    let directory = admin.directory().unwrap();
    let group = GroupId::new(7);
    site.create_on(
        holder,
        [7],
        &Membership::of_voters([(holder, address(holder))]).unwrap(),
    )
    .await;
    until(async || directory.cached(group), Option::is_some).await;
    // Both fail at once, or else the directory could replace the first.
    site.network.isolate(voters[1]);
    site.network.isolate(voters[2]);
    site.stop(&voters[1..]).await;

    let send = async || {
        let request = Request::get("/groups/7/status")
            .body(Body::empty())
            .unwrap();
        admin
            .send_to_replica(group, request)
            .await
            .map(|it| it.status())
    };
    until(send, |it| it.as_ref().is_ok_and(|status| *status == 200))
        .await
        .unwrap();
    assert_eq!(admin.absence(GroupId::new(8)).await.code, "unavailable");
    site.stop(&[holder]).await;
    let problem = admin.absence(group).await;
    assert!(problem.message.contains("group 7 exists"), "{problem:?}");
}

#[tokio::test]
async fn two_groups_with_one_id_are_reported_although_they_share_no_host() {
    let site = Site::in_zones(&[""; 2]).await;
    site.create([7], 1).await;
    site.create_on(2, [7], &Membership::of_voters([(2, "b:1")]).unwrap())
        .await;
    site.await_output(1, "status", 1, "the same id or name as 1 group (7)")
        .await;
}

#[tokio::test]
async fn the_verdict_names_the_zone_that_a_group_needs_and_why_its_move_waits() {
    let site = Site::in_zones(&["a", "a", "b", "c"]).await;
    let directory = site.admin(1).directory().unwrap();
    directory
        .create(NewPlacedGroup::named("acme"))
        .await
        .unwrap();
    site.await_output(1, "status", 0, "1 more host, or any zone")
        .await;
    site.create([7], 3).await;
    site.await_output(1, "status", 0, "1 more host, but not zone \"a\"\n")
        .await;
    until(
        async || directory.remove_host(NodeId::new(2), false).await.is_ok(),
        |it| *it,
    )
    .await;
    shows(&site, "/hosts", "a move waits in 1 group, such as 7: ").await;
}

#[tokio::test]
async fn a_stop_that_only_the_directory_would_suffer_is_safe_with_a_warning() {
    let mut site = Site::in_zones(&[""; 3]).await;
    site.await_output(1, "can-stop 2", 0, "without host 2\n")
        .await;
    site.stop(&[3]).await;
    site.await_output(1, "can-stop 2", 0, "but the directory does not")
        .await;
}

#[tokio::test]
async fn the_metrics_of_a_cluster_are_documented_and_include_those_of_the_alerts() {
    let site = Site::in_zones(&["a"]).await;
    let metrics = shows(&site, "/metrics", "raft_cluster_").await;
    let metrics = metrics.as_str().unwrap();
    for line in metrics.lines().filter_map(|it| it.strip_prefix("# TYPE ")) {
        let row = format!("| `{} |", line.replace(' ', "` | "));
        assert!(
            include_str!("../../../docs/reference/metrics.md").contains(&row),
            "{row}"
        );
    }
    let words = include_str!("../../alerts.yml").split(['(', ')']);
    for name in words.filter(|word| word.starts_with("raft_cluster_")) {
        assert!(metrics.contains(&format!("\n{name}{{")), "{name}");
    }
}

#[tokio::test]
async fn a_search_pages_through_the_groups_of_all_hosts_and_lists_each_once() {
    let site = Site::steady(2).await;
    site.create([0, 4, 6], 1).await;
    site.create([3], 2).await;
    site.create_on(
        2,
        [1, 2, u64::MAX],
        &Membership::of_voters([(2, "b:1")]).unwrap(),
    )
    .await;

    for (query, groups, next) in [
        ("limit=2", vec![0, 1], json!(1)),
        ("limit=3&after=1", vec![2, 3, 4], json!(4)),
        ("limit=3&after=4", vec![6, u64::MAX], Value::Null),
        ("order=label&limit=3", vec![0, 1, 2], json!(2)),
        (
            "order=label&after_label=Shard+4&after=4",
            vec![6, u64::MAX],
            Value::Null,
        ),
        ("label=shard+2", vec![2], Value::Null),
        ("host=2&member=1", vec![3], Value::Null),
    ] {
        let page = shows(&site, &format!("/search?{query}"), r#""silent":[]"#).await;
        assert_eq!(ids(&page["groups"]), groups, "{query}");
        assert_eq!(page["next"], next, "{query}");
    }

    for query in [
        "problem=lost",
        "state=lost",
        "name=a",
        "order=size",
        "after_label=a",
        "limit=x",
        "problem=unavailable&state=leader",
    ] {
        assert_eq!(
            site.get(1, &format!("/search?{query}")).await.0,
            400,
            "{query}"
        );
    }
}

#[tokio::test]
async fn a_search_sorts_by_name_across_hosts_and_pages() {
    let site = Site::in_zones(&[""; 2]).await;
    let directory = site.admin(1).directory().unwrap();
    let names = ["acme", "Bolt", "shop-9", "shop-10", "zeta"];
    for name in names {
        let group = NewPlacedGroup::named(name).replicas(1);
        directory.create(group).await.unwrap();
    }

    let mut after = String::new();
    for name in names {
        let path = format!("/search?order=label&limit=1{after}");
        let page = shows(&site, &path, r#""silent":[]"#).await;
        assert_eq!(page["groups"][0]["label"], name);
        after = format!("&after_label={name}&after={}", page["next"]);
    }
    assert!(after.ends_with("null"), "{after}");
}

#[tokio::test]
async fn groups_are_ranked_by_their_entries_their_files_and_their_rate() {
    let site = Site::steady(1).await;
    site.create(1..=12, 1).await;
    let node = |group| site.host(1).node(GroupId::new(group)).unwrap();
    node(12).propose(vec![0; 500_000]).await.unwrap();
    let options =
        AdminOptions::new(Access::Loopback).state_bytes(|group| u64::from(group.get() == 11) << 30);
    let url = serve(host_router(site.host(1).clone(), options)).await + "/usage";
    let measure = async || {
        node(5).propose("a command").await.unwrap();
        serde_json::from_str::<Value>(&fetch(&HttpClient::new(), &url).await.1).unwrap()
    };
    let usage = until(measure, |it| {
        ids(&it["busiest"]) == [5] && ids(&it["largest"])[..2] == [11, 12]
    })
    .await;
    assert_eq!(ids(&usage["largest"]).len(), 10);
}
