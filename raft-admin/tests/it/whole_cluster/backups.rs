//! The backup of a cluster, and its restore.

use std::fs;
use std::path::Path;

use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use raft_admin::cluster::{NewPlacedGroup, RecordState};
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_core::units::HumanDuration;
use tokio::net::TcpSocket;

use crate::common::{output_of, raftctl, says, until};
use crate::host_directories::{create, write};
use crate::site::Site;

/// Three hosts with the folder `saved`: two tenants, the pinned group 0, and the destroyed group 9.
async fn backed_up() -> Site {
    let site = Site::with_tenants(&[1, 2, 3], &["acme", "a/../é"]).await;
    create(site.host(1), 0, 2).await;
    write(site.host(1), 0, "pinned".into()).await;
    let gone = GroupId::new(9);
    site.directory()
        .create(NewPlacedGroup::with_id(gone, "gone"))
        .await
        .unwrap();
    until(async || site.directory().destroy(gone).await, Result::is_ok)
        .await
        .unwrap();
    for id in 1..=3 {
        until(async || site.host(id).node(gone), Option::is_none).await;
    }
    site.run("backup saved --dry-run", 0, "3 of 3 groups have work")
        .await;
    assert!(!site.place.path("saved").exists());
    site.run("backup saved", 0, "groups backed up: 3 of 3")
        .await;
    site
}

async fn has_all_groups(site: &Site) {
    for (group, state) in [("acme", "acme"), ("a/../é", "a/../é"), ("0", "pinned")] {
        assert_eq!(site.state(group).await, state);
    }
    assert_eq!(site.record(0).await.label, "shard\u{a0}0");
    assert_eq!(site.record(9).await.state, RecordState::Destroyed);
    assert_eq!(
        site.directory()
            .find("acme")
            .await
            .unwrap()
            .unwrap()
            .replicas,
        Some(3)
    );
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[tokio::test]
async fn one_command_restores_a_cluster_onto_a_different_number_of_new_hosts() {
    let mut site = backed_up().await;
    site.run("backup saved", 1, "already has a complete backup")
        .await;
    site.run("backup saved/g0.backup", 1, "is not a folder")
        .await;
    site.run("restore saved --group acme", 1, "--groups in place of")
        .await;
    site.run("backup 1", 1, "is not empty").await;
    site.run("inspect saved", 0, "groups intact: 3 of 3").await;
    site.stop(&[1, 2, 3]).await;
    site.start(&[4, 5, 6, 7]).await;
    site.run("restore saved", 0, "would be created and restored")
        .await;
    assert_eq!(site.directory().report().await.groups, 0);
    site.run("restore saved --yes", 0, "groups restored: 4 of 4")
        .await;
    has_all_groups(&site).await;
    let pinned = site.record(0).await;
    assert_eq!((pinned.replicas, pinned.voters.len()), (None, 2));
}

/// Answers as a host that is too old for these routes.
async fn hide_routes(request: Request, next: Next) -> Result<Response, StatusCode> {
    let path = request.uri().path();
    let routes = ["/directory/restores", "/directory/roster", "/check-restore"];
    if routes.iter().any(|route| path.contains(route)) {
        return Err(StatusCode::NOT_FOUND);
    }
    Ok(next.run(request).await)
}

/// Answers as a host does whose cluster has a member that has never told its version.
async fn reject_reservations(request: Request, next: Next) -> Result<Response, Problem> {
    if request.method() == Method::POST && request.uri().path().contains("/directory/restores") {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "upgrade_needed",
            &"upgrade host 5",
        ));
    }
    Ok(next.run(request).await)
}

#[tokio::test]
async fn a_host_of_an_unknown_version_does_not_make_a_restore_publish_empty_groups() {
    let mut site = backed_up().await;
    site.stop(&[1, 2, 3]).await;
    site.wrap_api = |api| api.layer(from_fn(reject_reservations));
    site.start(&[4, 5, 6]).await;

    site.run("restore saved --yes", 1, "upgrade host 5").await;
    assert_eq!(site.directory().find("acme").await.unwrap(), None);
}

#[tokio::test]
async fn hosts_that_are_too_old_for_a_command_are_told_to_upgrade() {
    let mut site = backed_up().await;
    site.stop(&[1, 2, 3]).await;
    site.wrap_api = |api| api.layer(from_fn(hide_routes));
    site.start(&[4, 5, 6]).await;
    site.set("acme", "new").await;

    for command in [
        "restore saved --yes",
        "restore saved/g0.backup --group acme --dry-run",
        "hosts add 7",
    ] {
        site.run(command, 1, "upgrade to 0.1.8 first").await;
    }
}

#[tokio::test]
async fn a_backup_of_the_first_format_is_restored_onto_one_host_of_a_different_cluster() {
    let mut site = Site::on_files();
    site.name = "drill";
    site.start(&[1]).await;
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/cluster-backup-1");
    copy_files(&fixture, &site.place.path("saved"));
    site.run("restore saved --yes", 1, "add --any-cluster")
        .await;
    assert_eq!(site.directory().report().await.groups, 0);
    site.run("restore saved --yes --any-cluster", 0, "4 of 4")
        .await;
    has_all_groups(&site).await;
}

#[tokio::test]
#[ignore = "writes the folder that FIXTURES names"]
async fn the_fixture_of_a_cluster_backup_is_written() {
    let to = std::env::var("FIXTURES").unwrap();
    copy_files(&backed_up().await.place.path("saved"), Path::new(&to));
}

#[tokio::test]
async fn a_repeated_restore_keeps_the_writes_to_groups_that_it_has_done() {
    let site = backed_up().await;
    let acme = site.set("acme", "wrong").await;
    let file = site.place.path("saved/g0.backup");
    let intact = fs::read(&file).unwrap();
    fs::copy(site.place.path(format!("saved/g{acme}.backup")), &file).unwrap();
    site.run("inspect saved", 1, "belongs to a different group")
        .await;
    site.run("restore saved --yes", 1, "not done for 1 of 4")
        .await;
    assert_eq!(site.state("acme").await, "acme");

    site.set("acme", "later").await;
    fs::write(&file, intact).unwrap();
    site.run("restore saved --yes --groups 0", 0, "restored: 1 of 1")
        .await;
    site.run("restore saved --yes", 0, "0 of 3; 3 needed nothing")
        .await;
    assert_eq!(site.state("acme").await, "later");
    site.run(
        "restore saved --yes --groups name=acme",
        0,
        "restored: 1 of 1",
    )
    .await;
    assert_eq!(site.state("acme").await, "acme");
}

#[tokio::test]
async fn a_restore_pins_only_the_groups_that_it_has_created() {
    let site = backed_up().await;
    site.run("place --replicas 2 --groups 0", 0, "1 of 1").await;
    site.run("restore saved --yes --groups 0", 0, "1 of 1")
        .await;
    assert_eq!(site.record(0).await.replicas, Some(2));
}

#[tokio::test]
async fn a_restore_neither_overwrites_nor_deletes_a_different_group() {
    let mut site = backed_up().await;
    site.stop(&[1, 2, 3]).await;
    site.start(&[4]).await;
    for id in [0, 9] {
        site.directory()
            .create(NewPlacedGroup::with_id(GroupId::new(id), "other"))
            .await
            .unwrap();
        write(site.host(4), id, "other".into()).await;
    }
    let said = site
        .run(
            "restore saved --yes",
            1,
            "group 0: it has the label \"other\"",
        )
        .await;
    assert!(said.contains("group 9: it exists"), "{said}");
    assert!(!said.contains("lose what was written"), "{said}");
    assert_eq!([site.state("0").await, site.state("9").await], ["other"; 2]);

    site.run("restore saved --yes", 1, "group 0: it has the label")
        .await;
    site.run("restore saved/g0.backup --group 0 --yes", 0, "")
        .await;
    site.run("wait", 0, "healthy").await;
}

#[tokio::test]
async fn a_group_on_a_dead_host_fails_the_backup_and_is_restored_from_an_earlier_one() {
    let mut site = Site::with_tenants(&[1, 2, 3], &["acme"]).await;
    create(site.host(1), 7, 1).await;
    write(site.host(1), 7, "seven".into()).await;
    site.record(7).await;
    site.await_directory_voters(3).await;
    site.stop(&[1]).await;
    site.run("verify --groups 7 --dry-run", 1, "group 7: no replica runs")
        .await;
    site.state("acme").await;
    site.run("backup saved --within 1s", 1, "group 7: no replica runs")
        .await;
    site.run("inspect saved", 1, "group 7: the folder has no backup")
        .await;
    site.start(&[1]).await;
    site.run("backup saved", 0, "1 of 2; 1 needed nothing")
        .await;

    site.run("forget-group 8 --yes", 1, "8").await;
    site.stop(&[1]).await;
    until(
        async || site.directory().report().await.unreachable.count,
        |it| *it == 1,
    )
    .await;
    site.run("forget-group 7", 0, "add --yes").await;
    site.comes_to("forget-group --unreachable", 0, "1 of 1 groups have work")
        .await;
    site.run("forget-group 7 --yes", 0, "forgotten: 1 of 1")
        .await;
    site.run("restore saved --groups 7 --yes", 0, "1 of 1")
        .await;
    assert_eq!(site.state("7").await, "seven");
}

pub(super) fn scheduled(site: &mut Site) {
    site.backups.directory = Some(site.place.path("saved"));
    site.backups.every = HumanDuration::from_millis(1_000);
}

pub(super) async fn delete(site: &Site, name: &str) {
    let id = site.directory().cached_id(name).unwrap();
    until(async || site.directory().destroy(id).await, Result::is_ok)
        .await
        .unwrap();
}

/// Waits until a complete file in the folder has this text.
pub(super) async fn await_file(site: &Site, folder: &str, text: &str) {
    let has_it = async || {
        let files = fs::read_dir(site.place.path(folder))
            .into_iter()
            .flatten()
            .flatten();
        let mut files = files
            .map(|it| it.path())
            .filter(|it| it.extension().is_some_and(|it| it != "incomplete"));
        files.any(|file| fs::read_to_string(file).is_ok_and(|it| it.contains(text)))
    };
    until(has_it, |it| *it).await;
}

#[tokio::test]
async fn scheduled_backups_restore_a_cluster_and_on_request_a_destroyed_tenant() {
    let mut site = Site::on_files();
    scheduled(&mut site);
    site.start(&[1]).await;
    for (name, state) in [
        ("acme", "first state"),
        ("acme", "second state"),
        ("globex", "its state"),
    ] {
        let id = site.set(name, state).await;
        await_file(&site, &format!("saved/g{id}"), state).await;
    }
    site.run("destroy-group globex --yes", 0, "deleted").await;
    await_file(&site, "saved", "\"destroyed\": [\n").await;
    site.stop(&[1]).await;
    let names = fs::read_dir(site.place.path("saved")).unwrap().flatten();
    let names = names.map(|it| it.file_name().into_string().unwrap());
    let manifest = names.filter(|it| it.ends_with(".json")).max().unwrap();

    site.start(&[2, 3]).await;
    site.run("restore saved --yes", 0, "2 of 2").await;
    assert_eq!(site.state("acme").await, "second state");
    assert_eq!(site.directory().find("globex").await.unwrap(), None);

    // The new cluster writes into the same folders, so each of the two has a backup of the tenant there.
    let id = site.set("acme", "third state").await;
    await_file(&site, &format!("saved/g{id}"), "third state").await;
    site.run("inspect saved", 0, "intact: 2 of 2").await;
    let restore = format!("restore saved/{manifest} --yes --groups");
    site.run(&format!("{restore} name=*"), 0, "1 of 1").await;
    assert_eq!(site.state("acme").await, "second state");
    site.run(&format!("{restore} name=globex"), 0, "1 of 1")
        .await;
    assert_eq!(site.state("globex").await, "its state");
}

#[tokio::test]
async fn the_events_of_hosts_give_the_reason_for_a_failed_backup() {
    let mut site = Site::on_files();
    scheduled(&mut site);
    fs::create_dir(site.place.path("saved")).unwrap();
    fs::write(site.place.path("saved/g3"), "").unwrap();
    site.start(&[1]).await;
    create(site.host(1), 3, 1).await;
    create(site.host(1), 4, 1).await;
    until(
        async || site.run("events", 0, "").await,
        |it| it.contains("group 3"),
    )
    .await;
    site.run("events --group 3", 0, "backup_failed").await;
    site.run("events --groups 1-3 --json", 0, "backup_failed")
        .await;
    assert_eq!(site.run("events --groups 4", 0, "").await, "");
}

#[tokio::test]
async fn a_restore_warns_of_the_groups_that_it_overwrites() {
    let site = backed_up().await;
    site.run("restore saved --yes", 0, "written since the backup: 3")
        .await;
}

#[tokio::test]
async fn hosts_that_are_gone_are_not_blamed_on_a_flag() {
    // A socket that does not listen keeps its port, and refuses connections.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}/raft", socket.local_addr().unwrap());
    for words in ["restore cluster-backup-1", "verify --dry-run"] {
        let mut command = raftctl(&format!("{words} --nodes {url}"));
        command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures"));
        says(&output_of(command).await, 1, &url);
    }
}

#[tokio::test]
async fn a_name_is_restored_into_a_group_whose_id_the_backup_has_as_destroyed() {
    let mut site = Site::with_tenants(&[1], &["acme"]).await;
    delete(&site, "acme").await;
    site.set("acme", "second").await;
    site.run("backup saved", 0, "").await;

    site.stop(&[1]).await;
    site.start(&[2]).await;
    site.set("acme", "empty").await;
    site.run("restore saved --yes", 0, "").await;
    assert_eq!(site.state("acme").await, "second");
}

#[tokio::test]
async fn the_totals_of_a_restore_leave_out_the_deleted_predecessors_of_a_name() {
    let mut site = Site::with_tenants(&[1], &[]).await;
    let predecessor = site.set("acme", "first").await;
    delete(&site, "acme").await;
    site.set("acme", "second").await;
    site.run("backup saved", 0, "1 of 1").await;

    site.stop(&[1]).await;
    site.start(&[2]).await;
    site.run("restore saved", 0, "1 of 1 groups have work")
        .await;
    site.run("restore saved --yes", 0, "restored: 1 of 1").await;
    assert_eq!(site.record(predecessor).await.state, RecordState::Destroyed);
}
