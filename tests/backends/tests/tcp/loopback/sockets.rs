//! Tests that need TCP sockets.

use raft_core::units::HumanDuration;

use super::End;
use super::host_lanes::{greet, greeted};
use super::strangers::Raw;

#[tokio::test]
async fn one_address_has_so_many_connections_and_is_told_so() {
    let two = End::start_with(2, |config| config.inbound_connections_per_address_max = 3);
    let mut callers = Vec::new();
    for _ in 0..3 {
        callers.push(Raw::dial(&two).await);
    }
    two.counts(|stats| stats.inbound_open == 3).await;
    let refusal = Raw::dial(&two).await.refusal().await;
    let setting = "inbound_connections_per_address_max";
    assert!(refusal.text.contains(setting), "{refusal}");
    drop(callers);
    two.counts(|stats| stats.inbound_open == 0).await;
    let mut one = End::start(1);
    let mut two = two;
    one.reaches(&mut two, 1).await;
    two.reaches(&mut one, 2).await;
}

#[tokio::test]
async fn the_lane_of_a_host_to_an_unused_address_ends_and_comes_back() {
    let one = End::host(1, &[], |config| {
        config.keepalive = HumanDuration::from_millis(5);
        config.idle_timeout = HumanDuration::from_millis(200);
    });
    let mut two = End::host(2, &[], |_| {});
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    tokio::task::yield_now().await;
    let before = tasks();
    for _ in 0..2 {
        greet(&one, &two.peer());
        greeted(&mut two).await;
        one.counts(|_| tasks() <= before).await;
    }
}
