//! The deletion or the restore of a tenant is undone, although the schedule's own backup is old.

use std::fs;

use raft_admin::cluster::NewPlacedGroup;
use raft_core::id::GroupId;
use serde_json::json;

use super::backups::{await_file, scheduled};
use crate::common::until;
use crate::host_directories::write;
use crate::site::Site;

/// Hosts with a schedule whose interval outlasts the test.
async fn with_rare_schedule(hosts: &[u64]) -> Site {
    let mut site = Site::on_files();
    scheduled(&mut site);
    site.backups.every = "1000years".parse().unwrap();
    site.start(hosts).await;
    site.directory().ready().await.unwrap();
    site
}

#[tokio::test]
async fn a_deleted_tenant_returns_with_its_last_write_and_the_event_names_it() {
    let site = with_rare_schedule(&[1]).await;
    let id = site.set("acme", "its last write").await;

    site.run(
        "destroy-group acme --yes",
        0,
        "stays in each host's shared log",
    )
    .await;
    let event = format!("group_deleted: group {id} (\"acme\") is destroyed");
    site.comes_to("events", 0, &event).await;

    site.run("restore saved --groups acme --yes", 0, "1 of 1")
        .await;
    assert_eq!(site.state("acme").await, "its last write");
    assert!(
        !site.place.path("saved/replaced").exists(),
        "the restore has created the group, so it has replaced nothing"
    );
}

#[tokio::test]
async fn a_deleted_group_without_a_name_is_rejected_and_returns_under_a_new_id() {
    let site = with_rare_schedule(&[1]).await;
    let create = async |id| {
        let new = NewPlacedGroup::with_id(GroupId::new(id), "");
        site.directory().create(new).await.unwrap();
    };

    create(7).await;
    write(site.host(1), 7, "its last write".into()).await;
    site.run("destroy-group 7 --yes", 0, "deleted").await;

    for flag in ["--dry-run", "--yes"] {
        let restore = format!("restore saved --groups 7 {flag}");
        site.run(&restore, 1, "use `create-group` with a new id")
            .await;

        let (_, restores) = site.get(1, "/directory/restores").await;
        assert_eq!(restores, json!([]), "after {flag}");
    }

    let files = fs::read_dir(site.place.path("saved/g7")).unwrap();
    let newest = files
        .map(|it| it.unwrap().path())
        .filter(|file| file.extension().is_some_and(|it| it == "backup"))
        .max()
        .unwrap();
    create(8).await;

    let restore = format!("restore {} --group 8 --yes", newest.display());
    site.run(&restore, 0, "").await;
    site.run("backup copy.backup --group 8", 0, "").await;

    let copy = fs::read_to_string(site.place.path("copy.backup")).unwrap();
    assert!(copy.contains("its last write"), "{copy}");
}

#[tokio::test]
async fn a_host_without_a_replica_has_a_different_one_take_the_last_backup() {
    let site = with_rare_schedule(&[1, 2]).await;
    let mut new = NewPlacedGroup::named("acme");
    new.replicas = Some(1);
    let group = site.directory().create(new).await.unwrap();
    let holder = group.voters[0];
    write(site.host(holder), group.id, "its last write".into()).await;

    let other = site.admin(3 - holder).directory().unwrap();
    let destroy = async || other.destroy(GroupId::new(group.id)).await;
    until(destroy, Result::is_ok).await.unwrap();

    await_file(&site, &format!("saved/g{}", group.id), "its last write").await;
    site.run("events", 0, "is backed up before its destruction")
        .await;
}
