//! Changes of the membership and transfers of the leadership.

use raft_core::change::{ChangeError, MembershipChange};
use raft_core::id::{LogId, NodeId};
use raft_core::membership::Membership;
use raft_core::node::{
    ChangeMembershipError, ChangeRefusal, Node, NodeEvent, RoleName, StopReason, TransferError,
    TransferLeadershipError, TransferTarget,
};
use raft_test_support::{
    Book, Cluster, add_voter, assert_matches, cluster_test, found_if_new, happens, id, soon,
    succeeds,
};
use tokio::task::JoinHandle;
use tokio::time::timeout;

async fn membership(node: &Node) -> Membership {
    let status = succeeds(node.status()).await;
    Membership::clone(&status.raft.membership)
}

/// Waits until `node` knows a membership with these voters that is not changing.
async fn has_voters(node: &Node, voters: &[u64]) {
    let mut events = node.events();
    let voters = voters.iter().copied().map(NodeId::new).collect();
    let is_there = |known: &Membership| *known.voters() == voters && !known.is_joint();
    if !is_there(&membership(node).await) {
        happens(&mut events, |event| {
matches!(event, NodeEvent::MembershipChanged { membership, .. } if is_there(membership))
})
        .await;
    }
}

fn never_catches_up() -> MembershipChange {
    MembershipChange::new().add_voter(9, "memory:9")
}

/// Begins a change that waits for a node that does not exist.
async fn begin_endless_change(node: &Node) -> JoinHandle<Result<LogId, ChangeMembershipError>> {
    let mut events = node.events();
    let handle = node.clone();
    let change = async move { handle.change_membership(never_catches_up()).await };
    let change = tokio::spawn(change);
    happens(&mut events, |event| {
        matches!(event, NodeEvent::MembershipChanged { .. })
    })
    .await;
    change
}

#[cluster_test(start_paused = true)]
async fn an_empty_node_joins_gets_a_vote_and_can_lead() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    cluster.join(4).await;
    let change = MembershipChange::new().add_voter(4, "memory:4");
    let at = soon(cluster.node(leader).change_membership(change)).await;
    let status = cluster.node(leader).status().await.unwrap();
    assert_eq!(status.raft.membership_at, at.unwrap());
    assert!(status.raft.membership.voters().contains(&id(4)));
    cluster.book(4).has(5).await;
    let to = TransferTarget::Node(id(4));
    let transfer = cluster.node(leader).transfer_leadership(to);
    assert_eq!(succeeds(transfer).await, id(4));
    cluster.write(4, 5..6).await;
}

#[cluster_test(start_paused = true)]
async fn several_members_are_replaced_at_once() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    cluster.join(4).await;
    cluster.join(5).await;
    let mut change = MembershipChange::new()
        .add_voter(4, "memory:4")
        .add_voter(5, "memory:5");
    for leaving in (1..=3).filter(|node| *node != leader) {
        change = change.remove(leaving);
    }
    succeeds(cluster.node(leader).change_membership(change)).await;
    for leaving in (1..=3).filter(|node| *node != leader) {
        cluster.stop_node(leaving).await;
    }
    cluster.write(leader, 5..6).await;
    has_voters(cluster.node(4), &[leader, 4, 5]).await;
}

#[cluster_test(start_paused = true)]
async fn a_leader_that_demotes_itself_reports_success() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let node = cluster.node(leader);
    let change = MembershipChange::new().demote(leader);
    let at = succeeds(node.change_membership(change)).await;
    let successor = cluster.leader_other_than(leader).await;
    let status = cluster.node(successor).status().await.unwrap().raft;
    assert_eq!(status.membership_at, at);
    assert!(status.membership.contains(node.id()) && !status.membership.is_voter(node.id()));
}

#[cluster_test(start_paused = true)]
async fn a_leader_that_removes_itself_hands_over_and_its_successor_completes_the_change() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let change = MembershipChange::new().remove(leader);
    let at = succeeds(cluster.node(leader).change_membership(change)).await;
    let successor = cluster.leader_other_than(leader).await;
    let status = cluster.node(successor).status().await.unwrap();
    assert_eq!(status.raft.membership_at, at);
    let rest: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    has_voters(cluster.node(successor), &rest).await;
    cluster.write(successor, 1..3).await;
    assert_eq!(
        cluster.node(leader).watch().borrow().role,
        RoleName::Follower
    );
}

#[cluster_test(start_paused = true)]
async fn a_change_that_is_given_up_says_so_to_its_caller() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let node = cluster.node(leader);
    let change = begin_endless_change(node).await;
    cluster.write(leader, 1..2).await; // The first membership is committed.
    let nested = soon(node.change_membership(never_catches_up())).await;
    let nested = nested.unwrap_err();
    assert_matches!(
        &nested,
        ChangeMembershipError::Refused(ChangeRefusal::Invalid(ChangeError::InProgress { .. }))
    );
    let abort = MembershipChange::abort();
    let at = succeeds(node.change_membership(abort)).await;
    let error = soon(change).await.unwrap().unwrap_err();
    assert_matches!(error, ChangeMembershipError::Aborted { at: given_up } if given_up == at);
    assert!(membership(node).await.goal().is_none());
}

#[cluster_test(start_paused = true)]
async fn a_change_that_the_leader_aborts_says_so_to_its_caller() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let dead = cluster.other_than(leader);
    cluster.stop_node(dead).await;
    let node = cluster.node(leader);
    let change = begin_endless_change(node).await;
    tokio::time::sleep(2 * node.config().election_timeout).await; // The clock is simulated.
    let removal = MembershipChange::new().remove(dead);
    let at = succeeds(node.change_membership(removal)).await;
    let error = soon(change).await.unwrap().unwrap_err();
    assert_matches!(error, ChangeMembershipError::Aborted { at: aborted } if aborted == at);
}

#[cluster_test(start_paused = true)]
async fn a_change_under_way_resolves_when_leadership_is_lost() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let change = begin_endless_change(cluster.node(leader)).await;
    cluster.network.isolate(leader);
    let error = soon(change).await.unwrap().unwrap_err();
    assert_matches!(error, ChangeMembershipError::LeadershipLost { .. });
}

#[cluster_test(start_paused = true)]
async fn changes_and_transfers_resolve_on_shutdown() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let node = cluster.node(leader).clone();
    let change = begin_endless_change(&node).await;
    cluster.network.isolate(leader);
    let to = TransferTarget::Node(id(cluster.other_than(leader)));
    let handle = node.clone();
    let transfer = tokio::spawn(async move { handle.transfer_leadership(to).await });
    tokio::task::yield_now().await;
    succeeds(node.shutdown()).await;
    assert!(soon(change).await.unwrap().is_err());
    assert!(soon(transfer).await.unwrap().is_err());
    let error = node.change_membership(never_catches_up()).await;
    assert_matches!(
        error,
        Err(ChangeMembershipError::Stopped(StopReason::Shutdown))
    );
    let error = node.transfer_leadership(TransferTarget::Best).await;
    assert_matches!(
        error,
        Err(TransferLeadershipError::Stopped(StopReason::Shutdown))
    );
}

#[cluster_test(start_paused = true)]
async fn leadership_goes_where_it_is_sent_and_stays_where_it_cannot() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let away = cluster.other_than(leader);
    cluster.network.isolate(away);
    let node = cluster.node(leader);
    let error = soon(node.transfer_leadership(TransferTarget::Node(id(away)))).await;
    assert_matches!(error,
        Err(TransferLeadershipError::Failed(TransferError::TargetNotReady(target))) if target == id(away));
    cluster.write(leader, 1..2).await;
    cluster.network.heal();
    let led = succeeds(node.transfer_leadership(TransferTarget::Best)).await;
    assert_eq!(led, node.watch().borrow().leader.unwrap());
    cluster.write(led.get(), 2..3).await;
    let error = node.transfer_leadership(TransferTarget::Best).await;
    assert_matches!(error,
        Err(TransferLeadershipError::Failed(TransferError::NotLeader(Some(now)))) if now == led);
}

#[cluster_test(start_paused = true)]
async fn the_addition_of_a_node_that_has_bootstrapped_itself_ends_at_once_and_names_the_cause() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let alone = Membership::of_voters([(4, "memory:4")]).unwrap();
    let builder = cluster.builder_that_joins(4, Book::new());
    let foreign = succeeds(builder.initial_membership(alone).start()).await;
    found_if_new(&foreign).await;
    succeeds(foreign.caught_up()).await;

    let node = cluster.node(leader);
    let streams = [node.events(), foreign.events()];
    let within = 10 * node.config().election_timeout;
    let added = timeout(within, node.change_membership(add_voter(4))).await;
    let error = added.unwrap().unwrap_err();
    assert_matches!(error, ChangeMembershipError::DifferentGroup { node, .. } if node == id(4));

    for mut events in streams {
        let is_report = |event: &NodeEvent| matches!(event, NodeEvent::InvalidMessageDropped(_));
        happens(&mut events, is_report).await;
        assert!(
            timeout(within, happens(&mut events, is_report))
                .await
                .is_err()
        );
    }
    succeeds(foreign.propose("its own group still works")).await;
}
