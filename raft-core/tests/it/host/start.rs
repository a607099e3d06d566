//! Starts of a host on stores that it has written, that a lone node has written, or that are lost.

use raft_core::host::{GroupState, Host, LinkState};
use raft_core::id::ClusterId;
use raft_core::node::{Node, StartError, TransferTarget};
use raft_core::store::HostStore as _;
use raft_test_support::{
    Book, Books, Disk, Hosts, TIMEOUT, assert_matches, assert_says, fails, group, known_leader,
    lines, members, succeeds, write,
};
use tokio::runtime::Handle;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_start_returns_when_every_stored_replica_runs() {
    let mut hosts = Hosts::with_groups(3, 5).await;
    hosts.write(1..=5, 0..2).await;
    for id in 1..=3 {
        hosts.crash(id).await;
        hosts.books.insert(id, Books::default());
    }
    hosts.books[&1].state().may_block = true;
    hosts.start(1).await;
    assert_eq!(hosts.counts(1).await.leaderless, 5);
    hosts.start(2).await;
    hosts.write(1..=5, 2..3).await;
    hosts.holds(1, 5, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_does_not_start_is_listed_and_concerns_no_other() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    hosts.shut_down(3).await;
    hosts.books[&3].state().failing.insert(1);
    hosts.start(3).await;
    let summary = hosts.host(3).group(group(1)).await.unwrap().unwrap();
    assert_eq!(summary.state, GroupState::Stopped);
    assert_says(summary.problem.unwrap(), "told to fail");
    hosts.write(1..=2, 0..1).await;
    hosts.holds(3, 2, 0..1).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_host_rejects_the_stores_of_a_different_node_or_cluster() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.shut_down(3).await;
    let (store, transport) = (hosts.disks[&3].open(), hosts.network.transport(4));
    let error = fails(Host::builder(4, store, transport, Books::default()).start()).await;
    assert_matches!(error, StartError::WrongIdentity { .. });
    let builder = hosts.builder(3).cluster(ClusterId::from_name("different"));
    assert_matches!(
        fails(builder.start()).await,
        StartError::WrongIdentity { .. }
    );
    hosts.start(3).await;
    hosts.reaches(3, 1, GroupState::Follower).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_does_not_start_on_a_corrupt_catalog_or_with_a_limit_of_zero() {
    let mut hosts = Hosts::unstarted(1);
    hosts.limits.campaigns_max = 0;
    assert_says(fails(hosts.builder(1).start()).await, "campaigns_max");
    hosts.limits.campaigns_max = 1;
    hosts.disks[&1]
        .open()
        .put(group(7), b"not a record")
        .unwrap();
    assert_says(fails(hosts.builder(1).start()).await, "group 7");
}

#[tokio::test(start_paused = true)]
async fn a_host_that_has_lost_its_disk_gets_its_groups_and_its_votes_back() {
    let mut hosts = Hosts::with_groups(3, 5).await;
    hosts.write(1..=5, 0..2).await;
    hosts.crash(1).await;
    hosts.disks.insert(1, Disk::default());
    hosts.books.insert(1, Books::default());
    hosts.start(1).await;
    for number in 1..=5 {
        hosts.holds(1, number, 0..2).await;
    }
    hosts.become_idle().await;
    hosts.crash(2).await;
    hosts.write(1..=5, 2..3).await;
}

#[tokio::test(start_paused = true)]
async fn lone_nodes_become_hosts_one_by_one() {
    let (mut hosts, mut lone) = (Hosts::unstarted(3), Vec::new());
    for id in 1..=3 {
        let (stores, book) = (hosts.disks[&id].stores.group(group(1)).open(), Book::new());
        let builder = Node::builder(id, stores, hosts.network.transport(id), book.clone());
        let builder = builder.group(group(1)).initial_membership(members(3));
        lone.push((
            succeeds(builder.runtime(Handle::current()).start()).await,
            book,
        ));
    }
    known_leader(&lone[0].0).await;
    sleep(TIMEOUT).await;

    for upgraded in 1..=3 {
        let count = usize::try_from(upgraded).unwrap();
        succeeds(lone.remove(0).0.shutdown()).await;
        hosts.start(upgraded).await;
        sleep(5 * TIMEOUT).await;

        let first = hosts.node(1, 1);
        let leader = known_leader(&first).await.get();
        if leader != 1 {
            let leader = match lone.iter().find(|(node, _)| node.id().get() == leader) {
                Some((node, _)) => node.clone(),
                None => hosts.node(leader, 1),
            };
            succeeds(leader.transfer_leadership(TransferTarget::Node(first.id()))).await;
        }

        write(&first, count - 1..count).await;
        let term = first.watch().borrow().term;
        sleep(15 * TIMEOUT).await;
        // A lone node needs the heartbeats of its group.
        let is_idle = hosts.messages_during(3 * TIMEOUT).await == 0;
        assert_eq!(
            (is_idle, first.watch().borrow().term),
            (lone.is_empty(), term)
        );

        let peers = hosts.status(1).await.peers;
        let lone_peers = peers.iter().filter(|it| it.link == LinkState::Lone);
        assert_eq!(lone_peers.count(), lone.len());
        for (_, book) in &lone {
            book.holds(&lines(0..count)).await;
        }

        assert_eq!(succeeds(hosts.host(1).drain()).await, 0);
        succeeds(hosts.host(1).resume()).await;
    }
    hosts.holds(3, 1, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn the_time_in_which_a_host_starts_counts_for_no_election_timeout() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    hosts.shut_down(3).await;
    hosts.books[&3].state().may_block = true;
    hosts.books[&3].opening(2).close();
    let starting = tokio::spawn(hosts.builder(3).runtime(Handle::current()).start());
    sleep(5 * TIMEOUT).await;
    hosts.books[&3].opening(2).open();
    hosts.running.insert(3, succeeds(starting).await.unwrap());
    hosts.become_idle().await;
    assert_eq!(hosts.status(3).await.counters.election_timeouts, 0);
}
