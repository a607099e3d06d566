//! A store's loss of unknown groups, in a cluster whose directory is rebuilt.

use std::fs;

use raft_core::id::GroupId;

use crate::common::until;
use crate::site::Site;

#[tokio::test]
async fn a_loss_after_a_rebuild_of_the_cluster_directory_is_cleared() {
    let mut site = Site::with_tenants(&[1], &["acme"]).await;
    rebuild_directory(&site).await;

    restart_with_loss(&mut site).await;
    until(async || site.host(1).unnamed_loss(), Option::is_none).await;
    site.run("wait --within 60s", 0, "healthy").await;
}

#[tokio::test]
async fn a_loss_that_a_rebuilt_cluster_directory_cannot_know_outlasts_a_restart() {
    let mut site = Site::with_tenants(&[1], &["acme"]).await;
    let lost = site.directory().cached_id("acme").unwrap();
    site.host(1).erase(lost).await.unwrap();
    restart_with_loss(&mut site).await;
    rebuild_directory(&site).await;

    // No record is left that could keep the loss from being cleared.
    until(
        async || site.directory().forget(lost, "acme").await,
        Result::is_ok,
    )
    .await
    .unwrap();
    site.stop(&[1]).await;
    site.start(&[1]).await;
    site.directory().ready().await.unwrap();

    assert!(!site.directory().is_loss_repaired(u64::MAX).await);
    site.comes_to("status", 0, "may have lost whole groups")
        .await;
}

async fn restart_with_loss(site: &mut Site) {
    site.stop(&[1]).await;

    let aside = site.place.store(1).directory.join("damaged-1");
    fs::create_dir(&aside).unwrap();
    fs::write(aside.join("lost-groups"), "").unwrap();

    site.start(&[1]).await;
    site.directory().ready().await.unwrap();
}

async fn rebuild_directory(site: &Site) {
    let directory = site.directory();
    let former = GroupId::new(directory.report().await.group.unwrap());
    site.host(1).erase(former).await.unwrap();

    let rebuild = async || {
        // The host rejects this until it has noticed the loss, and once it has a new cluster directory.
        drop(directory.rebuild().await);
        directory.ready_id()
    };
    until(rebuild, |id| id.is_some_and(|id| id != former)).await;
}
