//! Three nodes of the core API replicate one value, on redb and over QUIC.
//!
//! They share a process here. In production each has a machine, a data directory and a certificate of its own.
#![expect(clippy::print_stdout, reason = "this program talks to a person")]

use std::error::Error;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::{ClusterId, LogIndex};
use raft_core::node::ProposeOptions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::{
    Committed, Membership, Node, ProposeError, ReadMode, SnapshotView, StateMachine,
    StateMachineError,
};
use raft_transport_quic::{QuicTransport, TlsConfig, TransportConfig};

const CLUSTER: &str = "register";
const IDS: [u64; 3] = [1, 2, 3];

/// Keeps the last command. The node writes to one clone, and the program reads a different one.
#[derive(Clone, Default)]
struct Register(Arc<Mutex<Bytes>>);

impl StateMachine for Register {
    /// Responds to each command with the previous value.
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut value = self.0.lock();
        let write = |entry: &Committed| std::mem::replace(&mut *value, entry.command.clone());
        Ok(batch.iter().map(write).collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.lock().clone()))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut value = Vec::new();
        from.read_to_end(&mut value)?;
        *self.0.lock() = value.into();
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let root = tempfile::tempdir()?;
    let certs = root.path().join("certs");
    // As `raftctl certs` does: a CA, and for each node a certificate that names it and the cluster.
    let days = 1;
    raft_admin::certs::make(CLUSTER, &IDS, &certs, days)?;

    let mut transports = Vec::new();
    let mut addresses = Vec::new();
    for id in IDS {
        let tls = TlsConfig::new(
            certs.join(format!("node-{id}.pem")),
            certs.join(format!("node-{id}.key")),
            certs.join("authority.pem"),
        );
        // For TCP with mTLS: `raft_transport_tcp::TcpTransport::bind`, with the same arguments.
        let transport = QuicTransport::bind("127.0.0.1:0", TransportConfig::default(), tls)?;
        addresses.push((id, transport.listen_address().to_string()));
        transports.push((id, transport));
    }
    let members = Membership::of_voters(addresses)?;

    let mut nodes = Vec::new();
    for (id, transport) in transports {
        // For RocksDB: `raft_store_rocksdb::open`, with the same argument.
        let stores = raft_store_redb::open(root.path().join(format!("node-{id}")))?;
        let register = Register::default();
        let node = Node::builder(id, stores, transport, register.clone())
            .cluster(ClusterId::from_name(CLUSTER))
            .initial_membership(members.clone())
            .start()
            .await?;
        nodes.push((node, register));
    }

    let mut written = LogIndex::ZERO;
    for ((node, _), day) in nodes.iter().zip(["monday", "tuesday", "wednesday"]) {
        written = write(node, day).await?;
        println!("node {} wrote {day}", node.id());
    }

    for (node, register) in &nodes {
        node.read_barrier(ReadMode::AtLeast(written)).await?;
        let value = register.0.lock().clone();
        println!(
            "node {} reads {}",
            node.id(),
            String::from_utf8_lossy(&value)
        );
    }

    for (node, _) in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

/// Proposes at any node, and retries through elections. A retry may write the value twice: `Sessions` prevents that.
async fn write(node: &Node, value: &'static str) -> Result<LogIndex, ProposeError> {
    const PAUSE: Duration = Duration::from_millis(100);
    const RETRIES_MAX: u32 = 600;

    let options = ProposeOptions::new().forward();
    let mut retries = 0;
    loop {
        match node.propose_with(value, options).await {
            Err(error) if error.is_retryable() && retries < RETRIES_MAX => retries += 1,
            result => return result.map(|applied| applied.id.index),
        }
        tokio::time::sleep(PAUSE).await;
    }
}
