//! The mutual TLS handshake on any byte stream: a TCP connection, or a gRPC call. Its result
//! carries the peer's authenticated identity, and the signal to replace the stream when
//! certificates change.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raft_core::id::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::secure_stream::SecureStream;
use crate::auth_failure::AuthFailure;
use crate::streams::renewal::CredentialExpiry;
use crate::streams::{ByteStream, Established};
use crate::tls::{ALPN, Credentials, explain};

/// The time that a refused dialer gets to read the reason.
const LINGER: Duration = Duration::from_millis(500);

/// The dialer's side of the handshake. `local` is the address of this end of the stream.
///
/// # Errors
/// If the stream fails, or its other end does not prove to be `peer`.
pub async fn connect_tls(
    stream: impl ByteStream + 'static,
    local: Option<SocketAddr>,
    credentials: &Credentials,
    peer: NodeId,
) -> io::Result<Established> {
    let renewals = credentials.renewals();
    let connector = TlsConnector::from(Arc::clone(&credentials.current().client));
    let name = credentials.server_name(peer)?;

    let connected = connector.connect(name, stream).await;
    let stream = connected.map_err(|error| credentials.in_terms_of_secret(explain(error)))?;
    established(credentials, stream.into(), local, renewals)
}

/// The listener's side of the handshake. `local` is the address of this end of the stream.
///
/// # Errors
/// If the stream fails, or the dialer has no trusted certificate.
pub async fn accept_tls(
    stream: impl ByteStream + 'static,
    local: Option<SocketAddr>,
    credentials: &Credentials,
) -> io::Result<Established> {
    let renewals = credentials.renewals();
    let acceptor = TlsAcceptor::from(Arc::clone(&credentials.current().server));

    match acceptor.accept(stream).into_fallible().await {
        Ok(stream) => established(credentials, stream.into(), local, renewals),
        Err((error, mut stream)) => {
            // An alert was sent. Closing with unread bytes in the receive buffer would discard it.
            linger(&mut stream).await;
            Err(credentials.in_terms_of_secret(explain(error)))
        }
    }
}

/// Closes this half of the stream, and reads until the other end closes its own, but only for a
/// moment.
pub async fn linger(stream: &mut impl ByteStream) {
    let closing = async {
        stream.shutdown().await?;
        let mut unread = [0; 1 << 10];
        while stream.read(&mut unread).await? > 0 {}
        Ok::<(), io::Error>(())
    };
    // The connection is over in any case.
    let _ = timeout(LINGER, closing).await;
}

/// A stream after its handshake, with what the other end has proved in it.
fn established(
    credentials: &Credentials,
    stream: TlsStream<impl ByteStream + 'static>,
    local: Option<SocketAddr>,
    renewals: CredentialExpiry,
) -> io::Result<Established> {
    let (_, session) = stream.get_ref();
    // A dialer that offers no protocol at all passes the handshake.
    if session.alpn_protocol() != Some(ALPN) {
        return Err(AuthFailure::NoCommonProtocol
            .of_ours("the peer does not offer the ALPN protocol raft/1"));
    }
    let proof = credentials.proof(session.peer_certificates());
    let renewals = renewals.until_expiry_of(session.peer_certificates());
    Ok(Established {
        local,
        stream: Box::new(SecureStream(stream)),
        proof,
        renewals,
    })
}
