//! Adapts the transports of this workspace to the conformance suite.

use std::io;
use std::sync::Arc;

use raft_conformance::transport::{Delivery, Endpoint, TransportBackend};
use raft_core::Identity;
use raft_core::units::{ByteSize, HumanDuration};
use raft_test_support::sampled;
use raft_transport_stream::TransportConfig;

use super::Carrier;

/// Makes a transport that listens at an address, for a node.
pub(crate) type Bind = fn(&str, TransportConfig, Identity) -> io::Result<Carrier>;

/// Transports that reach each other directly.
pub(crate) struct Carried(pub(crate) Bind);

impl TransportBackend for Carried {
    fn open(&mut self, local: Identity, listen: Option<&str>) -> Endpoint {
        let bound = (self.0)(listen.unwrap_or("127.0.0.1:0"), config(), local);
        endpoint(bound.expect("a free address"))
    }

    /// Each reconnect costs two handshakes. The variable `RAFT_RECONNECTS` sets a different number.
    fn reconnects(&self) -> usize {
        let chosen = std::env::var("RAFT_RECONNECTS").ok();
        let usual = sampled(64, 2_000);
        chosen.map_or(usual, |text| text.parse().expect("a number"))
    }

    fn snapshot_bytes(&self) -> u64 {
        sampled(64 << 20, 1 << 30)
    }

    fn delivery(&self) -> Delivery {
        Delivery::OnceInOrder
    }

    fn dials_fallback_addresses(&self) -> bool {
        true
    }

    fn limits_snapshot_rate(&self) -> bool {
        true
    }

    /// Tests that cut or disturb connections use a [`Rough`](super::rough::Rough) network.
    fn lacks_nothing(&self) -> bool {
        true
    }
}

/// Short pauses, because the suite reconnects often, and a queue smaller than the largest message.
pub(crate) fn config() -> TransportConfig {
    let mut config = TransportConfig::default();
    config.backoff_min = HumanDuration::from_millis(1);
    config.backoff_max = HumanDuration::from_millis(20);
    (config.frame_max, config.queue_max) = (ByteSize(24 << 20), ByteSize(16 << 20));
    config
}

pub(crate) fn endpoint(transport: Carrier) -> Endpoint {
    let transport = Arc::new(transport);
    let (counted, awaited) = (Arc::clone(&transport), Arc::clone(&transport));
    Endpoint::new(transport)
        .dropped(move || {
            let stats = counted.stats();
            stats.dropped_full + stats.dropped_unreachable + stats.dropped_too_large
        })
        .ended(move || {
            let awaited = Arc::clone(&awaited);
            async move { awaited.ended().await }
        })
}
