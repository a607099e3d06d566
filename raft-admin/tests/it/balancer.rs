//! `raftctl` behind a load balancer, which sends two requests for the same URL to different nodes.

use std::process::Output;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use raft_admin::http::HttpClient;
use raft_admin::server::Access;
use raft_core::Membership;
use raft_core::id::GroupId;
use raft_test_support::cluster_test;
use serde_json::json;

use crate::common::{output_of, raftctl, says, serve, until};
use crate::group::Group;
use crate::host_commands::json_of;
use crate::site::Site;

/// Returns the URL of a proxy that sends some requests to the admin API at `shown`, and the others to that at `hidden`.
async fn balancer(shown: &str, hidden: &str, is_shown: fn(&Request) -> bool) -> String {
    let shown = shown.to_owned();
    let hidden = hidden.to_owned();
    let proxy = move |mut request: Request| {
        let api = if is_shown(&request) { &shown } else { &hidden };
        *request.uri_mut() = format!("{api}{}", request.uri()).parse().unwrap();
        async move { HttpClient::new().send(request).await.unwrap() }
    };
    serve(Router::new().fallback(proxy)).await
}

/// Runs `raftctl` through a balancer that seems to be host 2, and sends all further requests to host 3.
async fn misled(site: &Site, words: &str) -> Output {
    let url = balancer(site.url(2), site.url(3), |it| it.uri() == "/host").await;
    let mut command = raftctl(words);
    command.env("RAFT_NODES", url);
    output_of(command).await
}

#[cluster_test(host = "only a host has many groups")]
async fn only_the_named_host_discards_and_brings_back_its_replica() {
    let site = &Site::steady(3).await;
    let run = async |words| misled(site, words).await;
    let copies = async |host| site.get(host, "/copies").await.1["copies"].clone();

    // Each host has a group 7 of its own, so that no leader replaces a discarded replica.
    says(&run("create-group 7 2=b:1").await, 0, "is created");
    let third = Membership::of_voters([(3, "c:1")]).unwrap();
    site.create_on(3, [7], &third).await;

    let discard = "discard-group 7 --host 2 --yes --accept-loss";
    says(&run(discard).await, 0, "set aside as copy 1");
    assert_eq!(site.ids(3, "").await, [7]);
    assert_eq!(copies(3).await, json!([]));
    assert_eq!(json_of(&run("copies --json").await)[0]["host"], 2);

    says(&run("bring-back 7 --host 2").await, 0, "on host 2");
    site.await_ids(2, "state=leader", &[7]).await;

    says(&run(discard).await, 0, "set aside");
    let drop_copy = "drop-copy 7 --host 2 --yes --accept-loss";
    says(&run(drop_copy).await, 0, "erased");
    assert_eq!(copies(2).await, json!([]));
}

#[cluster_test(host = "only a host has many groups")]
async fn only_the_named_host_is_read_drained_and_restarted() {
    let site = &Site::steady(3).await;
    let run = async |words| misled(site, words).await;
    site.create([7], 2).await;

    let listed = json_of(&run("groups --host 2 --json").await);
    assert_eq!(listed[0]["id"], 7);
    assert_eq!(site.get(1, "/groups/7/status?node=2").await.1["id"], 2);
    for path in ["/metrics?node=2", "/groups/7/metrics?node=2"] {
        let (_, metrics) = site.get_text(1, path).await;
        assert!(metrics.contains("{node=\"2\""), "{metrics}");
    }

    assert_eq!(json_of(&run("drain 2 --json").await)["node"], 2);
    assert!(!site.host(3).status().await.unwrap().is_draining);
    assert_eq!(json_of(&run("resume 2 --json").await)["node"], 2);

    let replica = site.host(2).node(GroupId::new(7)).unwrap();
    replica.shutdown().await.unwrap();
    site.await_ids(2, "state=stopped", &[7]).await;
    says(&run("restart-group 7 --host 2").await, 0, "on host 2 runs");
    site.await_ids(2, "state=stopped", &[]).await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_group_is_backed_up_although_the_balancer_chooses_a_host_without_it() {
    let site = &Site::steady(3).await;
    let second = Membership::of_voters([(2, "b:1")]).unwrap();
    site.create_on(2, [7], &second).await;

    let is_shown = |it: &Request| !it.uri().path().ends_with("/backup");
    let url = balancer(site.url(2), site.url(3), is_shown).await;
    for words in ["backup folder", "backup file --group 7"] {
        let mut command = raftctl(words);
        command
            .current_dir(site.place.path(""))
            .env("RAFT_NODES", &url);
        says(&output_of(command).await, 0, "");
    }
}

#[cluster_test]
async fn the_settings_change_on_the_node_that_was_read() {
    let group = Group::start(3, 0, &Access::Loopback).await;
    let knows_all = async || group.raftctl("settings --all").await;
    until(knows_all, |it| it.status.success()).await;

    let only_reads = |request: &Request| request.method() == Method::GET;
    let url = balancer(&group.urls[1], &group.urls[2], only_reads).await;
    let mut command = group.command("settings snapshot_entries=12345");
    command.env("RAFT_NODES", url);
    says(&output_of(command).await, 0, "node 2: snapshot_entries");
}
