//! The checks of the routes that delete something, and the commands for the replicas that were set aside.

use raft_admin::http::HttpClient;
use raft_admin::server::Access;
use raft_core::host::HostLimits;
use raft_core::id::GroupId;
use raft_core::node::{ProposeOptions, ReadMode};
use raft_core::{Membership, MembershipChange};
use raft_test_support::cluster_test;
use serde_json::{Value, json};

use crate::common::{fetch, post_json, says, text_of, until};
use crate::group::{Group, route};
use crate::host_commands::json_of;
use crate::site::Site;

const GROUP: GroupId = GroupId::new(7);

#[track_caller]
fn assert_rejected((status, problem): (u16, Value), expected: u16, words: &str) {
    assert!(
        status == expected && problem.to_string().contains(words),
        "{status} {problem}"
    );
}

async fn write(site: &Site) {
    let node = site.host(1).node(GROUP).unwrap();
    let write = async || {
        node.propose_with("kept", ProposeOptions::new().forward())
            .await
    };
    until(write, Result::is_ok).await.unwrap();
}

async fn stop_replica(site: &Site, id: u64) {
    site.host(id).node(GROUP).unwrap().shutdown().await.unwrap();
    site.await_ids(id, "state=stopped", &[7]).await;
}

#[cluster_test(host = "only a host deletes replicas")]
async fn the_last_replica_is_discarded_only_with_the_override_and_can_be_brought_back() {
    let site = &Site::with_hosts(2).await;
    let run = async |words| site.raftctl(2, words).await;
    site.create([7], 1).await;
    stop_replica(site, 1).await;

    says(
        &run("discard-group 7 --host 1 --yes").await,
        1,
        "--accept-loss",
    );
    says(&run("destroy-group 7 --yes --erase").await, 2, "--erase");
    says(&run("bring-back 7 --host 1").await, 1, "no such copy");

    says(
        &run("discard-group 7 --host 1 --yes --accept-loss").await,
        0,
        "set aside as copy 1",
    );
    says(&run("copies").await, 0, "shard 7");
    assert_eq!(json_of(&run("copies 8 --json").await), json!([]));
    says(&run("drop-copy 7 --host 1").await, 1, "add --yes");
    says(&run("drop-copy 7 --host 1 --yes").await, 1, "last data");

    says(
        &run("bring-back 7 --host 1").await,
        0,
        "brought back copy 1",
    );
    write(site).await;

    says(
        &run("discard-group 7 --host 1 --yes --accept-loss --erase").await,
        0,
        "no copy is kept",
    );
    assert_eq!(json_of(&run("copies --json").await), json!([]));
}

#[cluster_test(host = "only a host deletes replicas")]
async fn a_replica_is_discarded_only_if_the_others_form_a_quorum() {
    let site = &Site::with_hosts(3).await;
    site.create([7], 3).await;
    site.await_output(1, "can-stop 2 --group 7", 0, "can be stopped")
        .await;
    stop_replica(site, 3).await;
    assert_rejected(
        site.post(1, "/groups/7/discard?node=2", "").await,
        409,
        "may need",
    );
    site.await_output(1, "discard-group 7 --host 3 --yes", 0, "deleted")
        .await;
}

#[cluster_test(host = "only a host deletes replicas")]
async fn simultaneous_discards_leave_the_quorum() {
    let site = &Site::with_hosts(3).await;
    site.create([7], 3).await;
    site.await_output(1, "can-stop 2 --group 7", 0, "can be stopped")
        .await;

    let discard = async |id| site.post(id, "/groups/7/discard?erase=true", "").await.0;
    let all = async || <[u16; 3]>::from(tokio::join!(discard(1), discard(2), discard(3)));
    until(all, |statuses| statuses.contains(&200)).await;

    site.await_output(1, "can-stop 2 --group 7", 0, "can be stopped")
        .await;
    write(site).await;
}

#[cluster_test(host = "only a host deletes replicas")]
async fn members_that_have_lost_their_data_do_not_count_as_copies() {
    let site = &Site::with_hosts(3).await;
    site.create([7], 3).await;
    write(site).await;
    for id in [2, 3] {
        stop_replica(site, id).await;
    }
    for id in [2, 3] {
        site.host(id).erase(GROUP).await.unwrap();
    }
    assert_rejected(site.post(1, "/groups/7/discard", "").await, 409, "may need");
}

#[cluster_test(host = "only a host deletes replicas")]
async fn a_copy_of_a_healthy_group_is_dropped_without_an_override() {
    let site = &Site::with_hosts(3).await;
    site.create([7], 3).await;
    site.await_output(1, "discard-group 7 --host 1 --yes", 0, "deleted")
        .await;
    site.await_output(1, "drop-copy 7 --host 1 --yes", 0, "erased copy 1")
        .await;
    assert_eq!(site.get(2, "/copies?node=1").await.1["copies"], json!([]));
}

#[cluster_test(host = "only a host deletes replicas")]
async fn a_replica_that_cannot_be_copied_is_erased_only_if_its_group_has_the_data() {
    let mut limits = HostLimits::default();
    limits.set_aside_bytes_max = 1;
    let site = &Site::with_limits(3, limits).await;
    site.create([7], 3).await;
    site.create([8], 1).await;
    site.await_output(1, "discard-group 7 --host 1 --yes", 0, "no copy is kept")
        .await;
    assert_rejected(
        site.post(1, "/groups/8/discard?accept_loss", "").await,
        409,
        "--erase",
    );
    assert_eq!(site.post(1, "/groups/8/restart", "").await.0, 200);
}

#[cluster_test(host = "a host also has the routes of a node")]
async fn every_route_that_changes_something_rejects_a_body_that_it_would_ignore() {
    let site = Site::in_zones(&[""]).await;
    site.create([7], 1).await;

    let (_, document) = site.get(1, "/openapi.json").await;
    for (path, item) in document["paths"].as_object().unwrap() {
        let post = item.get("post");
        let Some(operation) = post.filter(|it| it.get("x-served-by").is_none()) else {
            continue;
        };
        let path = path.replace("{group}", "7").replace("{host}", "1");
        let answer = site.post(1, &path, r#"{"unused": 3}"#).await;

        if operation.get("requestBody").is_some() {
            assert!(matches!(answer.0, 400 | 409 | 422), "{path}: {answer:?}");
        } else {
            assert!(
                answer.1.to_string().contains("no body"),
                "{path}: {answer:?}"
            );
        }
    }
    assert_eq!(site.get(1, "/host").await.1["is_draining"], false);
}

#[cluster_test(host = "only a host deletes replicas")]
async fn a_destructive_route_of_a_host_rejects_what_it_would_ignore() {
    let site = Site::with_hosts(2).await;
    site.create([7], 1).await;

    assert_rejected(site.post(1, "/drain?host=2", "").await, 400, "no parameter");
    let resumed = site.post(1, "/resume?trace=1", "null").await;
    assert_eq!(resumed.0, 200);

    for action in ["discard", "destroy", "bring-back", "drop-copy"] {
        let route = format!("/groups/7/{action}");
        for (query, body, words) in [
            ("?host=2", "", "no parameter"),
            ("?node=1&node=2", "", "twice"),
            ("?node", "", "id of a node"),
            ("", r#"{"node": 2}"#, "no body"),
            ("", "node=2", "no body"),
        ] {
            assert_rejected(
                site.post(1, &format!("{route}{query}"), body).await,
                400,
                words,
            );
        }
    }

    assert_rejected(
        site.post(1, "/groups/7/discard?accept_loss=no", "").await,
        400,
        "true or false",
    );
    assert_rejected(
        site.post(1, "/groups/7/discard?accept_loss=false", "{}")
            .await,
        409,
        "only voter",
    );
    assert_eq!(site.ids(1, "").await, [7]);
}

#[cluster_test(host = "only a host deletes replicas")]
async fn an_operator_is_told_of_a_destruction_without_a_quorum_and_how_to_undo_it() {
    let site = &Site::with_hosts(3).await;
    let run = async |words| site.raftctl(1, words).await;
    site.create([7], 3).await;
    for id in 1..=3 {
        let node = site.host(id).node(GROUP).unwrap();
        until(
            async || node.read_barrier(ReadMode::Linearizable).await,
            Result::is_ok,
        )
        .await
        .unwrap();
    }
    stop_replica(site, 2).await;
    stop_replica(site, 3).await;
    // A leader would still append the destruction.
    site.await_ids(1, "state=leaderless", &[7]).await;
    let destroyed = run("destroy-group 7 --yes").await;
    says(&destroyed, 0, "host 1 has acted alone");
    says(&destroyed, 0, "set aside as copy 1");
    site.await_ids(2, "", &[]).await;
    site.await_ids(3, "", &[]).await;
    says(&run("status --group 7").await, 1, "by one member alone");

    says(
        &run("bring-back 7 --host 1").await,
        0,
        "have no replica: 2, 3",
    );
    site.await_output(1, "status", 1, "use `bring-back --leaderless")
        .await;
    let second = says(&run("bring-back 7 --host 2").await, 0, "brought back");
    assert!(!second.contains("no quorum"), "{second}");
    site.await_output(1, "status", 0, "healthy").await;
    says(&run("bring-back 7 --host 3").await, 1, "drop-copy");
    site.await_output(1, "drop-copy 7 --host 3 --yes", 0, "erased")
        .await;
}

#[cluster_test(host = "only a host deletes replicas")]
async fn a_destroyed_group_is_reported_as_destroyed() {
    let site = &Site::with_hosts(1).await;
    site.create([7], 1).await;
    let done = json_of(&site.raftctl(1, "destroy-group 7 --yes --json").await);
    assert_eq!(
        done,
        json!({ "node": 1, "group": 7, "copy": null, "committed": true })
    );
    for command in [
        "destroy-group 7 --yes",
        "status --group 7",
        "create-group 7 1=a:1",
    ] {
        says(
            &site.raftctl(1, command).await,
            1,
            "group 7 was destroyed, and",
        );
    }
}

#[cluster_test(host = "only a host deletes replicas")]
async fn one_command_discards_the_conflicting_replicas_of_a_host_without_a_cluster_directory() {
    let site = &Site::with_hosts(3).await;
    site.create([7, 8], 1).await;
    let alone = Membership::of_voters([(3, "c:1")]).unwrap();
    site.create_on(3, [7, 8, 9], &alone).await;
    for group in [7, 8] {
        let node = site.host(1).node(GroupId::new(group)).unwrap();
        let change = MembershipChange::new().add_learner(3, "c:1");
        let add = async || node.ensure_membership(change.clone()).await.is_ok();
        until(add, |is_added| *is_added).await;
    }
    site.await_output(1, "status", 1, "discard-group --conflicts")
        .await;

    let discard = "discard-group --conflicts --host 3";
    site.await_output(1, &format!("{discard} --dry-run"), 0, "2 of 2")
        .await;
    site.await_output(1, &format!("{discard} --yes"), 1, "--accept-loss")
        .await;

    // An election hides a conflict for a moment.
    let set_aside = async || {
        site.raftctl(1, &format!("{discard} --yes --accept-loss"))
            .await;
        let copies = site.host(3).copies(0).await.unwrap();
        [7, 8, 9].map(|id| copies.iter().any(|it| it.group.get() == id))
    };
    until(set_aside, |it| *it == [true, true, false]).await;
    site.await_output(1, "status", 0, "healthy").await;
}

async fn post(group: &Group, id: usize, path: &str, body: &str) -> (u16, Value) {
    let request = post_json(&route(&group.urls[id - 1], &format!("/{path}")), body);
    let answer = HttpClient::new().send(request).await.unwrap();
    (answer.status().as_u16(), text_of(answer).await.into())
}

#[cluster_test]
async fn a_destructive_route_of_a_group_rejects_what_it_would_ignore() {
    let group = Group::start(1, 0, &Access::Loopback).await;
    for (path, body) in [
        ("members?dry_run=true", r#"{"set_priority": [[1, 7]]}"#),
        ("members", r#"{"abort": true, "remove": [1]}"#),
        ("restore?group=8", ""),
        ("found?node=2", ""),
        ("settings?host=2", "{}"),
    ] {
        assert_rejected(post(&group, 1, path, body).await, 400, "nothing was done");
    }
}

#[cluster_test]
async fn a_removal_that_leaves_a_full_disk_in_the_quorum_needs_the_override() {
    let mut group = Group::unstarted(3);
    group.disks[&2].set_free_bytes(u64::MAX);
    group.launch(0, &Access::Loopback).await;
    group.disks[&2].set_free_bytes(0);
    let cluster = route(&group.urls[0], "/cluster");
    let look = async || fetch(&HttpClient::new(), &cluster).await.1;
    until(look, |it| {
        it.contains("nearly full") && it.matches(r#""condition":"up""#).count() == 2
    })
    .await;
    let removal = r#"{"remove": [3]}"#;
    assert_rejected(
        post(&group, 1, "members", removal).await,
        409,
        "--accept-loss",
    );
    // A follower passes the override on.
    let remove = async || post(&group, 2, "members?accept_loss=true", removal).await;
    until(remove, |(status, _)| *status == 200).await;
}
