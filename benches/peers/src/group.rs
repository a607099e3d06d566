//! The parts of a group that are the same for both versions of openraft.

use std::io;
use std::sync::{Arc, OnceLock};

/// The largest group.
pub(crate) const NODES_MAX: usize = 7;

/// Finds every node by its id.
#[derive(Clone)]
pub(crate) struct Network<N>(Arc<[OnceLock<N>; NODES_MAX]>);

/// The way to one node.
pub(crate) struct Link<N> {
    network: Network<N>,
    pub(crate) target: u64,
}

impl<N: Clone> Network<N> {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    pub(crate) fn attach(&self, id: u64, node: N) {
        if let Some(place) = self.0.get(id as usize) {
            // Every node is attached once.
            let _ = place.set(node);
        }
    }

    pub(crate) fn link(&self, target: u64) -> Link<N> {
        let network = self.clone();
        Link { network, target }
    }
}

impl<N> Link<N> {
    pub(crate) fn node(&self) -> io::Result<&N> {
        let node = self
            .network
            .0
            .get(self.target as usize)
            .and_then(OnceLock::get);
        node.ok_or_else(|| io::Error::other("this node has not started"))
    }
}

/// Defines `config`, `start` and `Write` for the `openraft`, `Node`, `Store` and `Machine` of the calling module. The versions have
/// the same names for this, and share no type. `$command` makes a command of a payload.
macro_rules! start_and_write {
    ($command:expr) => {
        /// The settings of the nodes.
        pub(crate) fn config() -> openraft::Config {
            openraft::Config {
                // Longer than the defaults: a busy machine must not cause elections.
                heartbeat_interval: 500,
                election_timeout_min: 2_000,
                election_timeout_max: 4_000,
                // Larger than the default, which slows many writers down.
                max_payload_entries: 4096,
                snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(50_000),
                // For followers that are behind.
                max_in_snapshot_log_to_keep: 10_000,
                ..Default::default()
            }
        }

        /// Starts the nodes on this runtime, and returns the write of `payload` at their leader.
        pub(crate) async fn start(
            config: openraft::Config,
            nodes: u64,
            payload: Bytes,
        ) -> Result<Write, String> {
            let config = std::sync::Arc::new(config.validate().map_err(|it| it.to_string())?);
            let (network, mut members) = (Network::new(), std::collections::BTreeMap::new());
            for id in 0..nodes {
                let (store, machine) = (Store::new(), Machine::default());
                let started = Node::new(id, config.clone(), network.clone(), store, machine).await;
                network.attach(id, started.map_err(|error| error.to_string())?);
                members.insert(id, EmptyNode {});
            }
            let leader = network.link(0).node().map_err(|it| it.to_string())?.clone();
            let begun = leader.initialize(members).await;
            begun.map_err(|error| error.to_string())?;
            let elected = leader.wait(Some(std::time::Duration::from_secs(20)));
            let elected = elected.current_leader(0, "the first node leads").await;
            elected.map_err(|error| error.to_string())?;
            Ok(Write { leader, payload })
        }

        /// One write at the leader.
        pub(crate) struct Write {
            leader: Node,
            payload: Bytes,
        }

        impl Operation for Write {
            async fn call(&self) -> Result<(), CallError> {
                let command = $command(self.payload.clone());
                match self.leader.client_write(command).await {
                    Ok(_) => Ok(()),
                    Err(RaftError::APIError(error)) => Err(CallError::Retryable(error.to_string())),
                    Err(RaftError::Fatal(error)) => Err(CallError::Final(error.to_string())),
                }
            }
        }
    };
}
pub(crate) use start_and_write;
