//! Runs the shared transport tests on plain TCP.

use std::io;
use std::net::SocketAddr;

use raft_core::Identity;
use raft_core::id::NodeId;
use raft_transport_stream::ByteStream;
use raft_transport_tcp::TcpTransport;
use tokio::net::{TcpListener, TcpStream};

pub(crate) use raft_transport_tcp::{TransportConfig, TransportStats};

/// The transport under test.
pub(crate) type Carrier = TcpTransport;

/// Whether the other end proves its identity before it sends a frame.
pub(crate) const PROVES_NAMES: bool = false;
/// Whether the port can be bound again as soon as stopping has begun. Otherwise it can when
/// stopping has ended.
pub(crate) const PORT_IS_FREE_AT_ONCE: bool = true;

pub(crate) fn bind(listen: &str, config: TransportConfig, _: Identity) -> io::Result<Carrier> {
    TcpTransport::bind_plaintext(listen, config)
}

/// Opens a stream to a node, in place of a node that dials.
pub(crate) async fn call(address: SocketAddr, _: Identity, _: NodeId) -> Box<dyn ByteStream> {
    Box::new(TcpStream::connect(address).await.unwrap())
}

/// Listens in place of a node.
pub(crate) struct Listener(TcpListener);

impl Listener {
    pub(crate) async fn bind(_: Identity) -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    pub(crate) async fn accept(&mut self) -> Box<dyn ByteStream> {
        Box::new(self.0.accept().await.unwrap().0)
    }
}
