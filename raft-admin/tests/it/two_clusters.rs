//! Nothing chooses between two clusters of one name: neither `raftctl`, nor a node's admin API, nor a node that joins.

use std::fmt::Debug;

use futures_util::future::join_all;
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, ClusterReport};
use raft_core::id::ClusterId;
use raft_core::membership::Membership;
use raft_test_support::{Disk, GROUP, cluster_test, found_if_new, is_hosted, succeeds};
use serde_json::{Value, json};
use tokio::sync::watch;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::common::{
    Last, address, fetch, get_request, listen, output_of, post_json, raftctl, said, says, text_of,
    until,
};
use crate::group::{Group, route};
use crate::site::Site;

const TWO_CLUSTERS: &str = "the nodes are of different clusters";
const REJECTED: &str = "nothing was done: the nodes are of different clusters";

/// Three voters that know each other's URLs. Node 3 has the disk of an earlier cluster.
async fn with_foreign_disk() -> Group {
    let mut earlier = Group::without_apis(3).await;
    earlier.bootstrapped().await;
    earlier.stop_all().await;

    let mut group = Group::without_apis(3).await;
    group.bootstrapped().await;
    group.stop_node(3).await;
    group.disks.insert(3, earlier.disks[&3].clone());
    group.start_replica(3, Last::default()).await;

    let listening = join_all((1..=3).map(|_| listen("http", "/raft"))).await;
    group.urls = listening.iter().map(|(_, url)| url.clone()).collect();
    for (id, (listener, url)) in (1..).zip(listening) {
        let options = AdminOptions::new(Access::Loopback)
            .url(url)
            .others(&group.urls);
        group.serve(id, HttpServer::new(listener), options);
    }
    group
}

/// Starts a node without data, which asks the nodes at `others` to add it. Returns its URL.
async fn start_joining(group: &mut Group, id: u64, others: &[String]) -> String {
    group.start_replica(id, Last::default()).await;

    let (listener, url) = listen("http", "/raft").await;
    let options = AdminOptions::new(Access::Loopback)
        .url(&url)
        .others(others)
        .join(address(id));
    group.serve(id, HttpServer::new(listener), options);
    url
}

async fn stop(group: &mut Group, id: u64) {
    group.close_api(id);
    group.stop_node(id).await;
}

/// The group as the node at this URL sees it.
async fn cluster_at(url: &str) -> ClusterReport {
    let (_, json) = fetch(&HttpClient::new(), &route(url, "/cluster")).await;
    serde_json::from_str(&json).unwrap()
}

#[cluster_test]
async fn raftctl_fails_and_does_nothing_while_two_clusters_answer() {
    let mut group = Group::start(3, 0, &Access::Loopback).await;
    group.done("wait", "healthy").await;
    group.done("backup before", "wrote").await;

    // Its nodes have the same ids, and neither cluster knows of the other.
    let mut second = Group::start(2, 0, &Access::Loopback).await;
    second.done("wait", "healthy").await;
    group.urls.splice(..0, second.urls.clone());

    let status = group.fails("status", TWO_CLUSTERS).await;
    let trouble = status.lines().find(|line| line.contains(TWO_CLUSTERS));
    for url in &group.urls {
        assert!(trouble.unwrap().contains(url), "{status}");
    }

    let json = group.raftctl("status --json").await;
    assert_eq!(json.status.code(), Some(1));
    let json: Value = serde_json::from_slice(&json.stdout).unwrap();
    assert_eq!(json["health"]["state"], "unavailable");
    assert_eq!(json["leader"], Value::Null);
    assert_ne!(
        json["nodes"][0]["bootstrap_id"],
        json["nodes"][1]["bootstrap_id"]
    );

    for command in ["wait available --within 1s", "drain 2"] {
        group.fails(command, TWO_CLUSTERS).await;
    }
    for command in [
        "backup during",
        "restore before --yes",
        "add 4 d:1 --learner",
        "remove 2 --accept-loss",
        "transfer 2",
        "snapshot",
        "verify",
        "settings snapshot_entries=7",
    ] {
        group.fails(command, REJECTED).await;
    }
    assert!(!group.place.path().join("during").exists());

    second.close_api(1);
    second.close_api(2);
    group.done("backup after", "wrote").await;
}

#[cluster_test]
async fn a_single_foreign_disk_is_replaced_as_the_status_says() {
    let mut group = with_foreign_disk().await;
    let status = group.fails("status", TWO_CLUSTERS).await;

    group.done("can-stop 3 --within 60s", "can be").await;
    group.fails("can-stop 2", "do not stop").await;

    if is_hosted() {
        let remedy = format!("discard-group {GROUP} --host ID");
        assert!(status.contains(&remedy), "{status}");

        let mut discard = raftctl(&remedy.replace("ID", "3 --yes"));
        discard.env("RAFT_NODES", group.urls.join(","));
        says(&output_of(discard).await, 0, "set aside");
    } else {
        assert!(
            status.contains("lists only itself needs `join`"),
            "{status}"
        );
    }

    // A host restarts only because the fixture has one state machine for each start.
    stop(&mut group, 3).await;
    if !is_hosted() {
        group.disks.insert(3, Disk::default());
    }
    let others = group.urls[..2].to_vec();
    group.urls[2] = start_joining(&mut group, 3, &others).await;

    group.done("wait --node 3 --within 60s", "").await;
    group
        .done("wait --tolerance 1 --within 60s", "healthy")
        .await;
}

#[tokio::test]
async fn a_second_group_with_a_leader_is_discarded_as_the_status_says_and_leaves_a_copy() {
    let site = Site::with_hosts(3).await;
    site.create([7], 2).await;
    let alone = Membership::of_voters([(3, address(3))]).unwrap();
    site.create_on(3, [7], &alone).await;
    let status = format!("status --group 7 --nodes {},{}", site.url(3), site.url(1));

    let remedy = "discard-group 7 --host ID, with --accept-loss";
    site.await_output(1, &status, 1, remedy).await;
    let discard = "discard-group 7 --host 3 --yes --accept-loss";
    says(&site.raftctl(1, discard).await, 0, "set aside");

    assert_eq!(site.host(3).copies(0).await.unwrap().len(), 1);
    site.await_output(1, &status, 0, "healthy").await;
}

#[cluster_test(lone = "a host does not ask its peers before each request")]
async fn a_node_rejects_backups_and_changes_until_the_second_cluster_is_stopped() {
    let mut group = with_foreign_disk().await;
    let (client, url) = (HttpClient::new(), group.urls[0].clone());
    let names_both = |cluster: &ClusterReport| cluster.health.to_string().contains(TWO_CLUSTERS);
    until(async || cluster_at(&url).await, names_both).await;

    let (status, text) = fetch(&client, &format!("{url}/backup")).await;
    assert_eq!(status, 409, "{text}");
    assert!(text.contains(REJECTED), "{text}");

    let removal = post_json(&format!("{url}/members"), r#"{"remove": [3]}"#);
    let text = text_of(client.send(removal).await.unwrap()).await;
    assert!(text.contains(REJECTED), "{text}");

    // Only a leader has this metric.
    let metrics = async || {
        let each = group.urls.iter().map(|url| format!("{url}/metrics"));
        let mut all = String::new();
        for url in each {
            all += &fetch(&client, &url).await.1;
        }
        all
    };
    let is_unavailable = |line: &str| line.starts_with("raft_is_available") && line.ends_with(" 0");
    until(metrics, |text| text.lines().any(is_unavailable)).await;

    stop(&mut group, 3).await;
    let backup = client.send(get_request(format!("{url}/backup")));
    assert_eq!(backup.await.unwrap().status(), 200);
}

#[cluster_test(lone = "hosts of a different name are not asked for a group")]
async fn a_cluster_of_a_different_name_at_a_known_url_is_no_second_cluster() {
    let mut group = Group::start(3, 0, &Access::Loopback).await;
    group.done("wait", "healthy").await;

    // A different cluster takes over the machine of node 3.
    let mut other = Group::unstarted(3);
    other.cluster_id = ClusterId::from_name("billing");
    other.launch(0, &Access::Loopback).await;
    other.bootstrapped().await;
    let at_url = other.urls[2].clone();

    stop(&mut group, 3).await;
    group.start_replica(3, Last::default()).await;
    let (listener, _) = listen("http", "/raft").await;
    let options = AdminOptions::new(Access::Loopback)
        .url(at_url)
        .others(&group.urls[..2]);
    group.serve(3, HttpServer::new(listener), options);
    group.urls.truncate(2);

    let status = async || said(&group.raftctl("status").await);
    until(status, |text| text.contains("answers at its URL")).await;
    group.done("backup file", "wrote").await;
}

#[cluster_test(lone = "the next test has a host")]
async fn a_cluster_on_a_node_that_is_not_a_member_is_only_a_warning_until_it_is_named() {
    let mut group = Group::start(3, 0, &Access::Loopback).await;
    group.done("wait", "healthy").await;

    let alone = Membership::of_voters([(4, address(4))]).unwrap();
    group
        .start_by(4, |cluster, _| {
            let builder = cluster.builder_that_joins(4, Last::default());
            builder.initial_membership(alone)
        })
        .await;
    found_if_new(group.node(4)).await;
    let (listener, url) = listen("http", "/raft").await;
    let options = AdminOptions::new(Access::Loopback)
        .url(&url)
        .others(&group.urls);
    group.serve(4, HttpServer::new(listener), options);

    let warning = format!("warning: node 4 ({url}) is not a member");
    for member in &group.urls {
        let health = async || cluster_at(member).await.health.to_string();
        until(health, |text| text.contains(&warning)).await;
    }
    let status = group.done("status", "healthy").await;
    assert_eq!(status.matches(&warning).count(), 1, "{status}");
    group.done("backup file", "wrote").await;

    // A new node learns the stranger's URL from the members.
    let others = group.urls.clone();
    start_joining(&mut group, 5, &others).await;
    group.done("wait --node 5 --within 60s", "").await;

    group.urls.push(url);
    group.fails("backup second", REJECTED).await;
}

#[tokio::test]
async fn a_cluster_on_a_host_that_is_not_a_member_is_only_a_warning_until_it_is_named() {
    let site = Site::with_tenants(&[1], &["acme"]).await;
    let test = Site::with_tenants(&[2], &[]).await;

    let url = test.url(2);
    let announcement = json!({
        "from": 2,
        "cluster": ClusterId::from_name(site.name).to_string(),
        "known": {"2": {"url": url, "since": 1, "is_host": true}},
        "library": env!("CARGO_PKG_VERSION"),
    });
    let (status, answer) = site.post(1, "/nodes", &announcement.to_string()).await;
    assert_eq!(status, 200, "{answer}");

    let warning = format!("warning: host 2 ({url}) is not a member");
    site.comes_to("status", 0, &warning).await;
    site.run("backup folder", 0, "1 of 1").await;

    let named = format!("backup second --nodes {},{url}", site.url(1));
    site.run(&named, 1, "several cluster directories").await;
}

#[cluster_test(lone = "a host does not join a group by itself")]
async fn a_node_that_finds_two_clusters_says_so_and_joins_the_one_that_remains() {
    let mut warnings = Warnings::of_this_process();
    let mut second = Group::start(2, 0, &Access::Loopback).await;
    second.done("wait", "healthy").await;
    let mut group = Group::start(3, 0, &Access::Loopback).await;
    group.done("wait", "healthy").await;

    let others = [group.urls.clone(), second.urls.clone()].concat();
    start_joining(&mut group, 4, &others).await;
    succeeds(warnings.wait_for(|text| text.contains(TWO_CLUSTERS))).await;
    for (cluster, members) in [(&group, 3), (&second, 2)] {
        let status = cluster.node(1).status().await.unwrap();
        assert_eq!(status.raft.membership.members().len(), members);
    }

    second.close_api(1);
    second.close_api(2);
    let has_joined = group
        .node(1)
        .wait_for(|status| status.raft.membership.is_voter(4.into()));
    succeeds(has_joined).await;
}

/// Collects the fields of all warnings.
struct Warnings(watch::Sender<String>);

impl Warnings {
    fn of_this_process() -> watch::Receiver<String> {
        let (sender, text) = watch::channel(String::new());
        tracing::subscriber::set_global_default(Self(sender)).unwrap();
        text
    }
}

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &Field, value: &dyn Debug| {
            let line = format!("{value:?}\n");
            self.0.send_modify(|text| text.push_str(&line));
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
