//! Simulates frozen peers: the operating system accepts their connections, but nothing reads or
//! answers. A transport must not let them delay its other peers.

use std::any::Any;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use raft_core::id::NodeId;
use raft_core::membership::Peer;

use super::make::{append, heartbeat};
use super::test_node::TestNode;

/// Many peers at one socket. They hang until this value is dropped.
pub(super) struct Hanging {
    pub(super) peers: Vec<Peer>,
    _socket: Box<dyn Any>,
}

impl Hanging {
    /// Listens at an address of the same kind as the given node's. There are no peers unless that
    /// is a port or a Unix socket.
    pub(super) fn beside(node: &TestNode) -> Self {
        let Some((address, socket)) = listen(&node.address()) else {
            return Self {
                peers: Vec::new(),
                _socket: Box::new(()),
            };
        };

        // With this many peers, a transport that serves one at a time fails even if each attempt
        // times out.
        let peers = (100..140).map(|id| Peer {
            id: NodeId::new(id),
            address: address.clone(),
        });
        Self {
            peers: peers.collect(),
            _socket: socket,
        }
    }

    /// Sends a message on each lane to each peer, and lets the transport begin to connect.
    pub(super) async fn are_called_by(&self, node: &TestNode) {
        for peer in &self.peers {
            node.outbox.send_new(peer, heartbeat());
            node.outbox.send_new(peer, append(10_000));
            tokio::task::yield_now().await;
        }
    }
}

/// Listens at a new address of the same kind as `model`. Returns it, with the value that keeps its
/// socket open.
fn listen(model: &str) -> Option<(String, Box<dyn Any>)> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::FileTypeExt;
        use std::os::unix::net::UnixListener;

        use raft_core::internal::sim::make_scratch;
        use tempfile::TempDir;

        if std::fs::metadata(model).is_ok_and(|file| file.file_type().is_socket()) {
            let directory = make_scratch(TempDir::new_in).ok()?;
            let path = directory.path().join("hanging");
            let listener = UnixListener::bind(&path).ok()?;
            return Some((path.display().to_string(), Box::new((listener, directory))));
        }
    }

    let model: SocketAddr = model.parse().ok()?;
    (0..100).find_map(|_| listen_at_port(model.ip()))
}

/// Takes a port of TCP and of UDP, so that no transport reaches a different program there.
fn listen_at_port(ip: IpAddr) -> Option<(String, Box<dyn Any>)> {
    let tcp = TcpListener::bind((ip, 0)).ok()?;
    let address = tcp.local_addr().ok()?;
    let udp = UdpSocket::bind(address).ok()?;
    Some((address.to_string(), Box::new((tcp, udp))))
}
