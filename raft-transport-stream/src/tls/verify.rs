//! Lets a tool such as `raftctl certs` verify a certificate before it writes the file, so that it
//! never issues one that nodes would reject.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::error::{TlsError, unusable};
use super::explain::remedy;
use super::files::Pem;
use super::material::provider;
use super::trust::{Role, Trust};

/// Verifies a certificate chain as a node with these CAs and revocation lists does, for tools that
/// issue certificates.
///
/// `chain` and `authorities` are each a path, which only errors use, and the PEM text of that file.
/// The certificate must be valid for a client at `unix_time`, and with `is_server` for a server
/// too. Its names are not checked.
///
/// # Errors
/// [`TlsError::Untrusted`] if a node would reject the chain, and a different [`TlsError`] if a text
/// cannot be used.
pub fn verify_chain(
    chain: (&Path, &str),
    authorities: (&Path, &str),
    is_server: bool,
    unix_time: Duration,
) -> Result<(), TlsError> {
    let certificates = Pem::new(chain.0, chain.1)?.chain()?;
    let (trusted, revocations) = Pem::new(authorities.0, authorities.1)?.authorities()?;
    let trust = Trust::new(&trusted, &Arc::new(revocations), &provider());
    let trust = trust.map_err(unusable(authorities.0))?;
    let time = UnixTime::since_unix_epoch(unix_time);
    std::iter::once(Role::Client)
        .chain(is_server.then_some(Role::Server))
        .try_for_each(|role| trust.verify(&certificates, role, time))
        .map_err(|error| TlsError::Untrusted {
            path: chain.0.to_owned(),
            reason: remedy(&error, authorities.0),
        })
}
