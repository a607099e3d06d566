//! Runs the shared transport tests on TLS over TCP.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use raft_core::Identity;
use raft_core::id::NodeId;
use raft_transport_stream::ByteStream;
use raft_transport_stream::tls::Credentials;
use raft_transport_tcp::TcpTransport;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub(crate) use raft_transport_tcp::{TlsConfig, TransportConfig, TransportStats};

use super::authority::{any_cluster, dialing};

/// The transport under test.
pub(crate) type Carrier = TcpTransport;

/// Whether the other end proves its identity before it sends a frame.
pub(crate) const PROVES_NAMES: bool = true;
/// Whether the port can be bound again as soon as stopping has begun. Otherwise it can when
/// stopping has ended.
pub(crate) const PORT_IS_FREE_AT_ONCE: bool = true;

pub(crate) fn bind(listen: &str, config: TransportConfig, local: Identity) -> io::Result<Carrier> {
    Carrier::bind(listen, config, any_cluster(local.node))
}

/// Opens a stream to a node, in place of a node that dials.
pub(crate) async fn call(
    address: SocketAddr,
    caller: Identity,
    called: NodeId,
) -> Box<dyn ByteStream> {
    let (client, name) = dialing(caller, called);
    call_with(address, client, name).await.unwrap()
}

/// The same, with the test's own TLS settings.
pub(crate) async fn call_with(
    address: SocketAddr,
    client: ClientConfig,
    name: String,
) -> io::Result<Box<dyn ByteStream>> {
    let connector = TlsConnector::from(Arc::new(client));
    let name = ServerName::try_from(name).unwrap();
    let stream = connector.connect(name, TcpStream::connect(address).await?);
    Ok(Box::new(stream.await?))
}

/// Listens in place of a node.
pub(crate) struct Listener {
    tcp: TcpListener,
    acceptor: TlsAcceptor,
}

impl Listener {
    pub(crate) async fn bind(local: Identity) -> Self {
        Self::bind_with(any_cluster(local.node)).await
    }

    pub(crate) async fn bind_with(tls: TlsConfig) -> Self {
        let credentials = Credentials::load(tls).unwrap();
        Self {
            tcp: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            acceptor: Arc::clone(&credentials.current().server).into(),
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.tcp.local_addr().unwrap()
    }

    /// The error of the next handshake, which must fail.
    pub(crate) async fn rejection(&mut self) -> String {
        let (tcp, _) = self.tcp.accept().await.unwrap();
        self.acceptor.accept(tcp).await.unwrap_err().to_string()
    }

    pub(crate) async fn accept(&mut self) -> Box<dyn ByteStream> {
        let (tcp, _) = self.tcp.accept().await.unwrap();
        Box::new(self.acceptor.accept(tcp).await.unwrap())
    }
}
