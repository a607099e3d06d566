//! Runs the shared transport tests on QUIC.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{Connection, Endpoint, RecvStream, SendStream, ServerConfig};
use raft_core::Identity;
use raft_core::id::NodeId;
use raft_transport_quic::QuicTransport;
use raft_transport_stream::ByteStream;
use raft_transport_stream::tls::Credentials;
use rustls::ClientConfig;

pub(crate) use raft_transport_quic::{TlsConfig, TransportConfig, TransportStats};

use super::authority::{any_cluster, dialing};

/// The transport under test.
pub(crate) type Carrier = QuicTransport;

/// Whether the other end proves its identity before it sends a frame.
pub(crate) const PROVES_NAMES: bool = true;
/// Whether the port can be bound again as soon as stopping has begun. Otherwise it can when
/// stopping has ended.
pub(crate) const PORT_IS_FREE_AT_ONCE: bool = false;

pub(crate) fn bind(listen: &str, config: TransportConfig, local: Identity) -> io::Result<Carrier> {
    Carrier::bind(listen, config, any_cluster(local.node))
}

/// Opens a stream to a node, in place of a node that dials.
pub(crate) async fn call(
    address: SocketAddr,
    caller: Identity,
    called: NodeId,
) -> Box<dyn ByteStream> {
    let connection = connect(address, caller, called).await;
    stream(connection.open_bi().await.unwrap())
}

/// The same, with the test's own TLS settings.
pub(crate) async fn call_with(
    address: SocketAddr,
    client: ClientConfig,
    name: String,
) -> io::Result<Box<dyn ByteStream>> {
    let connection = connect_with(address, client, &name).await?;
    Ok(stream(connection.open_bi().await?))
}

/// A connection to a node.
pub(crate) async fn connect(address: SocketAddr, caller: Identity, called: NodeId) -> Connection {
    let (client, name) = dialing(caller, called);
    connect_with(address, client, &name).await.unwrap()
}

/// The same, with the test's own TLS settings.
pub(crate) async fn connect_with(
    address: SocketAddr,
    client: ClientConfig,
    name: &str,
) -> io::Result<Connection> {
    let crypto = QuicClientConfig::try_from(client).unwrap();
    let client = quinn::ClientConfig::new(Arc::new(crypto));
    let endpoint = Endpoint::client("127.0.0.1:0".parse().unwrap())?;
    let connecting = endpoint.connect_with(client, address, name).unwrap();
    Ok(connecting.await?)
}

fn stream((send, recv): (SendStream, RecvStream)) -> Box<dyn ByteStream> {
    Box::new(tokio::io::join(recv, send))
}

/// Listens in place of a node.
pub(crate) struct Listener {
    endpoint: Endpoint,
    connection: Option<Connection>,
    pub(crate) connections: usize,
}

impl Listener {
    pub(crate) async fn bind(local: Identity) -> Self {
        Self::bind_with(any_cluster(local.node)).await
    }

    pub(crate) async fn bind_with(tls: TlsConfig) -> Self {
        let credentials = Credentials::load(tls).unwrap();
        let crypto = QuicServerConfig::try_from(Arc::clone(&credentials.current().server)).unwrap();
        let server = ServerConfig::with_crypto(Arc::new(crypto));
        let endpoint = Endpoint::server(server, "127.0.0.1:0".parse().unwrap()).unwrap();
        Self {
            endpoint,
            connection: None,
            connections: 0,
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.endpoint.local_addr().unwrap()
    }

    /// Waits until a further connection is begun.
    pub(crate) async fn incoming(&self) {
        self.endpoint.accept().await.unwrap();
    }

    /// The error of the next handshake, which must fail.
    pub(crate) async fn rejection(&mut self) -> String {
        let incoming = self.endpoint.accept().await.unwrap();
        incoming.await.unwrap_err().to_string()
    }

    pub(crate) async fn accept(&mut self) -> Box<dyn ByteStream> {
        loop {
            if let Some(connection) = &self.connection
                && let Ok(accepted) = connection.accept_bi().await
            {
                return stream(accepted);
            }
            let incoming = self.endpoint.accept().await.unwrap();
            // If this connection has already ended, another one follows.
            self.connection = incoming.await.ok();
            self.connections += 1;
        }
    }
}
