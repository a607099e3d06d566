//! The plan of a restore tells whose backups it takes, whether it sees all of them, and whether it can finish.

use std::fs;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use raft_admin::server::Problem;

use super::backups::scheduled;
use super::restores::{save, with_schedule};
use crate::common::{output_of, raftctl, says, until};
use crate::site::Site;

#[tokio::test]
async fn production_is_asked_before_it_takes_the_backups_of_a_drill() {
    let mut site = with_schedule(&["acme"]).await;
    let production = site.directory().report().await.group.unwrap();
    site.stop(&[1]).await;

    site.start(&[2]).await;
    let plan = format!("those of {production} (a different cluster)");
    site.run("restore saved --yes", 0, &plan).await;
    save(&site, "acme", "of the drill").await;
    save(&site, "trial", "only in the drill").await;
    site.stop(&[2]).await;

    site.start(&[1]).await;
    site.set("acme", "a mistake").await;
    let own = format!("{production} (this cluster)");
    site.run("restore saved --groups acme --yes", 1, &own).await;
    site.run("restore saved --at latest --yes", 1, "--from ID")
        .await;
    assert_eq!(site.state("acme").await, "a mistake");

    let listed = format!("cluster {production}");
    site.run("backups saved", 0, &listed).await;
    let restore = format!("restore saved --from {production} --yes");
    site.run(&restore, 0, "are left out: \"trial\"").await;
    assert_ne!(site.state("acme").await, "of the drill");
    assert_eq!(site.directory().find("trial").await, Ok(None));
}

#[tokio::test]
async fn the_status_and_a_restore_tell_that_each_host_has_its_own_destination() {
    let mut site = Site::with_tenants(&[1, 2], &["acme"]).await;
    scheduled(&mut site);
    for id in [1, 2] {
        site.stop(&[id]).await;
        site.backups.directory = Some(site.place.path(format!("disk{id}")));
        site.start(&[id]).await;
    }
    site.run("wait", 0, "healthy").await;
    let status = async || site.raftctl(1, "status").await.stdout;
    let warning = "host 1 does not share its backup destination with host 2";
    until(status, |it| String::from_utf8_lossy(it).contains(warning)).await;

    let id = site.set("acme", "its state").await;
    let has_backup = |host: &u64| {
        let files = fs::read_dir(site.place.path(format!("disk{host}/g{id}")));
        let mut files = files.into_iter().flatten().flatten();
        files.any(|it| it.path().extension().is_some_and(|it| it == "backup"))
    };
    let writer = until(
        async || [1, 2].into_iter().find(has_backup),
        Option::is_some,
    )
    .await;
    let own = format!("disk{}", writer.unwrap());
    let other = format!("disk{}", 3 - writer.unwrap());

    for command in ["restore", "backups"] {
        let output = site.raftctl(1, &format!("{command} {own}")).await;
        says(&output, 0, "only a part of the backups");
    }

    for entry in fs::read_dir(site.place.path(other)).unwrap().flatten() {
        if entry.path().extension().is_some_and(|it| it == "mark") {
            fs::copy(entry.path(), site.place.path(&own).join(entry.file_name())).unwrap();
        }
    }
    let listing = site.run(&format!("backups {own}"), 0, "acme").await;
    assert!(!listing.contains("only a part"), "{listing}");
}

/// Answers as the leader of a state machine with placeholders does while a voter is down.
async fn reject_checks(request: Request, next: Next) -> Result<Response, Problem> {
    if request.uri().path().ends_with("/check-restore") {
        let reason = "voter 3 is down or behind";
        return Err(Problem::new(StatusCode::CONFLICT, "refused", &reason));
    }
    Ok(next.run(request).await)
}

/// Three hosts with the backup `saved` of a tenant, which has a later write.
async fn backed_up(mut site: Site) -> Site {
    site.start(&[1, 2, 3]).await;
    site.directory().ready().await.unwrap();
    site.await_directory_voters(3).await;

    site.set("acme", "saved").await;
    site.run("backup saved", 0, "1 of 1").await;
    site.set("acme", "later").await;
    site
}

#[tokio::test]
async fn a_restore_that_needs_a_silent_host_changes_nothing() {
    let mut site = Site::on_files();
    site.wrap_api = |api| api.layer(from_fn(reject_checks));
    let mut site = backed_up(site).await;
    site.run("restore saved", 1, "voter 3 is down").await;

    site.run("backup file --group acme", 0, "wrote").await;
    site.run("restore file --group acme --dry-run", 1, "voter 3 is down")
        .await;

    site.stop(&[3]).await;
    for command in ["restore saved", "restore saved --yes"] {
        site.run(command, 1, "would stop halfway").await;
    }
    assert_eq!(site.state("acme").await, "later");
    assert_eq!(site.directory().report().await.restores, []);
}

#[tokio::test]
async fn a_restore_that_does_not_need_a_silent_host_goes_on() {
    let mut site = backed_up(Site::on_files()).await;
    site.stop(&[3]).await;

    site.run("restore saved", 0, "1 of 1").await;
    site.run("restore saved --yes", 0, "1 of 1").await;
    assert_eq!(site.state("acme").await, "saved");
}

#[cfg(unix)]
#[tokio::test]
async fn the_plan_has_its_times_in_the_local_zone_too() {
    let site = Site::with_tenants(&[1], &["acme"]).await;
    site.run("backup saved", 0, "").await;

    let mut command = raftctl("restore saved --at 9000-01-01T00:00Z");
    command
        .current_dir(site.place.path(""))
        .env("RAFT_NODES", site.url(1))
        .env("TZ", "EET-2");
    let output = output_of(command).await;
    says(&output, 0, "which is 9000-01-01 02:00:00 +02:00 local time");
    says(&output, 0, " +02:00 local time), repeat with --yes");
}
