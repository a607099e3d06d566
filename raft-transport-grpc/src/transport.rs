//! [`GrpcTransport`], the crate's public type: the common stream transport on gRPC calls.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use raft_transport_stream::tls::{Credentials, TlsConfig, TlsError};
use raft_transport_stream::{StreamTransport, TransportConfig, TransportStats};

use crate::serve::{RaftService, Server};
use crate::streams::GrpcStreams;

/// Carries messages between nodes in gRPC calls. See the crate's documentation.
///
/// Clones are handles to the same transport: keep one for [`stats`](Self::stats) and
/// [`reload`](Self::reload), and give the other to the node. Dropping the last one stops it.
#[derive(Clone, Debug)]
pub struct GrpcTransport {
    address: SocketAddr,
    shared: Arc<StreamTransport>,
    credentials: Arc<Credentials>,
}

impl GrpcTransport {
    /// A transport that takes the calls of `service`, which your server serves at `listen`
    /// (`host:port`). Behind a proxy, set [`advertise`](TransportConfig::advertise) to the proxy's
    /// address. Load on that server can cause elections: see the [crate's documentation](crate).
    ///
    /// The node's start fails if the certificate belongs to a different node, or if a different
    /// transport is running on `service`.
    ///
    /// # Errors
    /// `InvalidInput` for an address that cannot be resolved, for settings that contradict each
    /// other, and for certificates that cannot be used or that a peer would reject; the text names
    /// the file.
    pub fn mounted(
        service: &RaftService,
        listen: &str,
        config: TransportConfig,
        tls: TlsConfig,
    ) -> io::Result<Self> {
        let Ok(Some(address)) = listen.to_socket_addrs().map(|mut all| all.next()) else {
            let text = format!(
                "cannot resolve {listen:?}: give the host:port at which the server listens"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        };
        Self::new(address, service.clone(), None, config, tls)
    }

    /// Binds a port of its own (`host:port`; port 0 lets the system choose), which takes HTTP/2
    /// without outer TLS. Incoming connections wait until the node has started.
    ///
    /// # Errors
    /// As [`Self::mounted`], and the system's error if the address cannot be bound.
    pub fn bind(listen: &str, config: TransportConfig, tls: TlsConfig) -> io::Result<Self> {
        let server = Server::bind(listen, &config)?;
        let address = server.tcp.listen_address();
        Self::new(address, RaftService::new(), Some(server), config, tls)
    }

    fn new(
        address: SocketAddr,
        service: RaftService,
        server: Option<Server>,
        config: TransportConfig,
        tls: TlsConfig,
    ) -> io::Result<Self> {
        let credentials = Credentials::load(tls)?;
        credentials.verify()?;

        let streams = GrpcStreams::new(
            address,
            service,
            server,
            config.clone(),
            Arc::clone(&credentials),
        );
        Ok(Self {
            address,
            shared: Arc::new(StreamTransport::new(Arc::new(streams), config)?),
            credentials,
        })
    }

    /// Reloads the certificate, key, CAs and revocation lists. New calls use them; open ones are
    /// replaced within [`renew_within`](TlsConfig::renew_within). If the new files
    /// [fail](Credentials::reload), the current ones stay in use. This reads files, so call it
    /// where blocking is allowed.
    ///
    /// # Errors
    /// [`TlsError`], which is also logged and counted ([`TransportStats::reloads_failed`]).
    pub fn reload(&self) -> Result<(), TlsError> {
        self.credentials.reload()
    }

    /// The address that was bound, or that of the server in which the transport is mounted.
    pub fn listen_address(&self) -> SocketAddr {
        self.address
    }

    /// The counters so far.
    pub fn stats(&self) -> TransportStats {
        self.shared.stats()
    }

    /// Waits until the transport was stopped and its last task has ended. Returns at once if it was
    /// never started.
    pub async fn ended(&self) {
        self.shared.ended().await;
    }
}

raft_transport_stream::delegate_transport!(GrpcTransport);
