//! A subscriber learns that it should move to a different node.

use std::task::{Context, Waker};
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::node::SubscriptionError;
use raft_core::sessions::Sessions;
use raft_core::typed::TypedAdapter;
use raft_service::{EntryMeta, Group, InMemory, LogIndex, Replicated, Subscription};
use raft_test_support::{Cluster, assert_matches, cluster_test, soon, succeeds};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Sum(u64);

impl Replicated for Sum {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, number: u64) {
        self.0 += number;
    }
}

const MINUTE: Duration = Duration::from_secs(60);

/// Three members, and their handles in the order of their ids.
async fn start() -> (Cluster, Vec<Group<Sum>>) {
    let mut cluster = Cluster::unstarted(3);
    let states = [(); 3].map(|()| InMemory::new(Sum::default()));
    for (id, state) in (1..).zip(&states) {
        let machine = Sessions::new(TypedAdapter(state.share()));
        cluster.start_by(id, |it, _| it.builder(id, machine)).await;
    }
    cluster.bootstrapped().await;

    let group = |(id, state)| Group::of_node(cluster.node(id).clone(), state);
    let groups = (1..).zip(&states).map(group).collect();
    (cluster, groups)
}

fn at(groups: &[Group<Sum>], id: u64) -> &Group<Sum> {
    groups.get(usize::try_from(id).unwrap() - 1).unwrap()
}

async fn subscribe(group: &Group<Sum>) -> Subscription<u64> {
    // A short timeout of the handle must not end the subscription in an election.
    let group = group.with_timeout(Duration::from_millis(100));
    succeeds(group.subscribe(LogIndex::FIRST, 1 << 20)).await
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_at_a_node_that_is_cut_off_is_told_and_may_go_on_waiting() {
    let (cluster, groups) = start().await;

    for (number, is_leader) in [(1, false), (2, true)] {
        let leader = cluster.leader().await;
        let other = cluster.other_than(leader);
        let (cut_off, writer) = if is_leader {
            (leader, other)
        } else {
            (other, leader)
        };
        let mut subscription = subscribe(at(&groups, cut_off)).await;
        for earlier in 1..number {
            assert_eq!(succeeds(subscription.next()).await.1, earlier);
        }

        cluster.network.isolate(cut_off);
        let began = Instant::now();
        // The subscriber cancels each call before the next check.
        let error = soon(async {
            loop {
                if let Ok(next) = timeout(Duration::from_millis(300), subscription.next()).await {
                    break next.unwrap_err();
                }
            }
        });
        assert_matches!(error.await, SubscriptionError::OutOfTouch);
        assert!((10..15).contains(&began.elapsed().as_secs()));

        succeeds(at(&groups, writer).execute(number)).await;
        cluster.network.heal();
        assert_eq!(succeeds(subscription.next()).await.1, number);
    }
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_at_a_removed_node_is_told() {
    let (cluster, groups) = start().await;
    let leader = cluster.leader().await;
    let removed = cluster.other_than(leader);
    let mut subscription = subscribe(at(&groups, removed)).await;

    let change = MembershipChange::new().remove(removed);
    succeeds(cluster.node(leader).change_membership(change)).await;

    // A host deletes the replica.
    assert_matches!(
        timeout(MINUTE, subscription.next()).await,
        Ok(Err(
            SubscriptionError::OutOfTouch | SubscriptionError::Stopped(_)
        ))
    );
}

#[cluster_test(start_paused = true)]
async fn a_subscriber_outlasts_an_idle_group_and_an_election() {
    let (mut cluster, groups) = start().await;
    let leader = cluster.leader().await;
    let follower = at(&groups, cluster.other_than(leader));
    let mut at_leader = subscribe(at(&groups, leader)).await;
    let mut at_follower = subscribe(follower).await;

    let either = async {
        tokio::select! {
            next = at_leader.next() => next,
            next = at_follower.next() => next,
        }
    };
    timeout(MINUTE / 2, either).await.unwrap_err();

    cluster.network.isolate(leader);
    cluster.stop_node(leader).await;
    timeout(MINUTE / 2, at_follower.next()).await.unwrap_err();

    succeeds(follower.execute(7)).await;
    assert_eq!(succeeds(at_follower.next()).await.1, 7);
}

#[cluster_test]
async fn a_subscription_is_read_on_a_thread_without_a_runtime() {
    let (_cluster, groups) = start().await;
    let mut subscription = subscribe(at(&groups, 1)).await;

    let (tell, is_waiting) = oneshot::channel();
    let reader = std::thread::Builder::new().spawn(move || {
        let mut next = Box::pin(subscription.next());
        let mut context = Context::from_waker(Waker::noop());
        tell.send(next.as_mut().poll(&mut context).is_pending())
            .unwrap();
        drop(next);
        subscription
    });
    assert!(succeeds(is_waiting).await);

    let mut subscription = reader.unwrap().join().unwrap();
    succeeds(at(&groups, 1).execute(7)).await;
    assert_eq!(succeeds(subscription.next()).await.1, 7);
}
