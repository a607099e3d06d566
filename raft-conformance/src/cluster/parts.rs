//! Chooses the store and the transport that the cluster tests run on. The default for both is in
//! memory.

use std::fmt;
use std::sync::Arc;

use raft_core::Identity;
use raft_core::memory::{MemoryHostStores, MemoryStores, Network};
use raft_core::store::{HostStore, Stores};

use crate::store::Backend;
use crate::store::host_store::HostStoreBackend;
use crate::transport::{Endpoint, TransportBackend};

/// The backends of three members. Each property needs a new value.
#[must_use]
pub struct Parts {
    pub(super) network: Box<dyn TransportBackend>,
    pub(super) stores: [Box<dyn Backend>; 3],
    pub(super) host_stores: [Box<dyn HostStoreBackend>; 3],
}

impl Parts {
    /// Stores and a network in memory.
    pub fn in_memory() -> Self {
        Self {
            network: Box::new(InMemory(Network::new())),
            stores: [(); 3].map(|()| Box::new(InMemory(MemoryStores::new())) as _),
            host_stores: [(); 3].map(|()| Box::new(InMemory(MemoryHostStores::new())) as _),
        }
    }

    /// Replaces the network.
    pub fn network(mut self, network: impl TransportBackend + 'static) -> Self {
        self.network = Box::new(network);
        self
    }

    /// Replaces the stores of lone nodes. `make` makes a new, empty backend for each node.
    pub fn stores<B: Backend + 'static>(mut self, make: impl Fn() -> B) -> Self {
        self.stores.fill_with(|| Box::new(make()));
        self
    }

    /// Replaces the stores of hosts. `make` makes a new, empty backend for each host.
    pub fn host_stores<B: HostStoreBackend + 'static>(mut self, make: impl Fn() -> B) -> Self {
        self.host_stores.fill_with(|| Box::new(make()));
        self
    }
}

impl fmt::Debug for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parts").finish_non_exhaustive()
    }
}

struct InMemory<T>(T);

impl TransportBackend for InMemory<Network> {
    fn open(&mut self, local: Identity, _: Option<&str>) -> Endpoint {
        Endpoint::new(Arc::new(self.0.transport(local.node)))
    }
}

impl Backend for InMemory<MemoryStores> {
    fn open(&mut self) -> Stores {
        self.0.open()
    }
}

impl HostStoreBackend for InMemory<MemoryHostStores> {
    fn open(&mut self) -> Box<dyn HostStore> {
        Box::new(self.0.open())
    }
}
