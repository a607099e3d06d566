//! Checks that nodes of different clusters, groups or recovery epochs never hear each other, even
//! if a wrong address connects them.

use raft_core::Identity;
use raft_core::id::{ClusterId, GroupId, NodeId, RecoveryEpoch};

use super::backend::{TransportBackend, Verdict};
use super::make::{append, heartbeat};
use super::running::run;
use super::sending::TestSnapshot;
use super::test_node::Setup;

/// Two clusters have each other's addresses.
pub fn another_cluster_is_not_heard(backend: &mut dyn TransportBackend) -> Verdict {
    is_not_heard(backend, |local| {
        local.cluster = ClusterId::from_name("another");
    })
}

/// Two groups of one cluster have each other's addresses.
pub fn another_group_is_not_heard(backend: &mut dyn TransportBackend) -> Verdict {
    is_not_heard(backend, |local| local.group = GroupId::new(8))
}

/// One node was absent while its group was recovered from a lost quorum.
pub fn the_time_before_a_recovery_is_not_heard(backend: &mut dyn TransportBackend) -> Verdict {
    is_not_heard(backend, |local| local.epoch = RecoveryEpoch::new(1))
}

/// The address belongs to a different node than the sender believes, because the machine was given to another
/// node.
pub fn a_message_for_another_node_is_not_delivered(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let (mut two, mut friend) = (net.node(2), net.node(4));
        let mut wrong = two.peer();
        wrong.id = NodeId::new(3);
        for _ in 0..ROUNDS {
            one.outbox.send_new(&wrong, heartbeat());
            one.outbox.send_new(&wrong, append(100));
            one.outbox.deliver(&mut friend, heartbeat()).await;
            one.outbox.deliver(&mut friend, append(100)).await;
        }
        let outcome = one.transfer(&wrong, TestSnapshot::of(10_000)).await;
        assert!(outcome.is_err(), "a snapshot for node 3 was sent to node 2");
        one.outbox.deliver(&mut two, append(100)).await;
        two.stop().await;
        // The inbox checks that every message was meant for node 2.
        two.drain();
        two.snapshot_store
            .assert_empty("node 2 accepted a snapshot for node 3");
        Verdict::Held
    })
}

/// The sender is told, whichever of the two nodes has connected.
pub fn a_snapshot_of_a_stranger_is_refused(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let other = |local: &mut Identity| local.cluster = ClusterId::from_name("another");
        let mut stranger = net.start(Setup::of(2).named(other));
        let (ours, theirs) = (one.peer(), stranger.peer());
        for (from, to) in [(&mut one, theirs), (&mut stranger, ours)] {
            let outcome = from.transfer(&to, TestSnapshot::of(1 << 20)).await;
            assert!(outcome.is_err(), "a foreign node accepted a snapshot");
        }
        for node in [&one, &stranger] {
            node.snapshot_store
                .assert_empty("a snapshot from a foreign node arrived");
        }
        Verdict::Held
    })
}

/// How often each node tries to be heard.
const ROUNDS: usize = 50;

/// Gives nodes 2 and 3 a different identity from nodes 1 and 4, and checks that node 1 does not
/// hear node 2. Node 2 also sends to node 3: once those messages have arrived, the ones to node 1
/// would have too.
fn is_not_heard(backend: &mut dyn TransportBackend, differs: fn(&mut Identity)) -> Verdict {
    run(backend, async |net| {
        let (one, mut friend) = (net.node(1), net.node(4));
        let stranger = net.start(Setup::of(2).named(differs));
        let mut relative = net.start(Setup::of(3).named(differs));
        for _ in 0..ROUNDS {
            for body in [heartbeat(), append(100)] {
                stranger.outbox.send_new(&one.peer(), body.clone());
                one.outbox.send_new(&stranger.peer(), body.clone());
                stranger.outbox.deliver(&mut relative, body.clone()).await;
                one.outbox.deliver(&mut friend, body).await;
            }
        }
        for mut node in [one, friend, stranger, relative] {
            node.stop().await;
            // The inbox reports every message from a stranger.
            node.drain();
        }
        Verdict::Held
    })
}
