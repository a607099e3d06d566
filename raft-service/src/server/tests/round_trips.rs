//! Tests how many log entries and round trips a write takes. They are counted on a paused clock.

use raft_core::TypedAdapter;
use raft_core::message::Body;
use raft_core::node::SessionUsage;
use raft_core::sessions::{NamedLimits, Sessions};
use raft_test_support::{
    Cluster, DistantTransport, cluster_test, known_leader, round_trips, succeeds,
};

use super::DEADLINE;
use super::application::Counter;
use super::requests::pass;
use crate::{Group, IdempotencyKey, InMemory, Replica};

/// Three distant members. Their sessions last for [`SESSION_SECONDS`].
pub(super) struct Members {
    pub(super) cluster: Cluster,
    pub(super) leader: Group<Counter>,
    pub(super) follower: Group<Counter>,
}

/// Shorter than by default, because lone nodes send heartbeats all the time.
const SESSION_SECONDS: u64 = 20;

impl Members {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::stopped(3).await;
        let mut limits = crate::call::replica::SESSION_LIMITS;
        limits.lifetime = std::time::Duration::from_secs(SESSION_SECONDS);

        let mut groups = Vec::new();
        for id in 1..=3 {
            let state = InMemory::new(Counter(0));
            let machine = Sessions::new(TypedAdapter(state.share()));
            let transport = DistantTransport::new(cluster.network.transport(id));
            let node = succeeds(cluster.builder(id, machine).transport(transport).start()).await;
            let replica = Replica::with_limits(node, limits);
            groups.push(Group::of_replica(replica, &state).with_timeout(DEADLINE));
        }

        // The first leader may still hand over to a preferred one.
        pass(11).await;
        let leader = known_leader(&groups[0].node().await.unwrap()).await;
        let leader = groups.remove(usize::try_from(leader.get()).unwrap() - 1);
        let follower = groups.remove(0);
        Self {
            cluster,
            leader,
            follower,
        }
    }

    /// The entries and the round trips of one write.
    async fn cost(&self, group: &Group<Counter>, key: IdempotencyKey) -> (u64, u128) {
        let node = self.leader.node().await.unwrap();
        let last_index = async || node.status().await.unwrap().raft.last.index;

        let before = last_index().await;
        let (executed, trips) = round_trips(group.execute_keyed(key, 1)).await;
        executed.unwrap();
        (last_index().await.distance_from(before), trips)
    }

    async fn usage(&self) -> SessionUsage {
        let node = self.leader.node().await.unwrap();
        node.status().await.unwrap().sessions.unwrap()
    }
}

#[cluster_test(start_paused = true)]
async fn an_occasional_write_takes_one_entry_and_opens_no_session() {
    let members = Members::start().await;

    for pause in [0, 3, 2 * SESSION_SECONDS] {
        for (group, trips) in [(&members.leader, 1), (&members.follower, 2)] {
            let keyed = IdempotencyKey::new(format!("order-{pause}-{trips}"));
            for key in [IdempotencyKey::default(), keyed] {
                pass(pause).await;
                let cost = members.cost(group, key).await;
                assert_eq!(cost, (1, trips), "{key:?} after {pause} s");
            }
        }
    }
    assert_eq!(members.usage().await.sessions, 0);
}

#[cluster_test(start_paused = true)]
async fn a_stream_opens_one_session_on_the_side_and_does_not_return_to_it_after_its_end() {
    let members = Members::start().await;
    let no_key = IdempotencyKey::default();

    for (group, expected_trips) in [(&members.leader, 1), (&members.follower, 2)] {
        let mut entries = 0;
        for _ in 0..40 {
            let (added, trips) = members.cost(group, no_key).await;
            assert_eq!(trips, expected_trips);
            entries += added;
        }
        assert_eq!(entries, 41);
        assert_eq!(members.usage().await.named_requests, 16);

        pass(SESSION_SECONDS + 1).await;
        assert_eq!(members.cost(group, no_key).await, (1, expected_trips));
        pass(2 * SESSION_SECONDS).await;
    }
}

#[cluster_test(start_paused = true)]
async fn an_occasional_write_whose_answer_is_lost_is_applied_once() {
    let members = Members::start().await;
    let network = &members.cluster.network;
    let node = members.leader.node().await.unwrap();
    let before = node.status().await.unwrap().raft.last.index;

    network.lose_when(|message| matches!(message.body, Body::ProposeReply { .. }));
    let heal = async {
        let repeated = node.wait_for(|status| status.raft.last.index > before.next());
        succeeds(repeated).await;
        network.heal();
    };
    let (response, ()) = tokio::join!(members.follower.execute(5), heal);

    assert_eq!(response.unwrap(), 5);
    assert_eq!(members.leader.read(|counter| counter.0).await.unwrap(), 5);
}

#[cluster_test(start_paused = true)]
async fn a_full_table_of_keys_does_not_stop_an_occasional_write() {
    let members = Members::start().await;
    let mut limits = NamedLimits::default();
    limits.table_bytes_max = 256 * (200 + u64::from(limits.response_bytes_max));
    let keyed = members.leader.with_named_limits(limits);

    let mut keys = (0..1_000).map(|number: u32| IdempotencyKey::new(number.to_string()));
    while keyed.execute_keyed(keys.next().unwrap(), 0).await.is_ok() {}

    let cost = members.cost(&members.leader, IdempotencyKey::default());
    assert_eq!(cost.await, (1, 1));
}
