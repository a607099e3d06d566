//! Bare nodes and replicas of hosts, on a paused clock and a network that loses and reorders messages.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::future::poll_immediate;
use parking_lot::Mutex;
use raft_core::message::{Body, Message};
use raft_core::node::TransferTarget;
use raft_core::sessions::{NamedLimits, Sessions};
use raft_core::{Node, Outcome, TypedAdapter};
use raft_service::{Group, IdempotencyKey, InMemory};
use raft_test_support::{
    Cluster, DistantTransport, cluster_test, fails, known_leader, round_trips, sampled, soon,
    succeeds,
};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::writers::{Chance, Journal, PATIENCE, Writers};

/// Three distant members. The leader is the first.
struct Members {
    cluster: Cluster,
    nodes: Vec<Node>,
    groups: Vec<Group<Journal>>,
}

impl Members {
    async fn start(
        detour: impl Fn(&Message) -> Option<Duration> + Clone + Send + Sync + 'static,
    ) -> Self {
        let cluster = Cluster::stopped(3).await;
        let (mut nodes, mut groups) = (Vec::new(), Vec::new());
        for id in 1..=3 {
            let state = InMemory::new(Journal::default());
            let machine = Sessions::new(TypedAdapter(state.share()));
            let transport = DistantTransport::new(cluster.network.transport(id));
            let builder = cluster.builder(id, machine);
            let node = succeeds(
                builder
                    .transport(transport.with_detours(detour.clone()))
                    .start(),
            )
            .await;
            groups.push(Group::of_node(node.clone(), &state));
            nodes.push(node);
        }

        // The first leader may still hand over to a preferred one.
        sleep(Duration::from_secs(11)).await;
        let leader = usize::try_from(known_leader(nodes.first().unwrap()).await.get()).unwrap() - 1;
        nodes.swap(0, leader);
        groups.swap(0, leader);
        Self {
            cluster,
            nodes,
            groups,
        }
    }

    async fn journal(&self) -> Journal {
        let group = self.groups.first().unwrap().with_timeout(PATIENCE);
        succeeds(group.read(Journal::clone)).await
    }

    /// Waits until no message is on a detour.
    async fn final_numbers(&self) -> Vec<u64> {
        sleep(Duration::from_secs(10)).await;
        self.journal().await.0.remove(&0).unwrap_or_default()
    }
}

fn is_forward(message: &Message) -> bool {
    matches!(message.body, Body::Propose { .. })
}

#[cluster_test(start_paused = true)]
async fn generated_calls_keep_their_order_through_elections_and_lost_or_late_forwards() {
    for seed in 0..sampled(2, 100) {
        let detours = Arc::new(Mutex::new(Chance::new(seed)));
        let members = Members::start(move |message| {
            let mut chance = detours.lock();
            let is_late = is_forward(message) && chance.below(12) == 0;
            is_late.then(|| Duration::from_millis(chance.below(4_000)))
        })
        .await;
        let network = &members.cluster.network;

        let mut chance = Chance::new(seed);
        let writers = Writers::start(seed, &members.groups, &[1, 3, 60]);
        for _ in 0..12 {
            let node = &members.nodes[usize::try_from(chance.below(3)).unwrap()];
            match chance.below(4) {
                0 => network.isolate(node.id()),
                1 => node.campaign(),
                2 => drop(node.transfer_leadership(TransferTarget::Best).await),
                _ => {
                    let losses = Mutex::new(Chance::new(chance.below(1_000)));
                    network.lose_when(move |message| {
                        let is_answer = matches!(message.body, Body::ProposeReply { .. });
                        (is_forward(message) || is_answer) && losses.lock().below(3) == 0
                    });
                }
            }

            writers.succeed(100 + chance.below(200)).await;
            network.heal();
        }

        let journal = async {
            sleep(Duration::from_secs(10)).await;
            members.journal().await
        };
        soon(writers.check(journal)).await;
    }
}

#[cluster_test(start_paused = true)]
async fn a_first_burst_beyond_the_window_of_a_session_keeps_its_order() {
    for member in [0, 1] {
        let members = Members::start(|_| None).await;
        let calls = (0..5_000).map(|number| members.groups[member].execute((0, number)));
        assert!(soon(join_all(calls)).await.iter().all(Result::is_ok));
        assert_eq!(members.final_numbers().await, Vec::from_iter(0..5_000));
    }
}

#[cluster_test(start_paused = true)]
async fn the_calls_that_a_task_begins_together_share_their_round_trips() {
    let members = Members::start(|_| None).await;
    for (group, expected) in members.groups.iter().zip([1, 2]) {
        let burst = || join_all((0..64).map(|number| group.execute((0, number))));
        // The node learns the pace of its machine.
        soon(burst()).await;
        assert_eq!(round_trips(burst()).await.1, expected);
    }
}

#[cluster_test(start_paused = true)]
async fn a_call_that_is_no_longer_polled_does_not_stop_its_successors() {
    let members = Members::start(|_| None).await;
    let group = &members.groups[1];

    let mut neglected = pin!(group.execute((0, 1)));
    assert!(poll_immediate(&mut neglected).await.is_none());
    assert_eq!(round_trips(group.execute((0, 2))).await, (Ok(2), 2));
    assert_eq!(neglected.await, Ok(1));
    assert_eq!(members.final_numbers().await, [1, 2]);
}

#[cluster_test(start_paused = true)]
async fn a_late_forward_is_not_applied_after_the_next_call_of_a_task_that_has_given_up() {
    for is_dropped in [true, false] {
        let is_late = Arc::new(AtomicBool::new(false));
        let delays = Arc::clone(&is_late);
        let members = Members::start(move |message| {
            let is_delayed = is_forward(message) && delays.swap(false, Ordering::Relaxed);
            is_delayed.then_some(Duration::from_secs(3))
        })
        .await;
        let (group, wait) = (&members.groups[1], Duration::from_millis(100));
        succeeds(group.execute((0, 0))).await;

        is_late.store(true, Ordering::Relaxed);
        if is_dropped {
            fails(timeout(wait, group.execute((0, 1)))).await;
        } else {
            let problem = fails(group.with_timeout(wait).execute((0, 1))).await;
            assert_eq!(problem.outcome(), Outcome::Unknown);
        }
        succeeds(group.execute((0, 2))).await;

        let numbers = members.final_numbers().await;
        assert!(numbers == [0, 2] || numbers == [0, 1, 2], "{numbers:?}");
    }
}

#[cluster_test(start_paused = true)]
async fn a_group_without_calls_has_no_task() {
    let members = Members::start(|_| None).await;
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let before = tasks();

    soon(join_all(
        (0..100).map(|number| members.groups[1].execute((0, number))),
    ))
    .await;
    members.cluster.network.lose_when(is_forward);
    let hurried = members.groups[1].with_timeout(Duration::from_millis(100));
    fails(hurried.execute((0, 100))).await;

    // A lost command is not sent again unless a further call follows it.
    members.cluster.network.heal();
    assert_eq!(members.final_numbers().await, Vec::from_iter(0..100));
    assert_eq!(tasks(), before);
}

#[cluster_test(start_paused = true)]
async fn calls_with_different_timeouts_share_their_round_trips() {
    let members = Members::start(|_| None).await;
    let groups =
        [8, 10].map(|seconds| members.groups[0].with_timeout(Duration::from_secs(seconds)));

    let calls = (0..10).zip(groups.iter().cycle());
    let calls = join_all(calls.map(|(number, group)| group.execute((0, number))));
    assert_eq!(round_trips(calls).await.1, 1);
}

#[cluster_test(start_paused = true)]
async fn a_keyed_call_that_must_ask_for_room_is_not_overtaken_and_so_does_not_fail() {
    let members = Members::start(|_| None).await;
    // A first request finds room beside 167 others.
    let mut limits = NamedLimits::default();
    limits.table_bytes_max = 400 * (200 + u64::from(limits.response_bytes_max));
    let group = members.groups[0]
        .with_named_limits(limits)
        .with_timeout(PATIENCE);
    let call = |number: u64, is_keyed: bool| {
        let key = is_keyed.then(|| IdempotencyKey::new(number.to_string()));
        group.execute_keyed(key.unwrap_or_default(), (0, number))
    };

    for number in 0..200 {
        succeeds(call(number, true)).await;
    }
    let results = soon(join_all(
        (200..220).map(|number| call(number, number % 2 == 0)),
    ))
    .await;

    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(members.final_numbers().await, Vec::from_iter(0..220));
}
