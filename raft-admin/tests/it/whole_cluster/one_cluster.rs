//! The commands and routes count only the recorded group, and acknowledge only what is committed.

use raft_core::Membership;
use raft_core::id::GroupId;

use crate::common::{address, until};
use crate::site::Site;

#[tokio::test]
async fn a_rival_is_not_taken_for_the_tenant_and_can_be_discarded() {
    let mut site = Site::with_tenants(&[1, 2], &["acme"]).await;
    site.run("pin --groups all", 0, "1 of 1").await;
    site.start(&[3]).await;

    let id = site.directory().cached_id("acme").unwrap();
    let alone = Membership::of_voters([(3, address(3))]).unwrap();
    site.host(3).create(id, alone).label("acme").await.unwrap();
    site.comes_to("status", 1, "wrong replicas are on host 3")
        .await;

    site.run("groups --host 3", 0, "not of the recorded group")
        .await;
    site.run("discard-group acme --host 1 --yes", 1, "nothing was done")
        .await;
    site.comes_to("discard-group acme --host 3 --yes", 0, "set aside")
        .await;

    site.run("wait --within 60s", 0, "healthy").await;
    assert_eq!(site.state("acme").await, "acme");
}

#[tokio::test]
async fn one_command_sets_all_rivals_of_a_host_aside() {
    let names = ["acme", "globex"];
    let mut site = Site::with_tenants(&[1, 2], &names).await;
    site.run("pin --groups all", 0, "2 of 2").await;
    site.start(&[3]).await;
    for name in names {
        let id = site.directory().cached_id(name).unwrap();
        let alone = Membership::of_voters([(3, address(3))]).unwrap();
        site.host(3).create(id, alone).label(name).await.unwrap();
    }
    site.comes_to("discard-group --rivals --host 3 --dry-run", 0, "2 of 2")
        .await;

    site.run("discard-group --host 3 --yes", 2, "GROUP").await;
    site.run("discard-group --rivals --host 3", 1, "add --yes")
        .await;
    site.run("discard-group --rivals --host 1 --yes", 0, "0 of 0")
        .await;
    site.comes_to("discard-group --rivals --host 3 --yes", 0, "set aside")
        .await;

    assert_eq!(site.host(3).copies(0).await.unwrap().len(), 2);
    site.run("wait --within 60s", 0, "healthy").await;
}

#[tokio::test]
async fn one_command_destroys_all_groups_that_have_lost_their_name() {
    let names = ["acme", "globex"];
    let site = Site::with_tenants(&[1], &names).await;
    let alone = Membership::of_voters([(1, address(1))]).unwrap();
    let host = site.host(1);
    let never_named = GroupId::new(7);
    host.create(never_named, alone.clone())
        .label("acme")
        .await
        .unwrap();
    site.record(7).await;
    for name in names {
        let next_id = GroupId::new(site.directory().cached_id(name).unwrap().get() + 1);
        host.create(next_id, alone.clone())
            .label(name)
            .await
            .unwrap();
    }
    site.comes_to("status", 1, "destroy-group --superseded")
        .await;
    site.comes_to("destroy-group --superseded --dry-run", 0, "2 of 2")
        .await;

    site.run("destroy-group --yes", 2, "GROUP").await;
    site.run("destroy-group --superseded", 1, "add --yes").await;
    site.run("destroy-group --superseded --yes", 0, "2 of 2")
        .await;

    site.run("wait --within 60s", 0, "lead 3 groups").await;
    assert_eq!(site.state("acme").await, "acme");
}

#[tokio::test]
async fn one_command_brings_back_the_copies_of_all_groups_that_exist_without_a_leader() {
    let names = ["acme", "globex", "forgotten"];
    let site = Site::with_tenants(&[1], &names).await;
    for name in names {
        let id = site.directory().cached_id(name).unwrap();
        site.host(1).discard(id).await.unwrap();
    }
    site.comes_to("forget-group forgotten --yes", 0, "forgotten: 1 of 1")
        .await;

    let remedy = "bring-back --leaderless --host 1";
    site.comes_to("status", 1, remedy).await;
    site.run("bring-back acme --host 1 --dry-run", 2, "--dry-run")
        .await;
    site.run(&format!("{remedy} --dry-run"), 0, "2 of 2").await;
    site.run(remedy, 0, "2 of 2").await;

    site.run("wait --within 60s", 0, "lead 2 groups").await;
    assert_eq!(site.state("acme").await, "acme");
}

#[tokio::test]
async fn a_tenant_without_a_quorum_is_destroyed_only_if_the_operator_accepts_that() {
    let mut site = Site::with_tenants(&[1, 2], &["acme"]).await;
    let id = site.directory().cached_id("acme").unwrap();
    site.stop(&[2]).await;

    let destroy = format!("destroy-group {id} --yes");
    site.run(&destroy, 1, "quorum").await;
    assert!(site.host(1).node(id).is_some());

    site.run(&format!("{destroy} --accept-loss"), 0, "acted alone")
        .await;
}

#[tokio::test]
async fn a_rejected_removal_leaves_every_host_active_and_a_retired_one_is_not_ready() {
    let site = Site::with_tenants(&[1, 2, 3], &[]).await;

    site.run("hosts remove 1 2 3", 1, "nothing was done").await;
    assert!(
        site.directory()
            .hosts()
            .iter()
            .all(|it| !it.state.is_removed())
    );

    site.run("hosts remove 3", 0, "retired").await;
    site.comes_to("status --json", 0, "host 3 was removed")
        .await;
}

#[tokio::test]
async fn a_group_is_not_called_absent_without_the_cluster_directory() {
    let site = Site::with_tenants(&[1], &[]).await;
    let unknown = GroupId::new(7);
    assert_eq!(site.admin(1).absence(unknown).await.status(), 404);

    let directory = site.directory().report().await.group.unwrap();
    site.host(1).erase(GroupId::new(directory)).await.unwrap();
    site.comes_to("status", 1, "hosts rebuild").await;
    assert_eq!(site.admin(1).absence(unknown).await.status(), 503);
}

#[tokio::test]
async fn a_host_tells_its_cluster_although_its_directory_is_not_ready() {
    let mut site = Site::in_zones(&["", "", ""]).await;
    let directory = site.directory().report().await.group.unwrap();
    site.stop(&[2, 3]).await;

    let report = async || site.get(1, "/host").await.1;
    let host = until(report, |host| host["directory"].is_null()).await;
    assert_eq!(host["unready_directory"], directory);
}

#[tokio::test]
async fn hosts_of_two_clusters_are_neither_backed_up_nor_changed() {
    let site = Site::with_tenants(&[1], &["acme"]).await;
    let mut empty = Site::with_tenants(&[2], &[]).await;
    let acme = site.directory().cached_id("acme").unwrap();
    let nodes = format!("--nodes {},{}", empty.url(2), site.url(1));

    for command in [
        "backup folder".to_owned(),
        format!("backup file --group {acme}"),
        format!("snapshot --group {acme}"),
        format!("destroy-group {acme} --yes"),
        "create-group globex".to_owned(),
        "drain 1".to_owned(),
    ] {
        let rejection = "nothing was done: there are several cluster directories";
        site.run(&format!("{command} {nodes}"), 1, rejection).await;
    }
    assert!(!site.place.path("folder").exists());

    empty.stop(&[2]).await;
    site.run(&format!("backup folder {nodes}"), 0, "1 of 1")
        .await;
}
