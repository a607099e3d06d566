//! The status names data that does not run: set-aside copies, and the disk of an earlier cluster.

use std::time::Duration;

use futures_util::future::join_all;
use raft_admin::http::HttpServer;
use raft_admin::server::{Access, AdminOptions};
use raft_core::MembershipChange;
use raft_core::host::HostLimits;
use raft_core::id::GroupId;
use raft_test_support::{cluster_test, succeeds};

use crate::common::{Last, listen, said, until};
use crate::group::Group;
use crate::site::Site;

const GROUP: GroupId = GroupId::new(7);

#[tokio::test]
async fn an_outage_names_the_copies_of_its_group() {
    let site = &Site::with_hosts(2).await;
    site.create([7], 2).await;
    succeeds(site.host(2).node(GROUP).unwrap().shutdown()).await;
    succeeds(site.host(1).discard(GROUP)).await;

    let status = async || said(&site.raftctl(2, "status").await);
    until(status, |it| {
        it.contains("groups (7)") && it.contains("bring-back --leaderless --host 1")
    })
    .await;
    assert_eq!(site.get(1, "/host").await.1["verdict"]["copies"], 1);
}

#[tokio::test]
async fn a_copy_expires_if_its_group_works_on_other_hosts() {
    let mut limits = HostLimits::default();
    limits.set_aside_age_max = Duration::from_millis(1);
    let site = &Site::with_limits(3, limits).await;
    site.create([6], 1).await;
    site.create([7], 3).await;
    let host = site.host(1);
    succeeds(host.discard(GroupId::new(6))).await;

    succeeds(host.node(GROUP).unwrap().shutdown()).await;
    let remove = async || {
        for id in [2, 3] {
            let node = site.host(id).node(GROUP).unwrap();
            drop(
                node.change_membership(MembershipChange::new().remove(1))
                    .await,
            );
        }
        let status = site.host(2).node(GROUP).unwrap().status().await;
        status.unwrap().raft.membership.members().len()
    };
    until(remove, |members| *members == 2).await;
    // The host may have learnt of the removal.
    drop(host.discard(GROUP).await);

    let left = until(async || host.copies(0).await.unwrap(), |it| it.len() < 2).await;
    assert_eq!(left[0].group.get(), 6);
}

#[cluster_test]
async fn the_disk_of_an_earlier_cluster_is_not_blamed_on_the_network() {
    let mut earlier = Group::without_apis(3).await;
    earlier.bootstrapped().await;
    earlier.stop_all().await;
    let disk = earlier.disks[&3].clone();

    let mut group = Group::without_apis(3).await;
    group.bootstrapped().await;
    group.stop_node(3).await;
    group.disks.insert(3, disk);
    group.start_replica(3, Last::default()).await;

    let listening = join_all((1..=3).map(|_| listen("http", "/raft"))).await;
    group.urls = listening.iter().map(|(_, url)| url.clone()).collect();
    for (id, (listener, url)) in (1..).zip(listening) {
        let options = AdminOptions::new(Access::Loopback)
            .url(url)
            .others(&group.urls);
        group.serve(id, HttpServer::new(listener), options);
    }

    let status = async || said(&group.raftctl("status").await);
    let status = until(status, |it| it.contains("If the leader has the right data")).await;
    assert!(
        status.contains("node 3: its disk is of a different cluster"),
        "{status}"
    );
}
