//! Runs the transport suite on the memory transport of `raft-core`.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_conformance::transport::{Delivery, Endpoint, Heal, TransportBackend};
use raft_core::Identity;
use raft_core::id::NodeId;
use raft_core::memory::Network;
use raft_test_support::sampled;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg32;

#[derive(Default)]
struct Memory(Network);

impl TransportBackend for Memory {
    fn open(&mut self, local: Identity, _listen: Option<&str>) -> Endpoint {
        let network = self.0.clone();
        let transport = Arc::new(self.0.transport(local.node));
        Endpoint::new(transport).dropped(move || network.counts().dropped)
    }

    fn cut(&mut self, one: NodeId, other: NodeId) -> Option<Heal> {
        let network = self.0.clone();
        network.cut(one, other);
        Some(Box::new(move || network.heal()))
    }

    /// This network can only lose messages.
    fn disturb(&mut self, seed: u64) -> Option<Heal> {
        let network = self.0.clone();
        let chance = Mutex::new(Pcg32::seed_from_u64(seed));
        network.lose_when(move |_| {
            let mut chance = chance.lock();
            chance.next_u32() % 4 == 0
        });
        Some(Box::new(move || network.heal()))
    }

    fn snapshot_bytes(&self) -> u64 {
        sampled(64 << 20, 1 << 30)
    }

    fn delivery(&self) -> Delivery {
        Delivery::OnceInOrder
    }
}

mod memory {
    raft_conformance::transport_conformance!(super::Memory::default());
}

mod memory_of_hosts {
    raft_conformance::host_transport_conformance!(super::Memory::default());
}
