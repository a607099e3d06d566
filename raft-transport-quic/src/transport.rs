//! [`QuicTransport`], the crate's public type: the common stream transport on QUIC.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use raft_transport_stream::tls::{Credentials, TlsConfig, TlsError};
use raft_transport_stream::{StreamTransport, TransportConfig, TransportStats};

use crate::streams::QuicStreams;

/// Carries messages between nodes over QUIC. See the crate's documentation.
///
/// Clones are handles to the same transport: keep one for [`stats`](Self::stats) and
/// [`reload`](Self::reload), and give the other to the node. Dropping the last one stops it.
#[derive(Clone, Debug)]
pub struct QuicTransport {
    local_address: SocketAddr,
    shared: Arc<StreamTransport>,
    credentials: Arc<Credentials>,
}

impl QuicTransport {
    /// Binds the UDP address to listen at (`host:port`; port 0 lets the system choose). Incoming
    /// connections wait until the node has started. The start fails if the certificate belongs to
    /// another node.
    ///
    /// # Errors
    /// `InvalidInput` for settings that contradict each other, and for certificates that cannot be
    /// used or that a peer would reject; the text names the file. The system's error if the address
    /// cannot be bound; the text names the address.
    pub fn bind(listen: &str, config: TransportConfig, tls: TlsConfig) -> io::Result<Self> {
        let credentials = Credentials::load(tls)?;
        credentials.verify()?;
        let streams = QuicStreams::bind(listen, &config, Arc::clone(&credentials))?;
        Ok(Self {
            local_address: streams.listen_address(),
            shared: Arc::new(StreamTransport::new(Arc::new(streams), config)?),
            credentials,
        })
    }

    /// Reloads the certificate, key, CAs and revocation lists. New connections use them; open ones
    /// are replaced within [`renew_within`](TlsConfig::renew_within). If the new files
    /// [fail](Credentials::reload), the current ones stay in use. This reads files, so call it
    /// where blocking is allowed.
    ///
    /// # Errors
    /// [`TlsError`], which is also logged and counted ([`TransportStats::reloads_failed`]).
    pub fn reload(&self) -> Result<(), TlsError> {
        self.credentials.reload()
    }

    /// The address that was bound, with the port that the system chose.
    pub fn listen_address(&self) -> SocketAddr {
        self.local_address
    }

    /// The counters so far. Streams count as connections.
    pub fn stats(&self) -> TransportStats {
        self.shared.stats()
    }

    /// Waits until the transport was stopped, its last task has ended, and its port is free.
    /// Returns at once if it was never started.
    pub async fn ended(&self) {
        self.shared.ended().await;
    }
}

raft_transport_stream::delegate_transport!(QuicTransport);
