//! Properties of messages: every message arrives as it was sent, whatever its kind and size.

use raft_core::id::{FoundingId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Peer;
use raft_core::message::{COMMAND_BYTES, MESSAGE_BYTES};

use super::backend::{TransportBackend, Verdict};
use super::make::{self, APPEND_BYTES, append, heartbeat, propose};
use super::running::run;
use super::test_node::{End, Setup};

/// This includes empty messages and the largest numbers.
pub fn every_kind_of_message_arrives_as_it_was_sent(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.end(1);
        let mut two = net.end(2);
        for body in make::bodies() {
            one.voice.tell(&mut two, body).await;
        }
        Verdict::Held
    })
}

/// One node sends many messages on both lanes to two nodes, and one of these restarts. Every message that
/// arrives was sent to that node.
pub fn nothing_arrives_that_was_not_sent(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.end(1);
        let (mut two, mut three) = (net.end(2), net.end(3));
        for round in 1..=3 {
            for number in 1..=100 {
                for end in [&two, &three] {
                    one.voice.say(&end.peer(), heartbeat());
                    one.voice.say(&end.peer(), append(round * number * 37));
                    one.voice.say(&end.peer(), propose(number));
                }
                tokio::task::yield_now().await;
            }
            for end in [&mut two, &mut three] {
                one.voice.tell(end, heartbeat()).await;
                one.voice.tell(end, append(5)).await;
                end.drain();
            }
            two = net.restart(two).await;
        }
        Verdict::Held
    })
}

/// The two directions do not wait for each other.
pub fn messages_pass_both_ways_at_once(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two) = (net.end(1), net.end(2));
        let (first, second) = (one.voice.clone(), two.voice.clone());
        for bytes in (0..200_000).step_by(1_000) {
            first.say(&two.peer(), append(bytes));
            second.say(&one.peer(), append(bytes));
            tokio::task::yield_now().await;
        }
        let there = first.tell(&mut two, append(7));
        let back = second.tell(&mut one, append(7));
        tokio::join!(there, back);
        let there = first.tell(&mut two, heartbeat());
        let back = second.tell(&mut one, heartbeat());
        tokio::join!(there, back);
        Verdict::Held
    })
}

/// Others can reach the transport at the address that it returns.
pub fn the_local_address_can_be_dialed(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.end(1);
        let mut two = net.end(2);
        let Some(address) = two.voice.endpoint.transport().local_address() else {
            return Verdict::Skipped("local address");
        };
        let id = two.voice.local.node;
        let peer = Peer { id, address };
        one.voice.tell_at(&peer, &mut two, heartbeat()).await;
        one.voice.tell_at(&peer, &mut two, append(10)).await;
        Verdict::Held
    })
}

/// One node has twenty-four peers, and uses both lanes in both directions.
pub fn many_peers_are_reached_and_answer(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut centre = net.end(1);
        let mut others: Vec<End> = (2..=25).map(|node| net.end(node)).collect();
        for other in &others {
            centre.voice.say(&other.peer(), heartbeat());
            centre.voice.say(&other.peer(), append(1_000));
        }
        for other in &mut others {
            centre.voice.tell(other, heartbeat()).await;
            centre.voice.tell(other, append(1_000)).await;
            other.voice.tell(&mut centre, heartbeat()).await;
            other.voice.tell(&mut centre, append(1_000)).await;
        }
        Verdict::Held
    })
}

/// The message has exactly the limit of the transport, or 64 MiB if there is none. A further one has as many entries as a node
/// with default settings puts into one message.
pub fn a_message_at_the_limit_arrives(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.end(1);
        let mut two = net.end(2);
        let limit = one.voice.endpoint.transport().message_bytes_max();
        let limit = limit.unwrap_or(64 << 20);
        for body in bodies_of(limit) {
            let message = one.voice.message(&two.peer(), body.clone());
            assert_eq!(message.bytes(), limit, "the suite means to be at the limit");
            one.voice.tell(&mut two, body).await;
        }

        let many = make::append_of_many(limit.min(1 << 20));
        one.voice.tell(&mut two, many).await;
        one.voice.tell(&mut two, append(10)).await;
        Verdict::Held
    })
}

/// The message is one byte larger than the limit. The connection and its lanes continue to work.
pub fn a_message_over_the_limit_is_dropped_and_breaks_nothing(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let mut one = net.end(1);
        let mut two = net.end(2);
        let Some(limit) = one.voice.endpoint.transport().message_bytes_max() else {
            return Verdict::Skipped("limit on messages");
        };

        one.voice.tell(&mut two, heartbeat()).await;
        one.voice.tell(&mut two, append(10)).await;

        let before = one.voice.endpoint.drop_count();
        for body in bodies_of(limit + 1) {
            let number = one.voice.say(&two.peer(), body);
            one.voice.tell(&mut two, append(10)).await;
            one.voice.tell(&mut two, heartbeat()).await;
            let arrived = one.voice.arrived(&[number]);
            assert_eq!(
                arrived, 0,
                "a message over the limit of {limit} bytes arrived"
            );
        }

        if let (Some(before), Some(after)) = (before, one.voice.endpoint.drop_count()) {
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
        let one = net.end(1);
        let mut two = net.start(Setup::of(2).with_inbox(10_000));
        for bytes in [500_000, 9_000, 500_000, 1] {
            one.voice.tell(&mut two, append(bytes)).await;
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
                let mut message = sender.voice.message(&peer, body.clone());
                message.term = Term::new(message.term.get() + (1 << 63));
                message.founding = Some(FoundingId::new(u64::MAX - 4));
                sender.voice.repeat(&peer, receiver, message).await;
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
