//! A transport within this process, so that tests which run side by side can use the same stored addresses.

use std::collections::BTreeMap;
use std::io;

use parking_lot::Mutex;
use raft_backends::{BindOptions, TransportProvider};
use raft_core::memory::Network;
use raft_core::transport::Transport;
use serde::Deserialize;

static NETWORKS: Mutex<BTreeMap<String, Network>> = Mutex::new(BTreeMap::new());

#[derive(Default, Deserialize)]
pub(super) struct InMemory {
    /// The nodes with the same name here reach each other.
    network: String,
    node: u64,
}

impl TransportProvider for InMemory {
    fn bind(&self, _: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        let mut networks = NETWORKS.lock();
        let network = networks.entry(self.network.clone()).or_default();
        Ok(Box::new(network.transport(self.node)))
    }
}
