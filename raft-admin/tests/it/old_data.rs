//! The status names data that does not run: the copies that hosts have set aside.

use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::host::HostLimits;
use raft_core::id::GroupId;
use raft_test_support::succeeds;

use crate::common::{said, until};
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
