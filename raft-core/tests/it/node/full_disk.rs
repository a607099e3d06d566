//! Disks that are nearly full.

use raft_core::node::{NodeEvent, ProposeError, RoleName};
use raft_test_support::{
    Cluster, assert_matches, cluster_test, event, fails, happens, soon, succeeds, until,
};

const MUCH: u64 = 1 << 40;

async fn start(size: u64) -> Cluster {
    let mut cluster = Cluster::unstarted(size);
    for id in 1..=size {
        cluster.disks[&id].set_free_bytes(MUCH);
        cluster.start_node(id).await;
    }
    cluster
}

#[cluster_test]
async fn a_leader_without_room_hands_over_and_comes_back() {
    let cluster = start(3).await;
    let leader = cluster.leader().await;
    let old = cluster.node(leader);
    let book = cluster.book(leader);
    let disk = &cluster.disks[&leader];
    succeeds(old.propose("before")).await;
    let mut events = old.events();
    disk.set_free_bytes(0);
    let full = event(&mut events, |event| match event {
        NodeEvent::DiskFull { free } => Some(*free),
        _ => None,
    });
    assert_eq!(full.await, 0);
    let mut leadership = old.watch();
    let is_replaced = leadership.wait_for(|now| {
        now.role != RoleName::Leader && now.leader.is_some_and(|led| led != old.id())
    });
    let new = succeeds(is_replaced).await.leader.unwrap();
    succeeds(cluster.node(new.get()).propose("meanwhile")).await;

    let status = old.status().await.unwrap();
    assert!(status.raft.disk_is_full);
    assert_eq!(status.disk_free, Some(0));
    disk.set_free_bytes(MUCH);
    book.reaches(&["before".into(), "meanwhile".into()]).await;
}

#[cluster_test]
async fn a_leader_that_no_other_can_replace_rejects_commands_and_says_why() {
    let cluster = start(1).await;
    let node = cluster.node(1);
    let disk = &cluster.disks[&1];

    succeeds(node.propose("before")).await;
    let mut events = node.events();
    disk.set_free_bytes(1);
    let is_full = |event: &NodeEvent| matches!(event, NodeEvent::DiskFull { .. });
    happens(&mut events, is_full).await;
    let refused = fails(node.propose("too much")).await;
    assert_matches!(refused, ProposeError::DiskFull { .. });
    disk.set_free_bytes(MUCH);
    let has_room = |event: &NodeEvent| matches!(event, NodeEvent::DiskHasRoom { .. });
    happens(&mut events, has_room).await;
    succeeds(node.propose("after")).await;
}

#[cluster_test(lone = "the reserve of a host is fixed")]
async fn a_reserve_may_be_set_and_given_up_while_the_node_runs() {
    let cluster = start(1).await;
    let node = cluster.node(1);
    let disk = &cluster.disks[&1];
    let with_reserve = |bytes| {
        let mut config = node.config();
        config.disk_reserve = bytes;
        soon(node.set_config(config))
    };
    with_reserve(0).await.unwrap();
    disk.set_free_bytes(1_000);
    let mut events = node.events();
    with_reserve(1_001).await.unwrap();
    let changes = |event: &NodeEvent| match event {
        NodeEvent::DiskFull { free } => Some((true, *free)),
        NodeEvent::DiskHasRoom { free } => Some((false, *free)),
        _ => None,
    };
    assert_eq!(event(&mut events, changes).await, (true, 1_000));
    with_reserve(0).await.unwrap();
    assert_eq!(event(&mut events, changes).await, (false, 1_000));
}

#[cluster_test(start_paused = true)]
async fn an_idle_leader_learns_that_its_followers_have_room_again() {
    let cluster = start(3).await;
    let leader = cluster.write_at_leader(0..1).await;
    let node = cluster.node(leader);
    let leave_idle_with = async |free_bytes| {
        for follower in (1..=3).filter(|id| *id != leader) {
            cluster.disks[&follower].set_free_bytes(free_bytes);
            let status = async || succeeds(cluster.node(follower).status()).await;
            until(status, |it| it.raft.disk_is_full == (free_bytes == 0)).await;
        }
        tokio::time::sleep(10 * node.config().election_timeout).await; // The clock is simulated.
        cluster.become_idle().await;
    };

    leave_idle_with(0).await;
    let refused = fails(node.propose("full")).await;
    assert_matches!(refused, ProposeError::DiskFull { .. });

    leave_idle_with(MUCH).await;
    succeeds(node.propose("room")).await;
}
