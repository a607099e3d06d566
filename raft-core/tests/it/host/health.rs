//! A host keeps the sums of its replicas' health verdicts, also while the groups are idle.

use std::collections::BTreeMap;

use raft_core::host::{Finding, GroupQuery, HealthSums};
use raft_core::node::TransferTarget;
use raft_test_support::{Disk, Hosts, fails, group, id, succeeds};

async fn sums(hosts: &Hosts, host: u64) -> HealthSums {
    hosts.status(host).await.health
}

/// Waits until this many replicas of a host have the finding.
#[track_caller]
fn finds(hosts: &Hosts, host: u64, finding: Finding, count: usize) -> impl Future<Output = ()> {
    hosts
        .until(async move || *sums(hosts, host).await.findings.get(&finding).unwrap_or(&0) == count)
}

async fn replace_disk(hosts: &mut Hosts, host: u64) {
    hosts.crash(host).await;
    hosts.disks.insert(host, Disk::default());
}

#[tokio::test(start_paused = true)]
async fn the_sums_follow_a_failure_its_end_and_a_destruction() {
    let mut hosts = Hosts::with_groups(3, 4).await;
    let healthy = sums(&hosts, 1).await;
    assert_eq!(healthy.findings, BTreeMap::new());
    assert_eq!(healthy.tolerance, Some(1));
    assert_eq!(healthy.expected, [(id(2), 4), (id(3), 4)].into());

    hosts.shut_down(3).await;
    finds(&hosts, 1, Finding::NoTolerance, 4).await;
    assert_eq!(
        sums(&hosts, 1).await.faults,
        [((id(3), "silent"), 4)].into()
    );
    hosts.start(3).await;
    hosts.until(async || sums(&hosts, 1).await == healthy).await;

    succeeds(hosts.node(2, 4).shutdown()).await;
    finds(&hosts, 1, Finding::Degraded, 1).await;
    let mut query = GroupQuery::default();
    query.finding = Some(Finding::Degraded);
    let listed = succeeds(hosts.host(1).groups(query)).await.groups;
    assert_eq!(listed[0].info.id, group(4));
    assert_eq!(listed[0].health.faults, [(id(2), "silent")]);
    succeeds(hosts.host(1).destroy(group(4))).await;
    assert_eq!(sums(&hosts, 1).await.faults, BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn a_replica_catches_up_until_its_vote_is_committed() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    replace_disk(&mut hosts, 3).await;
    // Without the acknowledgements of host 2, no membership is committed.
    hosts.network.lose_when(|message| {
        message.to == id(2) && matches!(message.body, raft_core::message::Body::Append { .. })
    });
    hosts.start(3).await;
    finds(&hosts, 1, Finding::Changing, 2).await;
    finds(&hosts, 3, Finding::CatchingUp, 2).await;
    assert_eq!(sums(&hosts, 1).await.tolerance, Some(0));
    hosts.network.heal();
    finds(&hosts, 3, Finding::Unready, 0).await;
    hosts.crash(1).await;
    hosts.write(1..=2, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn a_rebalance_leaves_groups_alone_in_which_a_voter_lacks_its_vote() {
    let mut hosts = Hosts::unstarted(3);
    hosts.config.rejoin_with_empty_stores = false;
    let mut hosts = hosts.and_groups(9).await;
    replace_disk(&mut hosts, 3).await;
    hosts.start(3).await;
    finds(&hosts, 3, Finding::OldDisk, 9).await;
    hosts.become_idle().await;
    assert_eq!(
        sums(&hosts, 1).await.faults,
        [((id(3), "no_vote"), 9)].into()
    );
    assert_eq!(succeeds(hosts.host(1).rebalance()).await, 0);
    assert_eq!(succeeds(hosts.host(1).drain()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_is_told_from_hosts_that_are_down() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    replace_disk(&mut hosts, 2).await;
    replace_disk(&mut hosts, 3).await;
    finds(&hosts, 1, Finding::Unready, 2).await;
    assert_eq!(
        sums(&hosts, 1).await.findings,
        [(Finding::Unready, 2)].into()
    );
    hosts.start(2).await;
    hosts.start(3).await;
    finds(&hosts, 1, Finding::QuorumLost, 2).await;
    assert_eq!(sums(&hosts, 2).await.expected, [(id(1), 2)].into());
    // It may return on its old disk.
    hosts.shut_down(3).await;
    finds(&hosts, 1, Finding::QuorumLost, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_entries_to_apply_is_not_ready_and_takes_no_leadership() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.shut_down(3).await;
    hosts.write(1..=1, 0..3).await;
    hosts.books[&3].state().may_block = true;
    hosts.books[&3].gate(1).close();
    hosts.start(3).await;
    let leader = hosts.node(1, 1);
    let hand_over = || leader.transfer_leadership(TransferTarget::Node(id(3)));
    let last = succeeds(leader.status()).await.raft.last.index;
    succeeds(hosts.node(3, 1).wait_for(|it| it.raft.committed == last)).await;

    fails(hand_over()).await;
    finds(&hosts, 3, Finding::CatchingUp, 1).await;
    hosts.books[&3].gate(1).open();
    finds(&hosts, 3, Finding::Unready, 0).await;

    // The group is idle after this write, so only a deadline shows the delay.
    hosts.books[&3].gate(1).close();
    hosts.write(1..=1, 3..4).await;
    finds(&hosts, 3, Finding::SlowMachine, 1).await;
    finds(&hosts, 3, Finding::Unready, 1).await;
    assert_eq!(sums(&hosts, 3).await.not_serving, 1);
    assert!(!hosts.node(3, 1).is_fit_to_serve());
    fails(hand_over()).await;

    hosts.books[&3].gate(1).open();
    finds(&hosts, 3, Finding::Unready, 0).await;
    succeeds(hand_over()).await;
}
