//! A disk that works, but takes much longer than those of the other voters.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::membership::Priority;
use raft_core::node::TransferTarget;
use raft_test_support::{
    Cluster, Gate, TIMEOUT, before_log_write, cluster_test, id, soon, succeeds,
};
use tokio::time::{Instant, sleep};

const SLOW_WRITE: Duration = Duration::from_millis(200);

/// Three voters whose log writes pass a gate.
struct Gated {
    cluster: Cluster,
    gates: BTreeMap<u64, Gate>,
}

impl Gated {
    async fn start() -> Self {
        Self::start_on(Cluster::unstarted(3)).await
    }

    async fn start_on(mut cluster: Cluster) -> Self {
        let mut gates = BTreeMap::new();
        for id in 1..=3 {
            let gate = Gate::default();
            gates.insert(id, gate.clone());
            let hook = move |stores| {
                let gate = gate.clone();
                before_log_write(stores, move |_| {
                    gate.pass();
                    Ok(())
                })
            };
            cluster.disks[&id].state().may_block = true;
            cluster
                .start_by(id, |it, book| it.builder(id, book).stores(hook))
                .await;
        }
        cluster.write_at_leader(0..1).await;
        Self { cluster, gates }
    }

    /// Writes for this many election timeouts while these disks are slow. Returns whether the
    /// leader has stayed.
    async fn leader_stays(&self, timeouts: u32, slow: &[u64]) -> bool {
        let node = self.cluster.node(self.cluster.leader().await);
        let term = node.watch().borrow().term;
        let end = Instant::now() + timeouts * TIMEOUT;
        while Instant::now() < end && node.watch().borrow().term == term {
            slow.iter().for_each(|id| self.gates[id].close());
            let disks = async {
                sleep(SLOW_WRITE).await;
                self.gates.values().for_each(Gate::open);
            };
            // The write fails if it meets the handover.
            drop(tokio::join!(soon(node.propose("line")), disks));
            // The followers pass their gates too.
            sleep(Duration::from_millis(1)).await;
        }
        node.watch().borrow().term == term
    }
}

#[cluster_test(start_paused = true)]
async fn a_leader_with_a_slow_disk_hands_over_and_waits_twice_as_long_the_next_time() {
    let it = Gated::start().await;
    let slow = it.cluster.leader().await;
    assert!(it.leader_stays(9, &[slow]).await);
    assert!(!it.leader_stays(4, &[slow]).await);
    let fast = it.cluster.leader_other_than(slow).await;
    assert!(it.leader_stays(15, &[slow]).await);
    let back = TransferTarget::Node(id(slow));
    succeeds(it.cluster.node(fast).transfer_leadership(back)).await;
    assert!(it.leader_stays(19, &[slow]).await);
    assert!(!it.leader_stays(4, &[slow]).await);
}

#[cluster_test(start_paused = true)]
async fn a_leader_with_a_slow_disk_stays_if_the_handover_is_off() {
    let mut cluster = Cluster::unstarted(3);
    cluster.config.slow_disk_handover = false;
    let it = Gated::start_on(cluster).await;
    let slow = it.cluster.leader().await;
    assert!(it.leader_stays(20, &[slow]).await);
}

#[cluster_test(start_paused = true)]
async fn a_leader_stays_if_every_quorum_has_a_slow_disk() {
    let it = Gated::start().await;
    let leader = it.cluster.leader().await;
    let follower = it.cluster.other_than(leader);
    assert!(it.leader_stays(15, &[leader, follower]).await);
}

#[cluster_test(start_paused = true)]
async fn a_preferred_leader_returns_only_when_its_disk_has_recovered() {
    let it = Gated::start().await;
    let slow = it.cluster.leader().await;
    let prefer = MembershipChange::new().set_priority(slow, Priority::new(200));
    succeeds(it.cluster.node(slow).change_membership(prefer)).await;
    assert!(!it.leader_stays(13, &[slow]).await);
    let fast = it.cluster.leader_other_than(slow).await;
    assert!(it.leader_stays(40, &[slow]).await);
    assert!(it.leader_stays(20, &[]).await);
    assert!(!it.leader_stays(20, &[]).await);
    assert_eq!(it.cluster.leader_other_than(fast).await, slow);
}
