//! A node is killed and started again.

use std::thread;

use raft_core::units::HumanDuration;

use super::{End, Setup};

/// Silence alone would be noticed only after an hour.
pub(crate) fn patient(config: &mut super::kind::TransportConfig) {
    config.keepalive = HumanDuration::from_millis(30 * 60_000);
    config.idle_timeout = HumanDuration::from_millis(60 * 60_000);
}

#[tokio::test]
async fn a_killed_node_that_is_back_is_dialed_again_at_once() {
    let mut one = End::start_with(1, patient);
    let machine = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let started = machine.spawn(async { End::start_with(2, patient) });
    let mut two = started.await.unwrap();
    let peer = two.peer();
    one.reaches(&mut two, 1).await;
    // Dropping the runtime ends the node before it can send anything.
    let killed = thread::Builder::new().spawn(move || drop(machine));
    killed.unwrap().join().unwrap();
    drop(two);
    let mut setup = Setup::with(|it| patient(&mut it.config));
    setup.listen.clone_from(&peer.address);
    let mut two = End::start_as(2, setup);
    one.beat(&peer, 2);
    one.told_unreachable(2).await;
    one.reaches(&mut two, 3).await;
}
