//! The scheduled verifications of all groups together take at most 1 % of a host's time.

use std::time::Duration;

use raft_core::host::GroupInfo;
use raft_core::internal::cluster::fingerprint;
use raft_test_support::{Book, Hosts, Recorder, SlowDigest, group, members, succeeds};
use tokio::time::{Instant, sleep};

const GROUPS: u64 = 12;
const DIGEST: Duration = Duration::from_millis(50);

#[tokio::test(start_paused = true)]
async fn many_groups_take_turns_within_a_hundredth_of_the_time_and_become_idle_again() {
    // Otherwise the first comparison reads the executable, for a time that depends on the machine.
    fingerprint();
    let mut hosts = Hosts::unstarted(3);
    for id in 1..=3 {
        let machine = SlowDigest::new(Book::new(), DIGEST);
        let machines = move |_: &GroupInfo| Ok(machine.with_book(Book::new()));
        let host = succeeds(hosts.host_builder(id, machines).start()).await;
        hosts.running.insert(id, host);
    }

    let mut comparisons = Recorder::of_comparisons();
    for number in 1..=GROUPS {
        let leader = 1 + number % 3;
        let created = hosts.host(leader).create(group(number), members(3));
        comparisons.watch(&succeeds(created.into_future()).await);
    }
    hosts.become_idle().await;
    hosts.write(1..=GROUPS, 0..1).await;

    let mut times = Vec::<Instant>::new();
    for _ in 0..GROUPS {
        let (time, verification) = comparisons.next_record().await;
        assert!(verification.is_unanimous());
        times.push(time);
    }

    // Every host digests every group. Each begins its first comparison at once, so the first three
    // are not paid for yet.
    for (paid, time) in (1..).zip(times.iter().skip(3)) {
        assert!(*time - times[0] >= 100 * paid * DIGEST, "{times:?}");
    }

    sleep(Duration::from_secs(2)).await;
    assert_eq!(hosts.messages_during(Duration::from_secs(60)).await, 0);
}
