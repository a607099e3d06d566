//! The reasons why authentication fails. TCP, QUIC and gRPC report them in the same way, inside an
//! [`io::Error`], so that both ends can count and log them under the same names.

use std::error::Error;
use std::fmt;
use std::io;

/// The reason why the authentication of one end of a stream has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum AuthFailure {
    /// The peer has presented no certificate.
    NoCertificate,
    /// No trusted CA has issued the certificate.
    #[doc(alias = "UnknownCA", alias = "UnknownIssuer")]
    UnknownAuthority,
    /// The certificate is no longer valid, or not yet.
    #[doc(alias = "Expired", alias = "NotValidYet")]
    OutOfDate,
    /// The certificate was revoked.
    Revoked,
    /// The certificate does not name the expected node, or is corrupt.
    #[doc(alias = "NotValidForName")]
    Misnamed,
    /// The ends have no common version of TLS, or use different protocols on top of it.
    NoCommonProtocol,
    /// The other end speaks no TLS at all.
    #[doc(alias = "Plaintext")]
    NotSecured,
    /// Anything else that breaks a handshake.
    Other,
}

/// A failed TLS handshake, as the inner error of an [`io::Error`].
#[derive(Debug)]
pub(crate) struct HandshakeFailed {
    pub(crate) reason: AuthFailure,
    /// Whether the other end has rejected this node, instead of the reverse.
    pub(crate) by_peer: bool,
    pub(crate) text: String,
}

/// The inner error of an [`io::Error`] if the other end has closed the connection because it has
/// stopped.
#[derive(Debug)]
pub struct PeerStopped;

impl AuthFailure {
    /// A short, stable name, for logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoCertificate => "no certificate",
            Self::UnknownAuthority => "unknown authority",
            Self::OutOfDate => "out of date",
            Self::Revoked => "revoked",
            Self::Misnamed => "not the node that is meant",
            Self::NoCommonProtocol => "no common protocol",
            Self::NotSecured => "not secured",
            Self::Other => "handshake failed",
        }
    }

    /// The error for a stream whose other end this node rejects. Return it from
    /// [`Streams`](crate::Streams), so that it is counted in
    /// [`TransportStats::distrusted`](crate::TransportStats::distrusted).
    pub fn of_ours(self, text: &str) -> io::Error {
        self.error(false, text)
    }

    /// The error for a stream whose other end rejects this node.
    pub fn of_theirs(self, text: &str) -> io::Error {
        self.error(true, text)
    }

    fn error(self, by_peer: bool, text: &str) -> io::Error {
        io::Error::new(
            io::ErrorKind::PermissionDenied,
            HandshakeFailed {
                reason: self,
                by_peer,
                text: text.to_owned(),
            },
        )
    }
}

impl HandshakeFailed {
    /// The handshake failure inside a stream's error, if there is one.
    pub(crate) fn within(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// The same failure with a different text.
    #[cfg(feature = "tls")]
    pub(crate) fn with_text(&self, text: &str) -> io::Error {
        self.reason.error(self.by_peer, text)
    }
}

impl fmt::Display for HandshakeFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = if self.by_peer {
            "the peer rejected this node's certificate or handshake"
        } else {
            "the peer failed authentication"
        };
        write!(f, "{who} ({}): {}", self.reason.name(), self.text)
    }
}

impl Error for HandshakeFailed {}

impl PeerStopped {
    /// An error for a stream whose other end has said that it stops. [`Streams`](crate::Streams)
    /// return it if the network itself can tell so.
    pub fn error() -> io::Error {
        io::Error::new(io::ErrorKind::ConnectionAborted, Self)
    }

    /// Whether an error of a stream is of this kind.
    pub(crate) fn is_within(error: &io::Error) -> bool {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
        matches!(inner, Some(Self))
    }
}

impl fmt::Display for PeerStopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the node has stopped")
    }
}

impl Error for PeerStopped {}
