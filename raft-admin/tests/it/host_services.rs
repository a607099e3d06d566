//! The services of a host's admin API beside its routes: forwarding, fences, backups with labels, and a dashboard.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::{Json, Router};
use futures_util::future::join_all;
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, HostAdmin, Tokens, host_router, router};
use raft_core::change::MembershipChange;
use raft_core::id::{ClusterId, GroupId};
use raft_test_support::cluster_test;
use serde_json::{Value, json};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::common::{
    Last, fetch, in_memory, listen, output_of, post_json, raftctl, says, text_of, until,
};
use crate::site::{Site, serve};

const GROUP: GroupId = GroupId::new(7);

/// Gives each host a server whose every route is for [`GROUP`], and describes the request. Returns their URLs.
async fn echo_servers(site: &Site) -> (Vec<String>, Vec<DropGuard>) {
    let listening = site.running.keys().map(|_| listen("http", ""));
    let (listeners, urls): (Vec<_>, Vec<String>) = join_all(listening).await.into_iter().unzip();
    let admin_urls: Vec<String> = urls.iter().map(|url| format!("{url}/raft")).collect();
    let servers = (1..).zip(listeners).map(|(id, listener)| {
        let operate = "secret of the hosts".to_owned();
        let tokens = Access::Tokens(Tokens {
            operate,
            ..Tokens::default()
        });
        let options = AdminOptions::new(tokens).url(&admin_urls[id - 1]);
        let admin = HostAdmin::new(site.host(id as u64).clone(), options.others(&admin_urls));
        let echo = move |uri: Uri, headers: HeaderMap, body: String| async move {
            let header = |name| headers.get(name).map(|it| it.to_str().unwrap());
            let (token, origin) = (header("authorization"), header("origin"));
            Json(json!({"host": id, "uri": uri.to_string(), "body": body, "token": token, "origin": origin}))
        };
        let forward = async |State(admin): State<HostAdmin>, request: Request, next: Next| {
            admin.forward(GROUP, request, next).await
        };
        let routes = Router::new().fallback(echo).layer(from_fn_with_state(admin.clone(), forward));
        let (routes, closed) = (routes.nest("/raft", admin.router()), CancellationToken::new());
        tokio::spawn(HttpServer::new(listener).serve(routes, closed.clone().cancelled_owned()));
        closed.drop_guard()
    });
    let servers = servers.collect();
    (urls, servers)
}

async fn echo(url: &str, headers: &[(&str, &str)]) -> Value {
    let request = Request::put(format!("{url}/keys/a%2Fb?c=d"));
    let request = (headers.iter()).fold(request, |it, (name, value)| it.header(*name, *value));
    let answer = HttpClient::new()
        .send(request.body(Body::from("value")).unwrap())
        .await;
    serde_json::from_str(&text_of(answer.unwrap()).await).unwrap()
}

#[cluster_test(host = "only a host has many groups")]
async fn a_forwarded_request_keeps_its_path_body_and_token_and_never_gets_the_token_of_a_host() {
    let site = Site::with_access(2, &Access::Loopback).await;
    let (urls, _servers) = echo_servers(&site).await;
    assert_eq!(
        echo(&urls[1], &[]).await["host"],
        2,
        "no host has the group"
    );
    site.create([7], 1).await;
    let forwarded = async |headers: &[(&str, &str)]| {
        until(async || echo(&urls[1], headers).await, |it| it["host"] == 1).await
    };
    let expected = json!({"host": 1, "uri": "/keys/a%2Fb?c=d", "body": "value", "token": null, "origin": null});
    assert_eq!(forwarded(&[]).await, expected);
    assert_eq!(forwarded(&[("origin", &urls[1])]).await["origin"], urls[1]);
    let own = forwarded(&[
        ("authorization", "Bearer mine"),
        ("origin", "http://other.test"),
    ])
    .await;
    assert_eq!(
        [&own["token"], &own["origin"]],
        ["Bearer mine", "http://other.test"]
    );
    assert_eq!(echo(&urls[1], &[("raft-hops", "2")]).await["host"], 2);
}

#[cluster_test(host = "only a host has many groups")]
async fn requests_follow_a_group_to_a_host_that_still_runs_it() {
    let site = Site::with_access(3, &Access::Loopback).await;
    let (urls, _servers) = echo_servers(&site).await;
    site.create([7], 2).await;
    let host = async || echo(&urls[2], &[]).await["host"].as_u64();
    let first = until(host, |id| matches!(id, Some(1 | 2))).await.unwrap();
    let node = site.host(first).node(GROUP);
    node.unwrap().shutdown().await.unwrap();
    until(host, |id| *id == Some(3 - first)).await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_request_that_cannot_reach_its_replica_goes_to_the_next_one_with_its_body() {
    let site = Site::with_access(3, &Access::Loopback).await;
    let (urls, mut servers) = echo_servers(&site).await;
    site.create([7], 2).await;
    let knows_all = async || {
        let request = Request::get(format!("{}/raft/hosts", urls[2]))
            .header("authorization", "Bearer secret of the hosts");
        let answer = HttpClient::new()
            .send(request.body(Body::empty()).unwrap())
            .await;
        text_of(answer.unwrap()).await
    };
    until(knows_all, |it| it.contains("healthy: 3 of 3")).await;
    let host = async || echo(&urls[2], &[]).await["host"].as_u64();
    let first = until(host, |id| matches!(id, Some(1 | 2))).await.unwrap();
    drop(servers.remove(usize::try_from(first).unwrap() - 1));
    // The request may meet a connection that is just closing, and then its outcome is unknown.
    let has_left = |it: &Value| it["host"] != first && it["code"] != "unknown";
    let answer = until(async || echo(&urls[2], &[]).await, has_left).await;
    assert_eq!(answer["host"], 3 - first, "{answer}");
    assert_eq!(answer["body"], "value");
}

#[cluster_test(host = "only a host has many groups")]
async fn without_a_directory_a_group_is_missing_only_if_every_host_says_so() {
    let mut site = Site::with_hosts(2).await;
    site.create([7], 1).await;
    let options = AdminOptions::new(Access::Loopback).others([site.url(1)]);
    let admin = HostAdmin::new(site.host(2).clone(), options);
    assert_eq!(admin.absence(GROUP).await.status(), 503);
    until(
        async || admin.absence(GroupId::new(8)).await,
        |it| it.status() == 404,
    )
    .await;
    until(
        async || admin.absence(GROUP).await,
        |it| it.message.ends_with("ask host 1"),
    )
    .await;
    site.stop(&[1]).await;
    assert_eq!(admin.absence(GROUP).await.code, "unavailable");
}

#[cluster_test(host = "only a host has many groups")]
async fn a_host_announces_itself_to_a_lone_node_that_knows_no_url() {
    let site = Site::with_hosts(1).await;
    site.create([7], 1).await;
    let lone = in_memory(&site.network, 2, 0, Last::default()).group(GROUP);
    let lone = lone.cluster(ClusterId::from_name("orders")).start().await;
    let add = MembershipChange::new().add_learner(2, "b:1");
    site.host(1)
        .node(GROUP)
        .unwrap()
        .change_membership(add)
        .await
        .unwrap();
    let ((listener, url), (of_host, host_url)) =
        (listen("http", "/raft").await, listen("http", "/raft").await);
    let options = |url| AdminOptions::new(Access::Loopback).url(url);
    let _lone = serve(listener, router(lone.unwrap(), options(&url)));
    let _host = serve(
        of_host,
        host_router(site.host(1).clone(), options(&host_url).others([&url])),
    );
    for url in [
        format!("{url}/cluster"),
        format!("{host_url}/groups/7/cluster"),
    ] {
        let has_both = |text: &String| text.matches(r#""group":7,"incarnation""#).count() == 2;
        until(async || fetch(&HttpClient::new(), &url).await.1, has_both).await;
    }
}

/// Announces epoch 5 of [`GROUP`] in the name of this lone node.
async fn announce(site: &Site, url: &str, node: u64) {
    let cluster = site.host(1).identity().cluster.to_string();
    let news =
        json!({"from": node, "cluster": cluster, "group": 7, "known": {}, "recovery_epoch": 5});
    let request = post_json(&format!("{url}/nodes"), &news.to_string());
    assert_eq!(HttpClient::new().send(request).await.unwrap().status(), 200);
}

#[cluster_test(host = "only a host has many groups")]
async fn a_recovered_copy_of_a_member_leaves_the_group_ready_while_all_voters_run() {
    let site = Site::with_hosts(2).await;
    site.create([7], 2).await;
    announce(&site, site.url(1), 2).await;
    // The announcement counts for longer than this waits.
    until(
        async || site.get(1, "/groups/7/readyz").await.0,
        |it| *it == 200,
    )
    .await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_recovered_copy_of_a_host_does_not_replace_its_url() {
    let site = Site::with_hosts(2).await;
    site.create([7], 2).await;
    let (_listener, url) = listen("http", "/raft").await;
    let cluster = site.host(1).identity().cluster.to_string();
    let known = json!({"2": {"url": url, "since": u64::MAX / 2, "is_host": true}});
    let news = json!({"from": 2, "cluster": cluster, "known": known, "recovered": {"7": 5}});
    let request = post_json(&format!("{}/nodes", site.url(1)), &news.to_string());
    let answer = text_of(HttpClient::new().send(request).await.unwrap()).await;
    let answer: Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["known"]["2"]["url"], site.url(2));
    until(
        async || site.get(1, "/groups/7/readyz").await.0,
        |it| *it == 200,
    )
    .await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_recovery_closes_only_the_fence_of_its_group() {
    let site = Site::with_hosts(1).await;
    site.create([7], 1).await;

    let check = async || {
        announce(&site, site.url(1), 2).await;
        site.admin(1).fence(GROUP).check()
    };
    until(check, Result::is_err).await.unwrap_err();
    assert!(site.admin(1).fence(GroupId::new(8)).check().is_ok());
}

#[cluster_test(host = "only a host has many groups")]
async fn the_backup_of_a_hosted_group_names_its_id_and_label() {
    let (site, place) = (Site::with_hosts(1).await, tempfile::tempdir().unwrap());
    site.create([7, 8], 1).await;
    let run = async |words| {
        let mut command = raftctl(words);
        command
            .env("RAFT_NODES", site.url(1))
            .current_dir(place.path());
        output_of(command).await
    };
    says(&run("backup file --group 7").await, 0, "wrote");
    says(&run("inspect file").await, 0, r#"7 (label "shard 7")"#);
    let report: Value = serde_json::from_slice(&run("inspect file --json").await.stdout).unwrap();
    assert_eq!(
        (&report["group"], &report["label"]),
        (&json!(7), &json!("shard 7"))
    );
    says(
        &run("restore file --group 8").await,
        0,
        r#"it is of group 7 (label "shard 7")"#,
    );
    says(
        &run("restore file --group 8 --yes").await,
        0,
        "is the state of the group",
    );
}

#[cluster_test(host = "only a host has many groups")]
async fn the_dashboard_of_hosts_uses_only_metrics_that_a_host_has() {
    let site = Site::in_zones(&[""; 2]).await;
    site.create([7], 2).await;
    let (_, metrics) = site.get(1, "/metrics").await;
    let dashboard = include_str!("../../grafana/hosts.json");
    serde_json::from_str::<Value>(dashboard).unwrap();
    assert!(!dashboard.contains("$group"));
    let words = dashboard.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    // These hosts have no disk and no certificate.
    let absent = [
        "raft_disk_free_bytes",
        "raft_store_bytes",
        "raft_certificate_expiry_timestamp_seconds",
    ];
    for name in words.filter(|word| word.starts_with("raft_") && !absent.contains(word)) {
        assert!(
            metrics.as_str().unwrap().contains(&format!("\n{name}{{")),
            "{name}"
        );
    }
}
