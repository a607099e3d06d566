//! The admin API of a host.

use axum::http::header::{AUTHORIZATION, ORIGIN};
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions, router};
use raft_core::change::MembershipChange;
use raft_core::id::{ClusterId, GroupId};
use raft_test_support::cluster_test;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::common::{Last, fetch, get_request, in_memory, listen, post_json, tokens, until};
use crate::site::{Site, serve};

#[track_caller]
fn fails((status, problem): (u16, Value), expected: u16, words: &str) {
    let has_words = problem.to_string().contains(words);
    assert!(status == expected && has_words, "{status} {problem}");
}

#[cluster_test(host = "only a host has many groups")]
async fn groups_are_listed_in_pages_and_by_filters() {
    let mut site = Site::steady(3).await;
    site.create(1..=3, 3).await;
    site.create([10, u64::MAX], 1).await;

    let (_, page) = site.get(1, "/groups?limit=2&after=1").await;
    assert_eq!(page["groups"][0]["label"], "shard 2");
    assert_eq!(page["groups"][1]["members"][2]["address"], "c:1");
    assert_eq!(page["next"], 3);

    assert_eq!(site.ids(1, "after=3").await, [10, u64::MAX]);
    assert_eq!(site.ids(1, "label=d+1%30").await, [10]);
    assert_eq!(site.ids(1, "member=2").await, [1, 2, 3]);
    assert_eq!(site.ids(1, "node=2").await, [1, 2, 3]);
    assert_eq!(site.ids(1, "leader=1&after=3&limit=1").await, [10]);

    for (query, words) in [
        ("state=lost", "leaderless"),
        ("member=x", "must be an id"),
        ("limit=-1", "must be a number"),
        ("lable=x", "unknown parameter"),
    ] {
        fails(site.get(1, &format!("/groups?{query}")).await, 400, words);
    }

    site.post(2, "/drain", "").await;
    site.stop(&[3]).await;
    site.await_ids(1, "behind", &[1, 2, 3]).await;
    assert_eq!(site.get(2, "/readyz").await.0, 200);

    site.stop(&[1]).await;
    // A follower forgets its leader when it campaigns, which spares the wait for an election timeout.
    for group in (1..=3).map(GroupId::new) {
        site.host(2).node(group).unwrap().campaign();
    }
    site.await_ids(2, "state=leaderless", &[1, 2, 3]).await;
    fails(site.get(2, "/readyz").await, 503, "knows a leader");
    assert_eq!(site.get(2, "/healthz").await.0, 200);

    site.host(2).shutdown().await.unwrap();
    fails(site.get(2, "/healthz").await, 503, "has stopped");
}

#[cluster_test(host = "only a host has many groups")]
async fn a_group_is_created_restarted_discarded_and_destroyed() {
    let site = Site::with_hosts(3).await;
    let voters = [(1, "a:1"), (2, "b:1"), (3, "c:1")];
    let voters = voters.map(|(id, address)| json!({ "id": id, "address": address }));
    let create = async |id: u64, label: &str, count: usize| {
        let new = json!({ "id": id, "label": label, "voters": voters[..count] });
        site.post(1, "/groups", &new.to_string()).await
    };
    assert_eq!(create(7, "orders", 3).await.1["label"], "orders");
    fails(create(7, "", 3).await, 409, "exists");
    fails(create(8, "\n", 3).await, 400, "label");
    fails(create(8, "", 0).await, 400, "membership");
    assert_eq!(create(8, "", 1).await.0, 200);
    fails(
        site.post(1, "/groups/8/discard", "").await,
        409,
        "only voter",
    );

    let replica = site.host(3).node(GroupId::new(7)).unwrap();
    replica.shutdown().await.unwrap();
    site.await_ids(3, "state=stopped", &[7]).await;
    fails(site.get(3, "/groups/7/status").await, 503, "Restart it");
    assert_eq!(site.post(1, "/groups/7/restart?node=3", "").await.0, 200);
    let (_, before) = site.get(3, "/groups/7/status").await;
    assert_eq!(site.post(3, "/groups/7/discard", "").await.0, 200);
    let is_new = |now: &(u16, Value)| now.0 == 200 && now.1["incarnation"] != before["incarnation"];
    until(async || site.get(3, "/groups/7/status").await, is_new).await;

    assert_eq!(site.post(2, "/groups/7/destroy", "").await.0, 200);
    site.await_ids(1, "", &[8]).await;
    fails(site.get(1, "/groups/7/status").await, 404, "no_replica");
    fails(
        site.post(1, "/groups/9/destroy", "").await,
        404,
        "no_replica",
    );
    fails(
        site.get(1, "/groups/x/status").await,
        400,
        "must be a number",
    );
}

#[cluster_test(host = "only a host has many groups")]
async fn every_member_answers_for_a_group_and_a_host_is_drained() {
    let site = Site::steady(4).await;
    site.create(1..=6, 3).await;
    // A survey leaves out a member that answers late.
    let has_three =
        |it: &Value| it["health"]["tolerance"] == 1 && it["nodes"][2]["report"].is_object();
    let cluster = until(async || site.get(2, "/groups/5/cluster").await.1, has_three).await;
    assert_eq!(cluster["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(cluster["nodes"][2]["report"]["group"], 5);
    let add = r#"{"add_learners": [{"id": 4, "address": "d:1"}]}"#;
    assert_eq!(site.post(2, "/groups/5/members", add).await.0, 200);
    site.await_ids(4, "", &[5]).await;
    assert_eq!(site.get(2, "/groups/5/settings?node=3").await.1["node"], 3);
    assert_eq!(site.get(2, "/groups/5/ui/api.js").await.0, 200);

    let message = "host 1 leads only where no other host can. To undo this: resume 1";
    let drained = json!({ "node": 1, "leading": 0, "message": message });
    until(
        async || site.post(2, "/drain?node=1", "").await.1,
        |it| *it == drained,
    )
    .await;
    let has_both = |it: &Value| (0..2).all(|at| it["hosts"][at]["report"].is_object());
    let all = until(async || site.get(3, "/hosts").await.1, has_both).await;
    assert_eq!(all["hosts"][0]["report"]["is_draining"], true);
    assert_eq!(all["hosts"][1]["report"]["is_draining"], false);
    assert_eq!(site.post(1, "/resume", "").await.0, 200);
    assert_eq!(site.get(1, "/host").await.1["is_draining"], false);
    assert_eq!(site.post(2, "/rebalance", "").await.1["node"], 2);
}

#[cluster_test(host = "only a host has many groups")]
async fn only_operators_change_a_host_and_strangers_learn_nothing() {
    let site = Site::with_access(1, &tokens("look", "change")).await;
    site.create([7], 1).await;
    for path in [
        "/host",
        "/hosts",
        "/groups",
        "/metrics",
        "/groups/7/status",
        "/groups/8/status",
    ] {
        fails(site.get(1, path).await, 401, "no_token");
    }
    let changes = "drain resume rebalance nodes groups groups/7/restart groups/7/destroy groups/7/discard groups/7/members";
    for path in changes.split(' ') {
        for (token, origin) in [("look", None), ("change", Some("http://other.example"))] {
            let mut request = post_json(&format!("{}/{path}", site.url(1)), "{}");
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
            headers.extend(origin.map(|origin| (ORIGIN, origin.parse().unwrap())));
            let answer = HttpClient::new().send(request).await.unwrap();
            assert_eq!(answer.status(), 403, "{path} with {token}");
        }
    }
    assert_eq!(site.get(1, "/readyz").await.0, 200);
}

#[cluster_test(host = "only a host has many groups")]
async fn the_metrics_of_a_host_do_not_grow_with_its_groups() {
    let site = Site::with_hosts(1).await;
    let scrape = async || site.get(1, "/metrics").await.1.as_str().unwrap().to_owned();
    let series = |text: &str| -> Vec<String> {
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        let names = samples.map(|line| line.rsplit_once(' ').unwrap().0.to_owned());
        names.collect()
    };

    site.create([0], 1).await;
    let of_one = scrape().await;
    let count = if std::env::var_os("RAFT_LONG").is_some() {
        100_000
    } else {
        500
    };
    site.create(1..count, 1).await;
    let of_many = scrape().await;

    assert_eq!(series(&of_one), series(&of_many));
    assert!(!of_many.contains("group="), "{of_many}");
    let leaders = format!("raft_host_replicas{{node=\"1\",state=\"leader\"}} {count}\n");
    assert!(of_many.contains(&leaders), "{of_many}");

    let page = include_str!("../../../docs/reference/metrics.md");
    for line in of_many.lines().filter_map(|it| it.strip_prefix("# TYPE ")) {
        let row = format!("| `{} |", line.replace(' ', "` | "));
        assert!(page.contains(&row), "docs/reference/metrics.md lacks {row}");
    }
    for (_, rest) in include_str!("../../alerts.yml")
        .lines()
        .filter_map(|it| it.split_once("raft_host_"))
    {
        let name = rest.split(['{', '[', ' ']).next().unwrap();
        // This host has no peer, so it has no sample of some metrics.
        assert!(page.contains(&format!("| `raft_host_{name}` |")), "{name}");
    }

    let (_, own) = site.get(1, "/groups/7/metrics").await;
    assert!(
        own.as_str()
            .unwrap()
            .contains("raft_is_leader{node=\"1\",group=\"7\"} 1")
    );
}

#[cluster_test(host = "only a host has many groups")]
async fn a_request_to_a_group_leaves_no_task() {
    let site = Site::with_hosts(1).await;
    site.create(1..=40, 1).await;
    let tasks = async || Handle::current().metrics().num_alive_tasks();
    let before = tasks().await;
    for group in 1..=40 {
        assert_eq!(site.get(1, &format!("/groups/{group}/node")).await.0, 200);
        let events = get_request(format!("{}/groups/{group}/events", site.url(1)));
        assert_eq!(HttpClient::new().send(events).await.unwrap().status(), 200);
    }
    // Connections come and go.
    until(tasks, |now| *now < before + 20).await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_lone_node_and_hosts_of_one_group_find_each_others_apis() {
    let site = Site::steady(2).await;
    site.create([7], 2).await;
    let lone = in_memory(&site.network, 3, 0, Last::default()).group(GroupId::new(7));
    let lone = lone.cluster(ClusterId::from_name("orders")).start();
    let (lone, (listener, url)) = (lone.await.unwrap(), listen("http", "/raft").await);
    let leader = site.host(1).node(GroupId::new(7)).unwrap();
    let add = MembershipChange::new().add_learner(3, "c:1");
    leader.change_membership(add).await.unwrap();
    let options = AdminOptions::new(Access::Loopback).url(&url);
    let _server = serve(listener, router(lone, options.others([site.url(1)])));
    for url in [url, format!("{}/groups/7", site.url(2))] {
        let url = format!("{url}/cluster");
        let has_all = |text: &String| {
            let reports = text.matches(r#""group":7,"incarnation""#).count();
            let hosts = text.matches(r#""group":7,"conditions""#).count();
            (reports, hosts) == (3, 2)
        };
        until(async || fetch(&HttpClient::new(), &url).await.1, has_all).await;
    }
}
