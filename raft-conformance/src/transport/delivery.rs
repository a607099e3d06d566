//! Properties of repetition and order, for transports that [guarantee](Delivery) more than the contract
//! requires.

use super::backend::{Delivery, TransportBackend, Verdict};
use super::make::{append, heartbeat, propose};
use super::running::run;
use super::test_node::TestNode;

/// This holds on every lane, and also if the receiver restarts.
pub fn a_message_arrives_once_at_most(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        if net.backend.delivery() != Delivery::OnceInOrder {
            return Verdict::Skipped(PROMISE);
        }
        let (mut one, mut two) = (net.node(1), net.node(2));
        let before = one.outbox.newest();
        for _ in 0..5 {
            exchange(&mut one, &mut two).await;
            two = net.restart(two).await;
        }
        exchange(&mut one, &mut two).await;
        one.outbox.assert_once_since(before);
        Verdict::Held
    })
}

/// A small message does not overtake a large one, and the two directions are independent.
pub fn messages_of_a_lane_arrive_in_the_order_in_which_they_were_sent(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        if net.backend.delivery() != Delivery::OnceInOrder {
            return Verdict::Skipped(PROMISE);
        }
        let (mut one, mut two) = (net.node(1), net.node(2));
        let before = one.outbox.newest();
        for _ in 0..5 {
            one.outbox.send_new(&two.peer(), append(1 << 20));
            exchange(&mut one, &mut two).await;
        }
        one.outbox.assert_in_order_since(before);
        Verdict::Held
    })
}

pub(super) const PROMISE: &str = "promise of repetition and order";

/// Both nodes send many messages of many sizes on both lanes, each of them once, until at least one has
/// arrived on each lane.
pub(super) async fn exchange(one: &mut TestNode, two: &mut TestNode) {
    for number in 1..=MESSAGES {
        for (from, to) in [(&*one, two.peer()), (&*two, one.peer())] {
            from.outbox.send_new(&to, heartbeat());
            from.outbox.send_new(&to, append(number % 7 * 3_000));
            from.outbox.send_new(&to, propose(number));
        }
        tokio::task::yield_now().await;
    }
    for body in [heartbeat(), append(10)] {
        one.outbox.deliver_any(two, &body).await;
        two.outbox.deliver_any(one, &body).await;
    }
    one.drain();
    two.drain();
}

/// The number of messages of each kind.
const MESSAGES: usize = 40;
