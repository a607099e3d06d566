//! Reads with every consistency.

use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::LogIndex;
use raft_core::node::{ReadError, ReadMode};
use raft_core::time::ClusterTime;
use raft_test_support::{
    Book, Cluster, DistantTransport, cluster_test, fails, round_trips, soon, succeeds,
};
use tokio::time::{Instant, advance};

const LAG: ReadMode = ReadMode::Bounded {
    lag: Duration::from_millis(200),
};

/// The round trips of a read at the leader and at a follower. They are the same in an idle group
/// and right after a write.
async fn round_trips_of_reads(voters: u64) -> Vec<u128> {
    let mut cluster = Cluster::unstarted(voters);
    for node in 1..=voters {
        let transport = DistantTransport::new(cluster.network.transport(node));
        cluster
            .start_by(node, |it, book| it.builder(node, book).transport(transport))
            .await;
    }
    cluster.bootstrapped().await;
    let leader = cluster.write_at_leader(0..1).await;
    cluster.all_have(1).await;

    let read_at = async |node: u64| {
        let read = cluster.node(node).read_barrier(ReadMode::Linearizable);
        round_trips(succeeds(read)).await.1
    };
    let mut counts = Vec::new();
    for (line, node) in [(1, leader), (2, cluster.other_than(leader))] {
        cluster.become_idle().await;
        let when_idle = read_at(node).await;
        cluster.write(leader, line..line + 1).await;
        assert_eq!(read_at(node).await, when_idle);
        assert_eq!(cluster.book(node).lines().len(), line + 1);
        counts.push(when_idle);
    }
    counts
}

#[cluster_test(start_paused = true)]
async fn among_three_voters_a_read_takes_one_round_trip_everywhere() {
    assert_eq!(round_trips_of_reads(3).await, [1, 1]);
}

#[cluster_test(start_paused = true)]
async fn among_five_voters_a_read_at_a_follower_takes_two_round_trips() {
    assert_eq!(round_trips_of_reads(5).await, [1, 2]);
}

#[cluster_test(start_paused = true)]
async fn a_bounded_read_asks_the_leader_once_for_all_within_its_lag() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    let follower = cluster.other_than(leader);
    let node = cluster.node(follower);
    succeeds(node.read_barrier(LAG)).await;
    assert_eq!(cluster.book(follower).lines().len(), 3);
    let sent = node.status().await.unwrap().counters.messages_sent;
    for _ in 0..10 {
        succeeds(node.read_barrier(LAG)).await;
    }
    assert_eq!(node.status().await.unwrap().counters.messages_sent, sent);
    cluster.network.isolate(follower);
    advance(Duration::from_millis(250)).await;
    let error = fails(node.read_barrier(LAG)).await;
    let ReadError::TooStale {
        lag,
        behind: Some(behind),
    } = error
    else {
        panic!("{error}");
    };
    assert!(behind > lag && lag == Duration::from_millis(200), "{error}");
}

#[cluster_test(start_paused = true)]
async fn a_bounded_read_waits_for_the_next_leader() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..3).await;
    let follower = cluster.other_than(leader);
    cluster.stop_node(leader).await;
    succeeds(cluster.node(follower).read_barrier(LAG)).await;
    assert_eq!(cluster.book(follower).lines().len(), 3);
}

#[cluster_test(start_paused = true)]
async fn every_member_reads_by_the_leaders_lease() {
    let mut config = Config::default();
    config.lease_reads = true;
    let cluster = Cluster::start_with(3, config, Book::new).await;
    cluster.write_at_leader(0..3).await;
    for member in cluster.members.values() {
        succeeds(member.node().read_barrier(ReadMode::Lease)).await;
        assert_eq!(member.book.lines().len(), 3);
    }
}

#[cluster_test(start_paused = true)]
async fn a_read_of_every_mode_resolves_on_a_node_that_is_cut_off() {
    let (cluster, _) = Cluster::with_lines(3, 0..3).await;
    let everyone: Vec<u64> = cluster.members.keys().copied().collect();
    for node in &everyone {
        cluster.network.isolate(*node);
    }
    let began = Instant::now();
    for node in everyone {
        for mode in [
            ReadMode::Linearizable,
            ReadMode::Lease,
            LAG,
            ReadMode::AtLeast(LogIndex::new(1_000)),
        ] {
            fails(cluster.node(node).read_barrier(mode)).await;
        }
        let local = cluster.node(node).read_barrier(ReadMode::Local).await;
        assert!(local.is_ok());
    }
    assert!(began.elapsed() < Duration::from_secs(60));
}

/// Nothing is written. The group's time advances for reads that ask for it.
#[cluster_test(start_paused = true)]
async fn a_read_tells_the_groups_time_and_later_ones_never_an_earlier_one() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut before = ClusterTime::ZERO;
    for node in [leader, cluster.other_than(leader)] {
        for _ in 0..3 {
            advance(Duration::from_millis(250)).await;
            let within = Duration::from_millis(100);
            let mode = ReadMode::Timed { within };
            let point = succeeds(cluster.node(node).read_point(mode)).await;
            assert!(
                point.time >= before.plus(Duration::from_millis(100)),
                "{point:?}"
            );
            before = point.time;
        }
        let last = soon(cluster.node(node).read_point(ReadMode::Linearizable)).await;
        assert_eq!(last.unwrap().time, before, "no entry was needed");
    }
}
