//! Two groups that were created with the same ID never mix: replicas work together only with the
//! same label and bootstrap ID.

use raft_core::host::{Finding, GroupError, GroupState};
use raft_core::internal::stores::LOST_RECORD;
use raft_core::membership::Membership;
use raft_core::node::TransferTarget;
use raft_core::store::HostStore as _;
use raft_test_support::{
    Disk, Hosts, TIMEOUT, add_voter, assert_matches, assert_says, cluster_test, fails, group,
    members, succeeds,
};
use tokio::time::sleep;

async fn label_on(hosts: &Hosts, id: u64) -> String {
    let summary = succeeds(hosts.host(id).group(group(1))).await;
    summary.unwrap().info.label.to_string()
}

/// Three hosts. The first `voters` have group 1, with the label "orders" and three lines.
async fn with_orders(voters: u64) -> Hosts {
    let hosts = Hosts::with_groups(3, 0).await;
    let create = hosts.host(1).create(group(1), members(voters));
    succeeds(create.label("orders").into_future()).await;
    hosts.write(1..=1, 0..3).await;
    hosts.become_idle().await;
    hosts
}

async fn restart_with_record(hosts: &mut Hosts, id: u64, record: &[u8]) {
    hosts.shut_down(id).await;
    let mut store = hosts.disks[&id].open();
    store.put(group(1), record).unwrap();
    store.commit().unwrap();
    drop(store);
    hosts.start(id).await;
}

#[cluster_test(start_paused = true, host = "only a host has labels")]
async fn of_creations_with_different_labels_one_succeeds_and_every_replica_gets_its_label() {
    let hosts = Hosts::with_groups(3, 0).await;
    let create = |(id, label)| {
        let create = hosts.host(id).create(group(1), members(3)).label(label);
        (label, tokio::spawn(create.into_future()))
    };
    let mut winners = Vec::new();
    for (label, created) in [(1, "b"), (2, "a"), (3, "c")].map(create) {
        match succeeds(created).await {
            Ok(_) => winners.push(label),
            Err(error) => assert_matches!(error, GroupError::Exists(_)),
        }
    }
    hosts.write(1..=1, 0..1).await;
    for id in 1..=3 {
        hosts.holds(id, 1, 0..1).await;
        assert_eq!(winners, [label_on(&hosts, id).await]);
    }
}

#[tokio::test(start_paused = true)]
async fn of_creations_with_different_voters_one_succeeds() {
    let hosts = Hosts::with_groups(3, 0).await;
    let (larger, smaller) = tokio::join!(
        hosts.host(1).create(group(1), members(3)).into_future(),
        hosts.host(2).create(group(1), members(2)).into_future(),
    );
    assert_matches!(larger, Err(GroupError::Exists(_)));
    let status = succeeds(smaller.unwrap().status()).await;
    assert_eq!(status.raft.membership.voters().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_creation_on_a_wiped_host_gives_way_to_the_label_of_the_existing_group() {
    let mut hosts = with_orders(3).await;
    hosts.crash(3).await;
    hosts.disks.insert(3, Disk::default());
    hosts.network.partition([3], [1, 2]);
    hosts.start(3).await;
    let create = hosts.host(3).create(group(1), members(3)).label("a");
    let created = tokio::spawn(create.if_absent().into_future());
    hosts.reaches(3, 1, GroupState::Leaderless).await;
    hosts.network.heal();
    assert_says(succeeds(created).await.unwrap_err(), "\"orders\"");
    hosts.holds(3, 1, 0..3).await;
    assert_eq!(label_on(&hosts, 3).await, "orders");
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_creation_succeeds_for_every_caller_with_the_same_label() {
    let hosts = Hosts::with_groups(3, 0).await;
    let create = |id, label| {
        let create = hosts.host(id).create(group(1), members(3));
        tokio::spawn(create.label(label).if_absent().into_future())
    };
    for created in [1, 1, 2, 3].map(|id| create(id, "orders")) {
        let node = succeeds(created).await.unwrap();
        assert!(node.watch().borrow().leader.is_some());
    }
    hosts.write(1..=1, 0..2).await;
    hosts.become_idle().await;
    succeeds(create(2, "orders")).await.unwrap();
    hosts.holds(2, 1, 0..2).await;
    assert_matches!(
        succeeds(create(2, "users")).await,
        Err(GroupError::DifferentLabel { .. })
    );
    succeeds(hosts.host(2).destroy(group(1))).await;
    assert_matches!(
        succeeds(create(2, "orders")).await,
        Err(GroupError::Deleted(_))
    );
}

#[cluster_test(
    start_paused = true,
    host = "a lone node bootstraps alone only on request"
)]
async fn a_sole_initial_voter_that_has_lost_its_data_bootstraps_no_second_group() {
    let mut hosts = with_orders(1).await;
    hosts
        .change(1, 1, add_voter(2).add_voter(3, "memory:3"))
        .await;
    hosts.shut_down(1).await;
    let mut store = hosts.disks[&1].open();
    store.erase(group(1)).unwrap();
    store.commit().unwrap();
    drop(store);
    hosts.network.partition([1], [2, 3]);
    hosts.start(1).await;
    sleep(20 * TIMEOUT).await;
    assert_eq!(hosts.state(1, 1).await, Some(GroupState::Leaderless));
    hosts.network.heal();
    hosts.holds(1, 1, 0..3).await;
}

#[cluster_test(start_paused = true, host = "only a host has a catalog")]
async fn replicas_without_their_records_start_when_a_member_has_told_the_label() {
    let mut hosts = with_orders(3).await;
    hosts.shut_down(3).await;
    hosts.network.partition([1], [2]);
    for id in [1, 2] {
        restart_with_record(&mut hosts, id, LOST_RECORD).await;
        assert_matches!(
            fails(hosts.host(id).restart(group(1))).await,
            GroupError::LabelLost(_)
        );
    }
    hosts.network.heal();
    hosts.start(3).await;
    hosts.write(1..=1, 3..4).await;
    for id in [1, 2] {
        hosts.holds(id, 1, 0..4).await;
        assert_eq!(label_on(&hosts, id).await, "orders");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_creation_gives_a_sole_replica_its_lost_label() {
    let mut hosts = with_orders(1).await;
    restart_with_record(&mut hosts, 1, LOST_RECORD).await;
    let create = hosts.host(1).create(group(1), members(1)).label("orders");
    succeeds(create.if_absent().into_future()).await;
    hosts.write(1..=1, 3..4).await;
    hosts.holds(1, 1, 0..4).await;
    assert_eq!(label_on(&hosts, 1).await, "orders");
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_creation_leaves_a_lost_label_to_the_other_members() {
    let mut hosts = with_orders(3).await;
    hosts.network.partition([3], [1, 2]);
    restart_with_record(&mut hosts, 3, LOST_RECORD).await;
    let create = hosts.host(3).create(group(1), members(3)).label("users");
    fails(create.if_absent().within(TIMEOUT).into_future()).await;
    hosts.network.heal();
    hosts.write(1..=1, 3..4).await;
    hosts.holds(3, 1, 0..4).await;
    assert_eq!(label_on(&hosts, 3).await, "orders");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_adopted_without_a_label_learns_that_of_its_group() {
    let mut hosts = with_orders(3).await;
    restart_with_record(&mut hosts, 3, &[]).await;
    hosts
        .until(async || label_on(&hosts, 3).await == "orders")
        .await;
    hosts.write(1..=1, 3..4).await;
    hosts.holds(3, 1, 0..4).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_stored_a_different_label_takes_no_part_until_it_is_discarded() {
    let mut hosts = with_orders(3).await;
    hosts.network.partition([3], [1, 2]);
    restart_with_record(&mut hosts, 3, LOST_RECORD).await;
    let alone = Membership::of_voters([(3, "memory:3")]).unwrap();
    let create = hosts.host(3).create(group(1), alone).label("users");
    fails(create.if_absent().within(TIMEOUT).into_future()).await;
    hosts.network.heal();
    sleep(10 * TIMEOUT).await;
    hosts.write(1..=1, 3..4).await;
    sleep(10 * TIMEOUT).await;
    let summary = succeeds(hosts.host(3).group(group(1))).await.unwrap();
    assert_eq!(summary.state, GroupState::Leaderless);
    assert_says(summary.problem.unwrap(), "label");
    succeeds(hosts.host(3).discard(group(1))).await;
    hosts.holds(3, 1, 0..4).await;
    assert_eq!(label_on(&hosts, 3).await, "orders");
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_with_too_many_members_is_rejected() {
    let hosts = Hosts::with_groups(1, 0).await;
    let learners = (2..=1_025).map(|id: u64| (id, "a"));
    let membership = Membership::new([(1, "a")], learners).unwrap();
    let error = fails(hosts.host(1).create(group(1), membership).into_future()).await;
    assert_says(error, "at most 1024");
}

async fn reports_conflict(hosts: &Hosts, id: u64) -> bool {
    let summary = succeeds(hosts.host(id).group(group(1))).await.unwrap();
    summary.health.findings.contains(&Finding::Conflict)
}

/// Host 3 has bootstrapped group 1 again, and host 1 reports that.
async fn with_namesake() -> Hosts {
    let mut hosts = with_orders(3).await;
    hosts.crash(3).await;
    hosts.disks.insert(3, Disk::default());
    hosts.network.isolate(3);
    hosts.start(3).await;
    let alone = Membership::of_voters([(3, "memory:3")]).unwrap();
    let create = hosts.host(3).create(group(1), alone).label("orders");
    succeeds(create.into_future()).await;
    hosts.network.heal();
    hosts
        .until(async || reports_conflict(&hosts, 1).await)
        .await;
    hosts
}

#[cluster_test(start_paused = true, host = "only a host has findings")]
async fn a_second_group_with_the_same_id_and_label_is_reported_until_it_is_discarded() {
    let hosts = with_namesake().await;
    let summary = succeeds(hosts.host(1).group(group(1))).await.unwrap();
    assert_says(summary.problem.unwrap(), "host 3");
    succeeds(hosts.host(3).discard(group(1))).await;
    hosts.holds(3, 1, 0..3).await;
    assert!(!reports_conflict(&hosts, 1).await);
}

#[cluster_test(start_paused = true, host = "only a host has findings")]
async fn a_former_leader_does_not_report_a_second_group_that_is_gone() {
    let hosts = with_namesake().await;
    let successor = TransferTarget::Node(2.into());
    succeeds(hosts.node(1, 1).transfer_leadership(successor)).await;
    hosts
        .until(async || reports_conflict(&hosts, 2).await)
        .await;
    succeeds(hosts.host(3).discard(group(1))).await;
    hosts.holds(3, 1, 0..3).await;
    assert!(!reports_conflict(&hosts, 1).await);
}

#[cluster_test(start_paused = true, host = "only a host has a catalog")]
async fn a_second_group_is_reported_although_it_took_its_lost_record_from_the_first() {
    let mut hosts = with_orders(2).await;
    hosts.change(1, 1, add_voter(3)).await;
    hosts.crash(3).await;
    hosts.disks.insert(3, Disk::default());
    hosts.network.isolate(3);
    hosts.start(3).await;
    let alone = Membership::of_voters([(3, "memory:3")]).unwrap();
    let create = hosts.host(3).create(group(1), alone).label("orders");
    succeeds(create.into_future()).await;
    restart_with_record(&mut hosts, 3, LOST_RECORD).await;
    hosts.network.heal();
    sleep(20 * TIMEOUT).await;
    let summary = succeeds(hosts.host(1).group(group(1))).await.unwrap();
    assert!(summary.health.findings.contains(&Finding::Conflict));
}
