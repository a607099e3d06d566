//! The events that a node reports.

use raft_core::node::{LeadershipReason, NodeEvent, TransferTarget};
use raft_test_support::{Cluster, cluster_test, id, soon, succeeds};

/// More events happen than the stream holds, and nobody reads it.
#[cluster_test(start_paused = true)]
async fn a_listener_that_does_not_read_holds_up_nobody_and_learns_the_end() {
    let cluster = Cluster::start(3).await;
    cluster.leader().await;
    let node = cluster.node(1);
    let mut events = node.events();
    let mut leadership = node.watch();

    for round in 0..600 {
        let successor = 2 + round % 2;
        let leader = cluster.leader().await;
        let to = TransferTarget::Node(id(successor));
        if leader != successor {
            succeeds(cluster.node(leader).transfer_leadership(to)).await;
        }
        let now = soon(leadership.wait_for(|now| now.leader == Some(id(successor))))
            .await
            .map(|now| *now)
            .unwrap();
        let is_told = now.reason == LeadershipReason::HandedOver(id(successor));
        assert!(is_told || leader == successor, "{}", now.reason);
    }

    let leader = cluster.leader_other_than(1).await;
    cluster.write(leader, 0..1).await;
    cluster.book(1).has(1).await;
    let now = *leadership.borrow();

    succeeds(node.shutdown()).await;
    let mut last = None;
    while let Some(event) = soon(events.next()).await {
        if let NodeEvent::LeadershipChanged(leadership) = event {
            last = Some(leadership);
        }
    }
    assert!(events.missed() > 0, "everything fitted into the stream");
    assert_eq!(last, Some(now));
}
