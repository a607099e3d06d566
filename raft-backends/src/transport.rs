//! Binds the configured transport.

use std::io;
use std::path::PathBuf;

use raft_core::transport::Transport;
use raft_transport_stream::TransportConfig;
#[cfg(any(feature = "tls", feature = "quic"))]
use raft_transport_stream::tls::{Credentials, TlsError};

use crate::address::Address;
use crate::kinds::{NotCompiled, TransportKind};
use crate::sections::TlsSection;

/// The reason why a transport was not bound.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The address, a certificate or a setting cannot be used.
    #[error("cannot listen for other nodes on {address}: {source}")]
    Listen {
        /// The address.
        address: Address,
        /// The transport's error.
        source: io::Error,
    },
    /// The transport needs a certificate to prove the node's identity, and none is configured.
    #[error(
        "transport = \"{0}\" needs a section [tls] with certificate, key and authorities (`raftctl certs` \
         makes them)"
    )]
    NoCertificates(TransportKind),
    /// The node's certificate has expired, so every other node would refuse this one.
    #[error(
        "the certificate {path:?} expired {days} days ago, and no other node accepts it: issue a new one \
         (`raftctl certs --renew`), and start again"
    )]
    Expired {
        /// The file.
        path: PathBuf,
        /// The whole days since then.
        days: u64,
    },
    /// This build lacks the transport.
    #[error(transparent)]
    NotCompiled(#[from] NotCompiled),
}

/// The part of a configuration that concerns the transport.
#[cfg_attr(
    not(any(feature = "tls", feature = "quic")),
    expect(dead_code, reason = "no secure transport is compiled")
)]
pub(crate) struct TransportSettings<'a> {
    pub(crate) transport: TransportKind,
    pub(crate) listen: &'a Address,
    pub(crate) network: &'a TransportConfig,
    pub(crate) tls: Option<&'a TlsSection>,
}

/// Binds the address where the node listens for the others.
pub(crate) fn bind(config: &TransportSettings<'_>) -> Result<Box<dyn Transport>, BindError> {
    match config.transport {
        #[cfg(feature = "tls")]
        TransportKind::Tls => {
            let tls = certificates(config)?;
            boxed(config, |listen, network| {
                raft_transport_tcp::TcpTransport::bind(listen, network, tls)
            })
        }
        #[cfg(feature = "quic")]
        TransportKind::Quic => {
            let tls = certificates(config)?;
            boxed(config, |listen, network| {
                raft_transport_quic::QuicTransport::bind(listen, network, tls)
            })
        }
        #[cfg(feature = "tcp")]
        TransportKind::Tcp => boxed(config, raft_transport_tcp::TcpTransport::bind_plaintext),
        #[cfg(not(all(feature = "tls", feature = "quic")))]
        other => Err(NotCompiled::new(other.as_str()).into()),
    }
}

#[cfg(any(feature = "tls", feature = "quic"))]
fn certificates(config: &TransportSettings<'_>) -> Result<TlsSection, BindError> {
    let missing = BindError::NoCertificates(config.transport);
    let tls = config.tls.cloned().ok_or(missing)?;
    // The transport reads the files again, and names one that cannot be used.
    match Credentials::load(tls.clone()).and_then(|credentials| credentials.verify()) {
        Err(TlsError::Expired { path, days }) => Err(BindError::Expired { path, days }),
        Ok(()) | Err(_) => Ok(tls),
    }
}

#[cfg(any(feature = "tcp", feature = "quic"))]
fn boxed<T: Transport>(
    config: &TransportSettings<'_>,
    bind: impl FnOnce(&str, TransportConfig) -> io::Result<T>,
) -> Result<Box<dyn Transport>, BindError> {
    match bind(config.listen.as_str(), config.network.clone()) {
        Ok(transport) => Ok(Box::new(transport)),
        Err(source) => Err(BindError::Listen {
            address: config.listen.clone(),
            source,
        }),
    }
}
