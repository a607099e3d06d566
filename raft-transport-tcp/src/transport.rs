//! [`TcpTransport`], the crate's public type: the common stream transport on TCP, with or without
//! TLS.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use raft_transport_stream::tcp::PlainStreams;
use raft_transport_stream::{StreamTransport, TransportConfig, TransportStats};

#[cfg(feature = "tls")]
use crate::secure::SecureStreams;
#[cfg(feature = "tls")]
use raft_transport_stream::tls::{Credentials, TlsConfig, TlsError};

/// Carries messages between nodes over TCP. See the crate's documentation.
///
/// Clones are handles to the same transport: keep one for [`stats`](Self::stats) and `reload`, and
/// give the other to the node. Dropping the last one stops it.
#[derive(Clone, Debug)]
pub struct TcpTransport {
    local_address: SocketAddr,
    shared: Arc<StreamTransport>,
    /// `None` with plain text.
    #[cfg(feature = "tls")]
    credentials: Option<Arc<Credentials>>,
}

impl TcpTransport {
    /// Binds the address to listen at (`host:port`; port 0 lets the system choose). Connections use
    /// mutual TLS: they are encrypted, and both ends prove their identity. Incoming connections
    /// wait until the node has started. The start fails if the certificate belongs to a different
    /// node.
    ///
    /// # Errors
    /// `InvalidInput` for settings that contradict each other, and for certificates that cannot be
    /// used or that a peer would reject; the text names the file. The system's error if the address
    /// cannot be bound; the text names the address.
    #[cfg(feature = "tls")]
    pub fn bind(listen: &str, config: TransportConfig, tls: TlsConfig) -> io::Result<Self> {
        let credentials = Credentials::load(tls)?;
        credentials.verify()?;
        let tcp = PlainStreams::bind(listen, &config)?;
        let local_address = tcp.listen_address();
        let streams = SecureStreams::new(tcp, Arc::clone(&credentials));
        Ok(Self {
            local_address,
            shared: Arc::new(StreamTransport::new(Arc::new(streams), config)?),
            credentials: Some(credentials),
        })
    }

    /// Reloads the certificate, key, CAs and revocation lists. New connections use them; open ones
    /// are replaced within [`renew_within`](TlsConfig::renew_within). If the new files
    /// [fail](Credentials::reload), the current ones stay in use. This reads files, so call it
    /// where blocking is allowed.
    ///
    /// # Errors
    /// [`TlsError`], which is also logged and counted ([`TransportStats::reloads_failed`]).
    #[cfg(feature = "tls")]
    pub fn reload(&self) -> Result<(), TlsError> {
        let credentials = self.credentials.as_ref().ok_or(TlsError::PlainText)?;
        credentials.reload()
    }

    /// Binds the address to listen at (`host:port`; port 0 lets the system choose). Connections are
    /// not encrypted, and peers do not prove their identity. Incoming connections wait until the
    /// node has started.
    ///
    /// # Errors
    /// `InvalidInput` for settings that contradict each other. The system's error if the address
    /// cannot be bound; the text names the address.
    pub fn bind_plaintext(listen: &str, config: TransportConfig) -> io::Result<Self> {
        let streams = PlainStreams::bind(listen, &config)?;
        Ok(Self {
            local_address: streams.listen_address(),
            shared: Arc::new(StreamTransport::new(Arc::new(streams), config)?),
            #[cfg(feature = "tls")]
            credentials: None,
        })
    }

    /// The address that was bound, with the port that the system chose.
    pub fn listen_address(&self) -> SocketAddr {
        self.local_address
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

raft_transport_stream::delegate_transport!(TcpTransport);
