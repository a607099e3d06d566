//! The QUIC close codes of this transport, and the translation of connection errors into reasons
//! that the common transport counts and logs.

use std::io;

use quinn::{ConnectionError, TransportErrorCode, VarInt};
use raft_core::wire::{Refusal, RefusalReason};
use raft_transport_stream::tls::of_alert;
use raft_transport_stream::{AuthFailure, PeerStopped};
use rustls::AlertDescription;

/// The code for a connection without open streams.
pub(crate) const UNUSED: (u32, &[u8]) = (1, b"no stream is open any more");
/// The code for a node that has stopped.
pub(crate) const STOPPED: (u32, &[u8]) = (2, b"the node has stopped");
/// The code for a connection with old certificates whose other end had time to dial again.
pub(crate) const RENEWED: (u32, &[u8]) = (3, b"certificates were reloaded");
/// The code for a stream that was given up.
pub(crate) const GIVEN_UP: VarInt = VarInt::from_u32(4);

/// Explains an error of a connection and adds its reason, so that it is counted.
pub(crate) fn explain(error: &ConnectionError) -> io::Error {
    // The other end may have chosen some of the text, so control characters are removed.
    let text = Refusal::new(RefusalReason::Other(0), &error.to_string()).text;
    let auth_failure = |code| handshake_alert(code).map(of_alert);
    match error {
        ConnectionError::TransportError(ours) => {
            if let Some(reason) = auth_failure(ours.code) {
                return reason.of_ours(&text);
            }
        }
        ConnectionError::ConnectionClosed(theirs) => {
            if let Some(reason) = auth_failure(theirs.error_code) {
                return reason.of_theirs(&text);
            }
        }
        ConnectionError::ApplicationClosed(theirs)
            if theirs.error_code == VarInt::from_u32(STOPPED.0) =>
        {
            return PeerStopped::error();
        }
        ConnectionError::VersionMismatch => return AuthFailure::NoCommonProtocol.of_ours(&text),
        ConnectionError::ApplicationClosed(_)
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => {}
    }

    let kind = io::Error::from(error.clone()).kind();
    io::Error::new(kind, text)
}

/// The TLS alert that a QUIC error code contains.
fn handshake_alert(code: TransportErrorCode) -> Option<AlertDescription> {
    let alert = u64::from(code).checked_sub(0x100)?;
    u8::try_from(alert).ok().map(AlertDescription::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn::{ApplicationClose, ConnectionClose};

    #[test]
    fn a_peer_chooses_no_control_characters_for_our_logs() {
        let close = ApplicationClose {
            error_code: VarInt::from_u32(9),
            reason: bytes::Bytes::from("bad\u{1b}[2J\nnews".repeat(100)),
        };
        let text = explain(&ConnectionError::ApplicationClosed(close)).to_string();
        assert!(text.len() <= 256 && text.contains("bad"), "{text}");
        assert!(!text.contains(['\u{1b}', '\n']), "{text}");
    }

    #[test]
    fn a_code_of_the_handshake_is_an_alert_of_tls() {
        let close = |code| ConnectionClose {
            error_code: TransportErrorCode::crypto(code),
            frame_type: None,
            reason: bytes::Bytes::new(),
        };
        let error = explain(&ConnectionError::ConnectionClosed(close(48)));
        assert!(error.to_string().contains("unknown authority"), "{error}");
        assert_eq!(handshake_alert(TransportErrorCode::NO_ERROR), None);
    }
}
