//! The addresses that a node accepts, and the group that a node without data may join.

use raft_core::address::AddressForm;
use raft_core::change::MembershipChange;
use raft_core::id::RecoveryEpoch;
use raft_core::membership::Membership;
use raft_core::node::{ChangeMembershipError, StartError};
use raft_core::recover::{force_membership, plan};
use raft_test_support::{
    AlteredTransport, Book, Cluster, Disk, assert_matches, assert_says, cluster_test, is_hosted,
    members, soon, succeeds,
};

#[cluster_test(start_paused = true)]
async fn a_change_with_an_unusable_address_is_rejected_and_writes_go_on() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let add = |address: String| {
        let change = MembershipChange::new().add_learner(9, address);
        soon(cluster.node(leader).change_membership(change))
    };
    for address in ["a".repeat(1_100_000), "a".repeat(5_000), "\u{1b}[2J".into()] {
        let error = add(address).await.unwrap_err();
        assert_matches!(error, ChangeMembershipError::Refused(_));
    }
    cluster.write(leader, 0..1).await;
    add("any form/that the transport likes".into())
        .await
        .unwrap();
}

#[cluster_test(lone = "a host checks a membership in `create`")]
async fn an_initial_membership_is_checked_only_before_it_is_stored() {
    let cluster = Cluster::unstarted(1);
    let start = |form| {
        let mut transport = AlteredTransport::new(cluster.network.transport(1));
        transport.form = form;
        let members = Membership::of_voters([(1, "a:1"), (2, "no port")]).unwrap();
        cluster
            .builder(1, Book::new())
            .transport(transport)
            .initial_membership(members)
            .start()
    };
    let error = start(AddressForm::HostPort).await.unwrap_err();
    assert_matches!(error, StartError::Config(_));
    assert_says(error, "node 2 cannot have the address");
    for form in [AddressForm::Opaque, AddressForm::HostPort] {
        start(form).await.unwrap().shutdown().await.unwrap();
    }
}

/// A stopped group of three with five lines, of which node 1 continues after a recovery. Returns
/// its epoch.
async fn recovered() -> (Cluster, RecoveryEpoch) {
    let (mut cluster, _) = Cluster::with_lines(3, 0..5).await;
    cluster.all_have(5).await;
    cluster.network.lose_when(|_| true);
    cluster.stop_all().await;
    cluster.network.heal();
    let plan = plan(&cluster.disks[&1].open_replica(), members(1)).unwrap();
    force_membership(&mut cluster.disks[&1].open_replica(), &plan).unwrap();
    (cluster, plan.epoch)
}

#[cluster_test(start_paused = true)]
async fn an_empty_disk_learns_the_epoch_of_a_recovered_group_and_joins_it() {
    let (mut cluster, epoch) = recovered().await;
    cluster.disks.insert(3, Disk::default());
    for id in [1, 3] {
        cluster.start_node(id).await;
    }
    cluster.write_at_leader(5..6).await;
    let change = MembershipChange::new().add_learner(3, "memory:3");
    succeeds(cluster.node(1).change_membership(change)).await;
    cluster.book(3).has(6).await;
    assert_eq!(cluster.node(3).identity().epoch, epoch);

    cluster.stop_node(3).await;
    cluster.start_node(3).await;
    assert_eq!(cluster.node(3).identity().epoch, epoch);
}

#[cluster_test(start_paused = true)]
async fn a_voter_on_a_new_disk_gets_its_vote_back_long_after_a_recovery() {
    let (mut cluster, epoch) = recovered().await;
    cluster.start_node(1).await;
    cluster.write_at_leader(5..6).await;
    for id in [2, 3] {
        cluster.disks.insert(id, Disk::default());
        cluster.start_node(id).await;
        let change = MembershipChange::new().add_voter(id, format!("memory:{id}"));
        succeeds(cluster.node(1).ensure_membership(change)).await;
    }

    cluster.stop_node(3).await;
    cluster.disks.insert(3, Disk::default());
    cluster.start_node(3).await;
    cluster.book(3).has(6).await;
    succeeds(cluster.node(3).caught_up()).await;
    if !is_hosted() {
        assert_eq!(succeeds(cluster.node(3).later_epoch()).await, epoch);
    }
}

#[cluster_test(start_paused = true)]
async fn a_disk_with_data_keeps_its_epoch() {
    let (cluster, epoch) = recovered().await;
    let builder = cluster.builder(3, Book::new()).recovery_epoch(epoch);
    let node = builder.start().await.unwrap();
    assert_eq!(node.identity().epoch, RecoveryEpoch::default());
    assert!(node.status().await.unwrap().raft.last.index.get() > 5);
}
