//! Restores among several names, and the reservations of unfinished ones. `scheduled_backups` has the rules for one group.

use std::fs;
use std::time::{Duration, SystemTime};

use raft_cluster::internal::cluster::{
    NewRestore, PendingGroup, RestoreStep, RestoreTarget, Subject,
};
use raft_core::id::LogId;
use raft_core::units::HumanDuration;
use serde_json::Value;

use super::backups::{await_file, delete, scheduled};
use crate::common::until;
use crate::host_directories::write;
use crate::site::Site;

/// One host with a schedule, which has saved these tenants. The state of each is `old NAME`.
pub(super) async fn with_schedule(names: &[&str]) -> Site {
    let mut site = Site::on_files();
    scheduled(&mut site);
    site.start(&[1]).await;

    for name in names {
        save(&site, name, &format!("old {name}")).await;
    }
    site
}

/// Sets the state of a tenant, and returns the time of its backup once that second is over.
pub(super) async fn save(site: &Site, name: &str, state: &str) -> String {
    let id = site.set(name, state).await;
    await_file(site, &format!("saved/g{id}"), state).await;
    await_file(site, "saved", &site.record(id).await.bootstrap_id.unwrap()).await;

    let listing = site
        .run(&format!("backups saved --groups {name} --json"), 0, "")
        .await;
    let listing: Value = serde_json::from_str(&listing).unwrap();
    let newest = listing["backups"].as_array().unwrap().last().unwrap();
    let time = newest["time"].as_str().unwrap();

    let end = humantime::parse_rfc3339(time).unwrap() + Duration::from_secs(1);
    #[expect(
        clippy::disallowed_methods,
        reason = "backups have the date of the system"
    )]
    let date = async || SystemTime::now();
    until(date, |now| *now >= end).await;
    time.to_owned()
}

async fn lose_everything(site: &mut Site) {
    site.stop(&[1]).await;
    site.start(&[2]).await;
}

#[tokio::test]
async fn a_deletion_is_undone_although_the_name_has_a_successor() {
    let site = with_schedule(&["globex"]).await;
    let before = save(&site, "acme", "its data").await;
    delete(&site, "globex").await;
    delete(&site, "acme").await;
    save(&site, "acme", "the successor").await;

    site.run("backups saved --groups acme", 0, "deleted by")
        .await;
    site.run(
        "restore saved --groups acme --yes",
        1,
        &format!("`--at {before}`"),
    )
    .await;

    site.run(&format!("restore saved --at {before} --yes"), 0, "2 of 2")
        .await;
    assert_eq!(site.state("acme").await, "its data");
    assert_eq!(site.state("globex").await, "old globex");
}

#[tokio::test]
async fn a_tenant_that_was_restored_first_keeps_its_writes_and_hides_no_other() {
    let mut site = with_schedule(&["acme", "globex"]).await;
    lose_everything(&mut site).await;
    site.run("restore saved --groups acme --yes", 0, "1 of 1")
        .await;
    save(&site, "acme", "saved again").await;
    site.set("acme", "latest write").await;

    site.run("restore saved --yes", 0, "were restored already")
        .await;
    assert_eq!(site.state("acme").await, "latest write");
    assert_eq!(site.state("globex").await, "old globex");
}

#[tokio::test]
async fn a_tenant_that_a_client_has_created_after_the_loss_does_not_pass_for_the_lost_one() {
    let mut site = with_schedule(&["acme"]).await;
    let last = save(&site, "globex", "old globex").await;
    lose_everything(&mut site).await;
    save(&site, "acme", "the successor").await;

    site.run("restore saved --yes", 1, "`--from ID`").await;
    site.run(&format!("restore saved --at {last} --yes"), 0, "2 of 2")
        .await;
    assert_eq!(site.state("acme").await, "old acme");
}

#[tokio::test]
async fn the_destination_in_a_hosts_file_is_restored_without_an_intact_manifest() {
    let mut site = with_schedule(&["acme"]).await;
    lose_everything(&mut site).await;
    for entry in fs::read_dir(site.place.path("saved")).unwrap().flatten() {
        if entry.path().is_file() {
            fs::write(entry.path(), "{").unwrap();
        }
    }
    fs::write(
        site.place.path("2.toml"),
        "id = 2\nbackup.directory = 'saved'",
    )
    .unwrap();

    site.run("restore 2.toml --yes", 0, "a manifest is ignored")
        .await;
    assert_eq!(site.state("acme").await, "old acme");
}

#[tokio::test]
async fn the_schedule_skips_a_reserved_group_and_saves_each_restored_state() {
    let mut site = Site::with_tenants(&[1], &[]).await;
    let id = site.set("acme", "of monday").await;
    site.run("backup monday", 0, "").await;
    site.set("acme", "of tuesday").await;
    site.run("backup tuesday", 0, "").await;
    site.set("globex", "its state").await;
    site.run("backup other --groups globex", 0, "").await;

    scheduled(&mut site);
    site.backups.every = HumanDuration(Duration::from_secs(1 << 40));
    lose_everything(&mut site).await;
    site.interrupt_restore("acme", id).await;
    site.run("restore other --yes", 0, "1 of 1").await;
    await_file(&site, "saved", "globex").await;
    assert!(!site.place.path(format!("saved/g{id}")).exists());

    for day in ["tuesday", "monday"] {
        site.run(&format!("restore {day} --yes"), 0, "1 of 1").await;
        await_file(&site, &format!("saved/g{id}"), day).await;
    }
}

#[tokio::test]
async fn a_name_without_its_backup_stays_reserved_until_the_restore_is_cancelled() {
    let mut site = Site::with_tenants(&[1], &["globex"]).await;
    let acme = site.set("acme", "acme").await;
    site.run("backup saved", 0, "").await;
    fs::remove_file(site.place.path(format!("saved/g{acme}.backup"))).unwrap();
    lose_everything(&mut site).await;

    site.run("restore saved --yes", 1, "answer 503").await;
    assert_eq!(fs::read_dir(site.place.path("saved")).unwrap().count(), 2);
    site.run("status", 1, "saved`").await;
    site.run("backup next", 1, "a restore is unfinished").await;
    site.run("restore saved --at latest --yes", 1, "a different restore")
        .await;

    site.run("restore --cancel", 0, "would stay unrestored")
        .await;
    let problem = site.directory().get_or_create("acme").await.unwrap_err();
    assert_eq!(problem.status(), 503);

    site.run("restore --cancel --yes", 0, "given up: 1 of 1")
        .await;
    assert_eq!(site.directory().find("acme").await, Ok(None));
    assert_eq!(site.state("globex").await, "globex");
    site.run("wait", 0, "healthy").await;
}

#[tokio::test]
async fn a_cancellation_sets_the_replicas_of_a_new_group_aside() {
    let mut site = Site::with_tenants(&[1], &[]).await;
    let id = site.set("acme", "acme").await;
    site.stop(&[1]).await;
    site.start(&[2, 3, 4]).await;

    site.interrupt_restore("acme", id).await;
    let voters = site.record(id).await.voters;
    for voter in &voters {
        write(site.host(*voter), id, "the only copy".into()).await;
    }

    site.run("restore --cancel --yes", 0, "given up: 1 of 1")
        .await;
    until(
        async || site.directory().find("acme").await,
        |it| *it == Ok(None),
    )
    .await
    .unwrap();
    for voter in voters {
        let copies = async || site.host(voter).copies(0).await.unwrap();
        until(copies, |all| all.iter().any(|it| it.group.get() == id)).await;
    }
}

#[tokio::test]
async fn a_corrupt_backup_leaves_its_group_serving() {
    let site = Site::with_tenants(&[1], &[]).await;
    let acme = site.set("acme", "acme").await;
    site.run("backup saved", 0, "").await;
    fs::write(site.place.path(format!("saved/g{acme}.backup")), "?").unwrap();

    site.run("restore saved --yes", 1, "corrupt").await;
    assert_eq!(site.state("acme").await, "acme");
    assert_eq!(site.directory().report().await.restores, []);
}

#[tokio::test]
async fn an_upload_that_loses_its_reservation_has_an_unknown_outcome() {
    let site = Site::with_tenants(&[1], &[]).await;
    let id = site.set("acme", "acme").await;
    site.interrupt_restore("acme", id).await;

    let directory = site.directory();
    let restore = directory.restores().list().await.unwrap()[0].id;
    let node = site.node(1, id);
    let work = Box::pin(async {
        let cancel = RestoreStep::Cancel(vec![Subject::of(id, "acme")]);
        directory.step_restore(restore, cancel).await?;
        Ok(LogId::default())
    });
    let loaded = directory.restores().load(None, &node, work).await;

    assert_eq!(loaded.unwrap_err().code, "unknown");
}

impl Site {
    /// Leaves a restore that has created this group, and has not loaded its backup.
    async fn interrupt_restore(&self, name: &str, id: u64) {
        let directory = self.directory();
        directory.ready().await.unwrap();
        let new = NewRestore::new(name.to_owned(), String::new(), false);
        let restore = directory.restores().begin(new).await.unwrap().id;

        let group = PendingGroup::new(Subject::of(id, name), 0);
        for step in [RestoreStep::Reserve(vec![group]), RestoreStep::Seal] {
            directory.step_restore(restore, step).await.unwrap();
        }

        let target = RestoreTarget::new(id, name.to_owned(), None, false);
        let prepare = async || directory.restores().prepare(restore, target.clone()).await;
        until(prepare, Result::is_ok).await.unwrap();
    }
}
