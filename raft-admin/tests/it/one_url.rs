//! `raftctl` reaches one node, as through a forwarded port, and none of the URLs that the nodes have announced.

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;
use axum::middleware::map_request;
use raft_admin::http::{AsLocalOperator, HttpClient};
use raft_admin::server::{Access, AdminOptions};
use raft_core::Membership;
use raft_test_support::cluster_test;

use crate::common::{get_request, listen, output_of, raftctl, said, says, serve, tokens, until};
use crate::group::{Group, raftctl_at};
use crate::host_commands::json_of;
use crate::site::{self, Site};

/// Turns away the requests that come straight from `raftctl`. Only those have this token in these tests.
fn private(api: Router) -> Router {
    api.layer(map_request(async |request: Request| {
        let token = request.headers().get(AUTHORIZATION);
        if token.is_some_and(|token| token == "Bearer outside") {
            return Err(StatusCode::BAD_GATEWAY);
        }
        Ok(request)
    }))
}

/// As a node treats the local token of a different one: a local client may still read.
fn only_readable(api: Router) -> Router {
    api.layer(map_request(async |request: Request| {
        let token = request.headers().get(AUTHORIZATION);
        if request.method() != "GET" && token.is_some_and(|token| token == "Bearer outside") {
            return Err(StatusCode::UNAUTHORIZED);
        }
        Ok(request)
    }))
}

/// Returns a URL by which `raftctl` reaches a [`private`] API.
async fn forwarded_port(api: &str) -> String {
    let api = api.to_owned();
    let proxy = move |mut request: Request| {
        request.headers_mut().remove(AUTHORIZATION);
        request.extensions_mut().insert(AsLocalOperator::default());
        *request.uri_mut() = format!("{api}{}", request.uri()).parse().unwrap();
        async move { HttpClient::new().send(request).await.unwrap() }
    };
    serve(Router::new().fallback(proxy)).await
}

#[cluster_test]
async fn the_commands_for_all_members_need_only_one_of_them() {
    for wrap in [private, only_readable] {
        run_for_all_members(wrap).await;
    }
}

async fn run_for_all_members(wrap: fn(Router) -> Router) {
    let mut group = Group::without_apis(2).await;
    let mut servers = Vec::new();
    for id in [1, 2] {
        let (listener, url) = listen("http", "/raft").await;
        let options = AdminOptions::new(Access::Loopback)
            .url(&url)
            .others(&group.urls);
        servers.push(site::serve(listener, wrap(group.router(id, options))));
        group.urls.push(url);
    }

    let url = forwarded_port(&group.urls[0]).await;
    let run = async |words| {
        let mut command = raftctl_at(&url, words);
        command.env("RAFT_TOKEN", "outside");
        output_of(command).await
    };

    let change = async || run("settings --all snapshot_entries=12345").await;
    until(change, |it| {
        it.status.success() && said(it).contains("node 2: ")
    })
    .await;

    let bundle = async || json_of(&run("debug -").await);
    until(bundle, |it| it["nodes"][1]["settings"]["node"] == 2).await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_host_without_a_replica_passes_every_command_on() {
    let mut site = Site::steady(3).await;
    site.wrap_api = private;
    for id in 1..=3 {
        site.replace_api(id).await;
    }
    let others = Membership::of_voters([(2, "b:1"), (3, "c:1")]).unwrap();
    site.create_on(2, [7], &others).await;
    for id in 1..=3 {
        let hosts = async || site.get_text(id, "/hosts").await.1;
        until(hosts, |it| it.contains("healthy: 3 of 3")).await;
    }

    let url = forwarded_port(site.url(1)).await;
    for (words, expected) in [
        ("groups", "shard 7"),
        ("can-stop 1", "keeps its quorum"),
        ("settings snapshot_entries=12345", "1 of 1"),
        ("settings --all --group 7", "node 3"),
        ("backup folder", "1 of 1"),
        ("restore folder --yes", "1 of 1"),
        ("backup file --group 7", "wrote"),
        ("restore file --group 7 --yes", ""),
        ("priority 3 50 --group 7", "has priority 50"),
        ("wait --node 3 --group 7", ""),
        ("resume 2", "may lead again"),
        ("destroy-group 7 --yes", "deleted"),
    ] {
        let mut command = raftctl(words);
        command
            .current_dir(site.place.path(""))
            .env("RAFT_NODES", &url)
            .env("RAFT_TOKEN", "outside");
        says(&output_of(command).await, 0, expected);
    }
}

#[cluster_test(host = "only a host relays requests")]
async fn a_host_that_rejects_the_token_is_reached_through_the_given_one() {
    let mut site = Site::steady(2).await;
    site.wrap_api = only_readable;
    for id in 1..=2 {
        site.replace_api(id).await;
    }
    for id in 1..=2 {
        let hosts = async || site.get_text(id, "/hosts").await.1;
        until(hosts, |text| text.contains("2 of 2")).await;
    }

    let mut command = raftctl("resume 2");
    command
        .env("RAFT_NODES", forwarded_port(site.url(1)).await)
        .env("RAFT_TOKEN", "outside");
    says(&output_of(command).await, 0, "may lead again");
}

#[cluster_test(host = "only a host relays requests")]
async fn a_request_is_relayed_only_with_its_own_permission_and_valid_ids() {
    let site = Site::with_access(2, &tokens("reader", "operator")).await;
    let second = Membership::of_voters([(2, "b:1")]).unwrap();
    site.create_on(2, [7], &second).await;

    let status = async |path: &str, host: &str, token: &str| {
        let mut request = get_request(format!("{}{path}", site.url(1)));
        let headers = request.headers_mut();
        headers.insert("raft-relay-to", host.parse().unwrap());
        headers.insert(AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
        HttpClient::new().send(request).await.unwrap().status()
    };
    until(
        async || status("/groups/7/backup", "2", "operator").await,
        |it| *it == 200,
    )
    .await;

    for (path, host, token, expected) in [
        ("/groups/7/status", "2", "reader", 200),
        ("/groups/7/status", "2", "wrong", 401),
        ("/groups/7/backup", "2", "reader", 403),
        ("/groups/7/status", "1", "reader", 404),
        ("/groups/7/status", "9", "reader", 503),
        ("/groups/7/status", "two", "reader", 400),
        ("/groups/%37/status", "2", "reader", 400),
    ] {
        assert_eq!(
            status(path, host, token).await,
            expected,
            "{path} at {host} as {token}"
        );
    }
}
