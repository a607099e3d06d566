//! Creates certificates for a cluster on this machine, so that the demo and the tests use mTLS
//! without any setup.

use std::path::Path;

use raft_admin::failure::Failure;
use raft_service::config::{TlsSection, TransportKind};

/// The default transport for clusters on one machine: secure, if this build has a secure one.
pub fn preferred_transport() -> TransportKind {
    TransportKind::all_compiled().next().unwrap_or_default()
}

/// Creates certificates for this node below `directory`, if its transport needs them. The nodes of
/// one directory share a CA.
///
/// # Errors
/// [`Failure`] if they cannot be written.
#[cfg(any(feature = "tls", feature = "quic"))]
pub fn certified(
    cluster: &str,
    node: u64,
    transport: TransportKind,
    directory: &Path,
) -> Result<Option<TlsSection>, Failure> {
    if !transport.is_secure() {
        return Ok(None);
    }
    let directory = directory.join("certificates");
    raft_admin::certs::make(cluster, &[node], &directory, VALID_DAYS)?;
    Ok(Some(raft_admin::certs::section(&directory, node)))
}

/// Does nothing: no transport of this build needs certificates.
///
/// # Errors
/// None.
#[cfg(not(any(feature = "tls", feature = "quic")))]
pub fn certified(
    _: &str,
    _: u64,
    _: TransportKind,
    _: &Path,
) -> Result<Option<TlsSection>, Failure> {
    Ok(None)
}

#[cfg(any(feature = "tls", feature = "quic"))]
const VALID_DAYS: u16 = 30;
