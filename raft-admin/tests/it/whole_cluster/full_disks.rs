//! Moves from and to disks without room. Only Linux tells the free space.

#![cfg(target_os = "linux")]

use crate::common::until;
use crate::site::Site;

#[tokio::test]
async fn a_full_cluster_admits_hosts_and_moves_its_groups_there() {
    let mut site = Site::with_tenants(&[1, 2, 3], &["a"]).await;
    let group = site.set("a", "before").await;
    site.await_directory_voters(3).await;
    site.stop(&[1, 2, 3]).await;
    site.config.disk_reserve = 1 << 60;
    site.start(&[1, 2, 3]).await;

    site.config.disk_reserve = 0;
    site.start(&[4, 5, 6]).await;
    site.comes_to("hosts remove 1 2 3 --no-wait", 0, "recorded")
        .await;
    until(
        async || site.record(group).await.voters,
        |it| *it == [4, 5, 6],
    )
    .await;
}

#[tokio::test]
async fn a_move_waits_if_the_files_of_the_state_do_not_fit() {
    let mut site = Site::on_files();
    site.state_bytes = Some(1 << 60);
    site.start(&[1, 2, 3]).await;
    site.directory().ready().await.unwrap();
    site.set("a", "small").await;

    site.start(&[4]).await;
    site.comes_to("hosts remove 3 --no-wait", 0, "recorded")
        .await;
    site.comes_to("hosts plan", 0, "does not fit on the disk of host 4")
        .await;
}
