//! Checks that every message arrives unchanged and only at its addressee, whatever its kind and
//! size, and that one over the size limit is dropped without breaking the connection.

use raft_core::id::{FoundingId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Peer;
use raft_core::message::{COMMAND_BYTES, MESSAGE_BYTES};

use super::backend::{TransportBackend, Verdict};
use super::make::{self, APPEND_BYTES, append, heartbeat, propose};
use super::running::run;
use super::test_node::{Setup, TestNode};

/// This includes empty messages and the largest numbers.
pub fn every_kind_of_message_arrives_as_it_was_sent(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut two = net.node(2);
        for body in make::bodies() {
            one.outbox.deliver(&mut two, body).await;
        }
        Verdict::Held
    })
}

/// One node sends many messages on both lanes to two nodes, and one of these restarts. Every message that
/// arrives was sent to that node.
pub fn nothing_arrives_that_was_not_sent(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let (mut two, mut three) = (net.node(2), net.node(3));
        for round in 1..=3 {
            for number in 1..=100 {
                for node in [&two, &three] {
                    one.outbox.send_new(&node.peer(), heartbeat());
                    one.outbox
                        .send_new(&node.peer(), append(round * number * 37));
                    one.outbox.send_new(&node.peer(), propose(number));
                }
                tokio::task::yield_now().await;
            }
            for node in [&mut two, &mut three] {
                one.outbox.deliver(node, heartbeat()).await;
                one.outbox.deliver(node, append(5)).await;
                node.drain();
            }
            two = net.restart(two).await;
        }
        Verdict::Held
    })
}

/// The two directions do not wait for each other.
pub fn messages_pass_both_ways_at_once(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two) = (net.node(1), net.node(2));
        let (first, second) = (one.outbox.clone(), two.outbox.clone());
        for bytes in (0..200_000).step_by(1_000) {
            first.send_new(&two.peer(), append(bytes));
            second.send_new(&one.peer(), append(bytes));
            tokio::task::yield_now().await;
        }
        let there = first.deliver(&mut two, append(7));
        let back = second.deliver(&mut one, append(7));
        tokio::join!(there, back);
        let there = first.deliver(&mut two, heartbeat());
        let back = second.deliver(&mut one, heartbeat());
        tokio::join!(there, back);
        Verdict::Held
    })
}

/// Others can reach the transport at the address that it returns.
pub fn the_local_address_can_be_dialed(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut two = net.node(2);
        let Some(address) = two.outbox.endpoint.transport().local_address() else {
            return Verdict::Skipped("local address");
        };
        let id = two.outbox.local.node;
        let peer = Peer { id, address };
        one.outbox.deliver_at(&peer, &mut two, heartbeat()).await;
        one.outbox.deliver_at(&peer, &mut two, append(10)).await;
        Verdict::Held
    })
}

/// One node has twenty-four peers, and uses both lanes in both directions.
pub fn many_peers_are_reached_and_answer(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut centre = net.node(1);
        let mut others: Vec<TestNode> = (2..=25).map(|node| net.node(node)).collect();
        for other in &others {
            centre.outbox.send_new(&other.peer(), heartbeat());
            centre.outbox.send_new(&other.peer(), append(1_000));
        }
        for other in &mut others {
            centre.outbox.deliver(other, heartbeat()).await;
            centre.outbox.deliver(other, append(1_000)).await;
            other.outbox.deliver(&mut centre, heartbeat()).await;
            other.outbox.deliver(&mut centre, append(1_000)).await;
        }
        Verdict::Held
    })
}

/// The message has exactly the limit of the transport, or 64 MiB if there is none. A further one has as many entries as a node
/// with default settings puts into one message.
pub fn a_message_at_the_limit_arrives(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut two = net.node(2);
        let limit = one.outbox.endpoint.transport().message_bytes_max();
        let limit = limit.unwrap_or(64 << 20);
        for body in bodies_of(limit) {
            let message = one.outbox.message(&two.peer(), body.clone());
            assert_eq!(message.bytes(), limit, "the suite means to be at the limit");
            one.outbox.deliver(&mut two, body).await;
        }

        let many = make::append_of_many(limit.min(1 << 20));
        one.outbox.deliver(&mut two, many).await;
        one.outbox.deliver(&mut two, append(10)).await;
        Verdict::Held
    })
}

/// The message is one byte larger than the limit. The connection and its lanes continue to work.
pub fn a_message_over_the_limit_is_dropped_and_breaks_nothing(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);
        let Some(limit) = one.outbox.endpoint.transport().message_bytes_max() else {
            return Verdict::Skipped("limit on messages");
        };

        one.outbox.deliver(&mut two, heartbeat()).await;
        one.outbox.deliver(&mut two, append(10)).await;

        let before = one.outbox.endpoint.drop_count();
        for body in bodies_of(limit + 1) {
            let number = one.outbox.send_new(&two.peer(), body);
            one.outbox.deliver(&mut two, append(10)).await;
            one.outbox.deliver(&mut two, heartbeat()).await;
            let arrived = one.outbox.arrived(&[number]);
            assert_eq!(
                arrived, 0,
                "a message over the limit of {limit} bytes arrived"
            );
        }

        if let (Some(before), Some(after)) = (before, one.outbox.endpoint.drop_count()) {
            assert!(
                after >= before + 2,
                "two messages over the limit were not counted"
            );
        }
        one.drain();
        let broke = one.was_told_unreachable();
        assert!(!broke, "a message over the limit broke the connection");
        Verdict::Held
    })
}

/// The limit of an inbox never stops a single message, and the message's room is released afterwards.
pub fn a_message_larger_than_the_inbox_passes_alone(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut two = net.start(Setup::of(2).with_inbox(10_000));
        for bytes in [500_000, 9_000, 500_000, 1] {
            one.outbox.deliver(&mut two, append(bytes)).await;
        }
        Verdict::Held
    })
}

/// The ids of the receivers differ only in their high bits, and every number of the message's header is large.
pub fn ids_and_terms_of_every_width_arrive(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let [sender, mut receivers @ ..] = [u64::MAX, 1, (1 << 32) + 1, (1 << 63) + 1].map(|id| {
            net.start(Setup::of(1).named(|local| {
                local.node = NodeId::new(id);
                local.group = GroupId::new(u64::MAX - 1);
                local.incarnation = Incarnation::new(u64::MAX - 2);
                local.epoch = RecoveryEpoch::new(u64::MAX - 3);
            }))
        });

        for body in [heartbeat(), append(10)] {
            for receiver in &mut receivers {
                let peer = receiver.peer();
                let mut message = sender.outbox.message(&peer, body.clone());
                message.term = Term::new(message.term.get() + (1 << 63));
                message.founding = Some(FoundingId::new(u64::MAX - 4));
                sender.outbox.repeat(&peer, receiver, message).await;
            }
        }
        Verdict::Held
    })
}

/// An entry and a command that each make a message of `bytes` bytes.
fn bodies_of(bytes: usize) -> [raft_core::message::Body; 2] {
    let payload = |fixed| bytes.checked_sub(fixed);
    let room = payload(APPEND_BYTES).zip(payload(MESSAGE_BYTES + COMMAND_BYTES));
    let (entry, command) = room.expect("a limit with room for an entry");
    [append(entry), propose(command)]
}
