//! The deletion or the restore of a tenant is undone, although the schedule's own backup is old.

use std::fs;
use std::time::{Duration, SystemTime};

use raft_admin::cluster::NewPlacedGroup;
use raft_core::host::GroupError;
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

#[tokio::test]
async fn a_group_is_not_destroyed_while_no_voter_can_back_it_up() {
    let mut site = with_rare_schedule(&[1]).await;
    let mut new = NewPlacedGroup::named("acme");
    new.replicas = Some(1);
    let id = site.directory().create(new).await.unwrap().id;
    write(site.host(1), id, "its last write".into()).await;
    site.run("pin --groups acme", 0, "").await;

    // As while a schedule is rolled out, or while a host has not started its admin API yet.
    let schedule = std::mem::take(&mut site.backups);
    site.stop(&[1]).await;
    site.start(&[1]).await;
    site.backups = schedule;
    site.start(&[2]).await;

    let directory = site.admin(2).directory().unwrap();
    let destroy = async || {
        let within = Duration::from_secs(1);
        let problem = directory.destroy_within(GroupId::new(id), within).await;
        problem.unwrap_err().to_string()
    };
    until(destroy, |text| text.contains("no voter can back it up")).await;
    assert_eq!(site.state("acme").await, "its last write");
}

/// Puts a file in the place of a folder, so that no backup can be written there.
async fn block(site: &Site, folder: &str) {
    let path = site.place.path(folder);
    fs::create_dir_all(path.parent().unwrap()).unwrap();

    // The schedule may be writing there.
    let replace = async || {
        let _ = fs::remove_dir_all(&path);
        fs::write(&path, "a file is in the way")
    };
    until(replace, Result::is_ok).await.unwrap();
}

/// Creates a tenant whose last backups the destination cannot take. Its backup `old.backup` lacks its last write.
async fn tenant_without_destination(site: &Site) -> u64 {
    let id = site.set("acme", "old").await;
    site.run("backup old.backup --group acme", 0, "").await;
    site.set("acme", "its last write").await;

    block(site, &format!("saved/g{id}")).await;
    block(site, "saved/replaced").await;
    id
}

#[tokio::test]
async fn a_host_keeps_a_replaced_or_deleted_state_if_its_last_backup_fails() {
    let site = with_rare_schedule(&[1]).await;
    tenant_without_destination(&site).await;

    let restore = "restore old.backup --group acme --yes";
    let output = site.run(restore, 0, "Node 1 keeps the state").await;
    assert_eq!(site.state("acme").await, "old");

    let mut words = output.split_whitespace();
    let file = words.find(|word| word.contains("1/last-backups/replaced/"));
    let undo = format!("restore {} --group acme --yes", file.unwrap());
    site.run(&undo, 0, "").await;

    site.run("destroy-group acme --yes", 0, "1/last-backups/g")
        .await;
    site.run("restore 1/last-backups --groups acme --yes", 0, "1 of 1")
        .await;
    assert_eq!(site.state("acme").await, "its last write");
}

#[tokio::test]
async fn a_state_that_can_be_saved_nowhere_is_lost_only_on_request() {
    let site = with_rare_schedule(&[1]).await;
    let id = GroupId::new(tenant_without_destination(&site).await);
    block(&site, "1/last-backups").await;

    for command in [
        "restore old.backup --group acme --yes",
        "destroy-group acme --yes",
    ] {
        site.run(command, 1, "could not be saved").await;
    }
    let error = site.host(1).destroy(id).await.unwrap_err();
    assert!(matches!(error, GroupError::StateNotSaved { .. }), "{error}");
    assert_eq!(site.state("acme").await, "its last write");

    site.run("destroy-group acme --accept-loss --yes", 0, "deleted")
        .await;
    assert!(site.host(1).node(id).is_none());
}

/// Restarts host 1 with a `disk_reserve` of twice the free space.
#[cfg(target_os = "linux")]
async fn run_short_of_space(site: &mut Site) {
    let free = raft_core::store::free_bytes(&site.place.path("1"));
    site.stop(&[1]).await;
    site.config.disk_reserve = 2 * free.unwrap().unwrap();
    site.start(&[1]).await;
    site.directory().ready().await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn only_the_last_backup_of_a_destruction_uses_the_disk_reserve() {
    let mut site = with_rare_schedule(&[1]).await;

    // A snapshot of less than 1 MiB is always taken.
    let state = format!("{}its last write", " ".repeat(2 << 20));
    let id = site.set("acme", &state).await;
    site.run("snapshot --group acme", 0, "").await;

    // The election after the restart adds an entry, so the last backup needs a new snapshot.
    run_short_of_space(&mut site).await;
    site.comes_to("snapshot --group acme", 1, "disk_reserve")
        .await;
    site.run("destroy-group acme --yes", 0, "deleted").await;
    await_file(&site, &format!("saved/g{id}"), "its last write").await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_restore_without_room_saves_no_state_and_names_the_kept_ones() {
    let mut site = with_rare_schedule(&[1]).await;
    let id = tenant_without_destination(&site).await;
    let restore = "restore old.backup --group acme --yes";
    site.run(restore, 0, "Node 1 keeps the state").await;

    run_short_of_space(&mut site).await;
    site.comes_to(restore, 1, "1/last-backups, which you may move")
        .await;

    let node = site.host(1).node(GroupId::new(id)).unwrap();
    let (backup, data) = node.create_backup().await.unwrap();
    let error = node.restore_backup(backup, data).await.unwrap_err();
    assert!(error.to_string().contains("the restore needs"), "{error}");
}

#[tokio::test]
async fn a_kept_state_expires_also_without_a_schedule() {
    let mut site = Site::with_tenants(&[1], &[]).await;
    site.stop(&[1]).await;

    fs::create_dir(site.place.path("1/last-backups")).unwrap();
    let path = site.place.path("1/last-backups/old.backup");
    let file = fs::File::create(&path).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();

    site.start(&[1]).await;
    until(async || path.exists(), |exists| !exists).await;
}
