//! Properties on an unreliable network, for backends whose network [can be
//! disturbed](TransportBackend::disturb).

use super::backend::{Delivery, TransportBackend, Verdict};
use super::delivery::{PROMISE, exchange};
use super::make::{append, heartbeat};
use super::running::run;
use super::sending::TestSnapshot;

/// Every message that arrives was sent, and is complete and unchanged. The nodes continue to hear each
/// other.
pub fn a_disturbed_network_alters_nothing(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two) = (net.node(1), net.node(2));
        for seed in SEEDS {
            one.outbox.deliver(&mut two, append(10)).await;
            two.outbox.deliver(&mut one, heartbeat()).await;
            let Some(heal) = net.backend.disturb(seed) else {
                return Verdict::Skipped(DISTURBED);
            };
            for _ in 0..ROUNDS {
                exchange(&mut one, &mut two).await;
            }
            // Sends the same message again and again.
            one.outbox.deliver(&mut two, append(30_000)).await;
            two.outbox.deliver(&mut one, append(30_000)).await;
            heal();
        }
        one.outbox.deliver(&mut two, append(100_000)).await;
        two.outbox.deliver(&mut one, append(100_000)).await;
        Verdict::Held
    })
}

/// The receiver notices neither the repeated and reordered data of the network nor the new connections.
pub fn a_disturbed_network_repeats_and_reorders_nothing(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        if net.backend.delivery() != Delivery::OnceInOrder {
            return Verdict::Skipped(PROMISE);
        }
        let (mut one, mut two) = (net.node(1), net.node(2));
        let before = one.outbox.newest();
        for seed in SEEDS {
            exchange(&mut one, &mut two).await;
            let Some(heal) = net.backend.disturb(seed) else {
                return Verdict::Skipped(DISTURBED);
            };
            for _ in 0..ROUNDS {
                exchange(&mut one, &mut two).await;
            }
            heal();
        }
        exchange(&mut one, &mut two).await;
        one.outbox.assert_once_since(before);
        one.outbox.assert_in_order_since(before);
        Verdict::Held
    })
}

/// The transfer is repeated whenever it breaks off. In the end the snapshot has arrived, byte for byte.
pub fn a_snapshot_passes_a_disturbed_network_whole(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(6 << 20);
        let (_open, mut one, mut two) = net.pair_with_throttle(u64::MAX);
        one.outbox.deliver(&mut two, heartbeat()).await;
        let Some(heal) = net.backend.disturb(1) else {
            return Verdict::Skipped(DISTURBED);
        };
        let mut told = Err(String::new());
        for _ in 0..ATTEMPTS_MAX {
            told = one.transfer(&two.peer(), state).await;
            if told.is_ok() {
                break;
            }
        }
        assert_eq!(told, Ok(()), "a snapshot does not pass, the last attempt");
        two.snapshot_store.assert_holds(state);
        heal();
        one.outbox.deliver(&mut two, append(10)).await;
        Verdict::Held
    })
}

const SEEDS: std::ops::RangeInclusive<u64> = 1..=3;
const ROUNDS: usize = 8;
/// Far more attempts than are needed if each continues where the one before has ended.
const ATTEMPTS_MAX: usize = 500;
const DISTURBED: &str = "network that can be disturbed";
