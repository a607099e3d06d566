//! A follower behind a slow or a long link.

use std::time::Duration;

use futures_util::{StreamExt as _, stream::iter};
use raft_kv::local::RemoteServer;
use raft_service::config::TransportKind;
use raft_test_support::sampled;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::cluster::Cluster;
use crate::common::{PATIENCE, unhurried};

const MB: u64 = 1_000_000;
const VALUE: &[u8] = &[7; 100_000];
const VALUE_BYTES: u64 = VALUE.len() as u64;
const REMOTE: u64 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_over_a_link_of_4_megabytes_a_second() {
    catches_up(4 * MB, Duration::ZERO).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_over_a_link_with_150_milliseconds_each_way() {
    catches_up(8 * MB, Duration::from_millis(150)).await;
}

/// A follower lacks up to 40 MB, and writes take half of the link to it. It catches up, and most of the data that
/// is sent to it is new.
async fn catches_up(bytes_per_second: u64, delay: Duration) {
    // The leader's window shrinks with the backlog, so that a repeated window weighs the same in both sizes.
    let divisor: u8 = sampled(4, 1);
    let link = RemoteServer::new(REMOTE, 3, bytes_per_second, delay).await;
    let link = link.unwrap();
    let mut cluster = Cluster::running(3, |config| {
        unhurried(config);
        config.raft.transport = TransportKind::Tcp;
        config.raft.tuning.in_flight_bytes_max /= usize::from(divisor);
        config.raft.tuning.append_bytes_max /= usize::from(divisor);
        link.lead_to(config);
    })
    .await;
    // If the founder were lost before the others had heard of the founding, the group would wait for it.
    put(&cluster, 0).await;
    // Refused if node 1 leads already.
    let _ = cluster.transfer(Some(1));
    cluster.kill(REMOTE);
    let mut written = 40 * MB / u64::from(divisor) / VALUE_BYTES;
    let backlog = iter(0..written).for_each_concurrent(8, |number| put(&cluster, number));
    backlog.await;

    let (before, began) = (link.bytes_sent(), Instant::now());
    cluster.start(REMOTE).unwrap();
    let each = Duration::from_micros(VALUE_BYTES * 1_000_000 / (bytes_per_second / 2));
    let mut ticks = interval(each);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let catching_up = async {
        while !is_within(&cluster, 20).await {
            for _ in 0..10 {
                ticks.tick().await;
                put(&cluster, written).await;
                written += 1;
            }
        }
        // Values that were not sent yet would hide repeated ones.
        while !is_within(&cluster, 0).await {
            ticks.tick().await;
        }
    };
    let caught_up = timeout(2 * PATIENCE, catching_up).await;
    let (sent, took) = (link.bytes_sent() - before, began.elapsed());
    println!("{written} values, {sent} bytes sent in {took:?}, caught up: {caught_up:?}");
    caught_up.expect("the follower does not catch up");
    let all = written * VALUE_BYTES;
    assert!(
        sent * 8 <= all * 10,
        "of {sent} bytes at most {all} were new"
    );
    cluster.stop_all().await.unwrap();
}

/// Whether the follower lacks at most this many committed entries.
async fn is_within(cluster: &Cluster, entries: u64) -> bool {
    let client = &cluster.client;
    let leader = client.leader(PATIENCE).await.unwrap();
    let (leader, follower) = (
        client.status_of(&leader, PATIENCE).await,
        client.status_of(&cluster.url(REMOTE), PATIENCE).await,
    );
    match (leader, follower) {
        (Ok(leader), Ok(follower)) => follower.applied + entries >= leader.committed,
        _ => false,
    }
}

async fn put(cluster: &Cluster, number: u64) {
    cluster.put(&format!("key {number}"), VALUE).await;
}
