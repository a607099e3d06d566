//! Tests that concurrent calls share their rounds of messages. The rounds are counted on a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use raft_core::message::Body;
use raft_core::node::Outcome;
use raft_test_support::{cluster_test, round_trips};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until};

use super::application::Counter;
use super::round_trips::Members;
use crate::{Group, IdempotencyKey};

const CALLS: u64 = 40;

#[derive(Clone, Copy, Debug)]
enum Call {
    Write,
    KeyedWrite,
    Read,
}

impl Call {
    async fn make(self, group: Group<Counter>, number: u64) {
        let key = IdempotencyKey::new(format!("{number} at {:?}", Instant::now()));
        let made = match self {
            Self::Write => group.execute(1).await,
            Self::KeyedWrite => group.execute_keyed(key, 1).await,
            Self::Read => group.read(|counter| counter.0).await,
        };
        made.unwrap();
    }
}

/// Makes the calls as a busy server does: each look at its sockets finds some further requests.
async fn make_staggered(call: Call, group: &Group<Counter>) {
    let mut handlers = JoinSet::new();
    for number in 0..CALLS {
        handlers.spawn(call.make(group.clone(), number));
        if number % 2 == 1 {
            yield_now().await;
        }
    }
    handlers.join_all().await;
}

/// Counts the messages of a kind from now on.
fn count(members: &Members, is_counted: fn(&Body) -> bool) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    members.cluster.network.lose_when(move |message| {
        counter.fetch_add(is_counted(&message.body).into(), Ordering::Relaxed);
        false
    });
    count
}

fn has_entries(body: &Body) -> bool {
    matches!(body, Body::Append { entries, .. } if !entries.is_empty())
}

/// The first calls go at once, because nothing shows yet that more will come. All others share the second round.
#[cluster_test(start_paused = true)]
async fn concurrent_writes_share_two_rounds() {
    let members = Members::start().await;

    for (group, expected_trips) in [(&members.leader, 1), (&members.follower, 2)] {
        // This opens the session.
        make_staggered(Call::Write, group).await;

        for call in [Call::Write, Call::KeyedWrite] {
            let appends = count(&members, has_entries);
            let ((), trips) = round_trips(make_staggered(call, group)).await;

            let rounds = appends.load(Ordering::Relaxed) / 2;
            assert!((1..=2).contains(&rounds), "{rounds} rounds of {call:?}");
            assert_eq!(trips, expected_trips, "{call:?}");
        }
    }
}

#[cluster_test(start_paused = true)]
async fn concurrent_reads_at_a_follower_share_two_barriers() {
    let members = Members::start().await;
    let barriers = count(&members, |body| matches!(body, Body::ReadIndex { .. }));

    let ((), trips) = round_trips(make_staggered(Call::Read, &members.follower)).await;
    assert_eq!((barriers.load(Ordering::Relaxed), trips), (2, 1));
}

/// A message takes 10 ms. The early reads ask the leader before the write is committed, and have their answer after it.
#[cluster_test(start_paused = true)]
async fn a_read_joins_no_barrier_that_was_requested_before_it() {
    let members = Members::start().await;
    members.leader.execute(1).await.unwrap();
    let read = || members.follower.read(|counter| counter.0);
    read().await.unwrap();

    let began = Instant::now();
    let early = async {
        sleep_until(began + Duration::from_millis(6)).await;
        let values = tokio::join!(read(), read());
        (values.0.unwrap(), Instant::now())
    };
    let late = async {
        members.leader.execute(1).await.unwrap();
        let asked = Instant::now();
        let values = tokio::join!(read(), read());
        ([values.0.unwrap(), values.1.unwrap()], asked)
    };
    let ((early_value, early_answered), (late_values, late_asked)) = tokio::join!(early, late);

    assert_eq!(early_value, 1);
    assert!(late_asked < early_answered, "the barriers did not overlap");
    assert_eq!(late_values, [2, 2]);
}

#[cluster_test(start_paused = true)]
async fn each_write_of_a_batch_keeps_its_order_its_deadline_and_its_cancellation() {
    let members = Members::start().await;
    let group = &members.leader;
    make_staggered(Call::Write, group).await;

    let hasty = group.with_timeout(Duration::from_millis(1));
    let cancelled = async {
        assert!(group.execute(1_000).now_or_never().is_none());
    };
    let in_order = join_all((0..10).map(|_| group.execute(1)));
    let batch = async {
        // The earlier calls make the following ones gather.
        yield_now().await;
        yield_now().await;
        tokio::join!(biased; cancelled, in_order, hasty.execute(0))
    };
    let (_, ((), values, timed_out)) =
        tokio::join!(join_all([group.execute(0), group.execute(0)]), batch);

    let values = values.into_iter().map(Result::unwrap);
    assert!(values.eq(CALLS + 1..=CALLS + 10));
    // Its deadline has passed while the earlier calls of its task were under way.
    assert_eq!(timed_out.unwrap_err().outcome(), Outcome::NeverApplied);
    let alone = hasty.execute(0).await;
    assert_eq!(alone.unwrap_err().outcome(), Outcome::Unknown);
}
