//! The commands on hosts that keep no directory.

use raft_admin::server::Access;
use raft_core::host::HostLimits;
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_test_support::cluster_test;
use serde_json::json;

use crate::common::{says, until};
use crate::group::Group;
use crate::host_commands::json_of;
use crate::site::Site;

#[cluster_test(host = "only a host has many groups")]
async fn settings_change_in_every_replica_of_the_selected_groups() {
    let site = Site::steady(2).await;
    site.create(1..=3, 2).await;
    let run = async |words| site.raftctl(2, words).await;

    says(
        &run("settings reads_max=7 --dry-run").await,
        0,
        "3 of 3 groups have work",
    );
    says(
        &run("settings read_max=7").await,
        1,
        "groups 1, 2, 3: read_max",
    );

    says(
        &run("settings reads_max=7 --groups 2-9").await,
        0,
        "changed: 2 of 2",
    );
    for id in [1, 2] {
        let has_it = |group| {
            site.host(id)
                .node(GroupId::new(group))
                .unwrap()
                .config()
                .reads_max
                == 7
        };
        assert_eq!([1, 2, 3].map(has_it), [false, true, true]);
    }

    assert_eq!(
        json_of(&run("settings --json").await)["settings"]["reads_max"]["7"],
        json!([2, 3])
    );

    says(
        &run("settings reads_max=7").await,
        0,
        "1 of 3; 2 needed nothing",
    );
}

#[cluster_test(host = "only a host has many groups")]
async fn a_silent_host_fails_a_command_for_all_groups_but_not_the_debug_bundle() {
    let mut site = Site::with_hosts(2).await;
    site.create([1], 1).await;
    site.create([2], 2).await;
    site.stop(&[2]).await;
    site.await_ids(1, "state=leaderless", &[2]).await;
    says(&site.raftctl(1, "verify --groups 1").await, 0, "1 of 1");
    says(
        &site.raftctl(1, "verify --within 1s").await,
        1,
        "group 2: no leader answers",
    );
    let output = site.raftctl(1, "debug -").await;
    says(&output, 0, "raftctl_version");
    let bundle = json_of(&output);
    assert!(bundle["groups"][0]["replicas"].is_null() && bundle["metrics"]["1"].is_array());
    assert_eq!(bundle["groups"][1]["replicas"][0]["status"]["group"], 2);
}

#[cluster_test]
async fn a_dry_run_for_a_single_group_does_not_become_real() {
    let group = Group::start(1, 0, &Access::Loopback).await;
    group
        .fails("settings reads_max=7 --dry-run", "nothing was done")
        .await;
    assert_ne!(group.node(1).config().reads_max, 7);
}

#[cluster_test(host = "only a host has many groups")]
async fn a_replacement_corrects_the_address_that_an_earlier_run_has_left() {
    let site = Site::with_hosts(3).await;
    site.create(1..=4, 2).await;
    // The network in memory ignores addresses.
    site.network.isolate(3);
    let addresses = async |text| {
        site.get(1, "/groups")
            .await
            .1
            .to_string()
            .matches(text)
            .count()
    };
    site.await_output(
        1,
        "replace 2 3 typo:1 --within 1s",
        1,
        "does not respond at typo:1",
    )
    .await;
    let heal = async {
        until(async || addresses("typo:1").await, |count| *count == 0).await;
        site.network.heal();
    };
    let (corrected, ()) = tokio::join!(site.raftctl(1, "replace 2 3 c:1"), heal);
    says(&corrected, 0, "to host 3: 4");
}

#[cluster_test(host = "only a host has many groups")]
async fn a_replacement_ends_with_the_reason_why_the_new_host_declines() {
    let mut limits = HostLimits::default();
    limits.groups_max = 3;
    let site = Site::with_limits(3, limits).await;
    site.create(1..=3, 2).await;
    site.create_on(3, 4..=6, &Membership::of_voters([(3, "c:1")]).unwrap())
        .await;
    let replace = "replace 2 3 --within 1s --concurrency 1";
    says(&site.raftctl(1, replace).await, 1, "not begun");
    assert_eq!(site.ids(1, "member=3").await.len(), 1);
    site.await_output(1, replace, 1, "raise groups_max").await;
}
