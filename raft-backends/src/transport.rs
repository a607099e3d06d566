//! The reasons why a transport cannot be bound, and the checks of its certificate that run before
//! it is.

use std::io;
use std::path::PathBuf;

#[cfg(any(feature = "tls", feature = "quic"))]
use raft_transport_stream::tls::{Credentials, TlsError};

use crate::address::Address;
use crate::kinds::{NotCompiled, TransportKind};
use crate::names::TransportName;
use crate::provider::TransportProvider;
use crate::sections::TlsSection;

const NEEDS_CERTIFICATE: &str = "needs a section [tls] with secret_file (`head -c 32 /dev/urandom | base64` makes a secret), or with \
     certificate, key and authorities (`raftctl certs` makes them)";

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
    #[error("transport = \"{0}\" {NEEDS_CERTIFICATE}")]
    NoCertificates(TransportKind),
    /// The node's certificate has expired, so every other node would reject this one.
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
    /// The settings of a registered transport are invalid or incomplete.
    #[error("{0}")]
    Settings(String),
}

/// Fails if the transport needs a certificate, and there is none.
pub(crate) fn require_certificate(
    name: TransportName,
    provider: &dyn TransportProvider,
    tls: Option<&TlsSection>,
) -> Result<(), BindError> {
    if tls.is_some() || !provider.needs_certificate() {
        return Ok(());
    }
    Err(match name.kind() {
        Some(kind) => BindError::NoCertificates(kind),
        None => BindError::Settings(format!("transport = \"{name}\" {NEEDS_CERTIFICATE}")),
    })
}

#[cfg(any(feature = "tls", feature = "quic"))]
pub(crate) fn reject_expired(tls: &TlsSection) -> Result<(), BindError> {
    // The transport reads the files again, and names one that cannot be used.
    match Credentials::load(tls.clone()).and_then(|credentials| credentials.verify()) {
        Err(TlsError::Expired { path, days }) => Err(BindError::Expired { path, days }),
        Ok(()) | Err(_) => Ok(()),
    }
}
