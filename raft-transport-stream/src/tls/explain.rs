//! Maps rustls errors and TLS alerts to an [`AuthFailure`], which both ends count under the same
//! name, and to advice for the operator.

use std::io;
use std::path::Path;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use crate::auth_failure::AuthFailure;

/// Explains an error of a TLS stream and adds its reason, so that it is counted. Other errors stay
/// as they are.
pub fn explain(error: io::Error) -> io::Error {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    let Some(tls) = tls else {
        return error;
    };
    if let Error::AlertReceived(alert) = tls {
        return of_alert(*alert).of_theirs(&tls.to_string());
    }
    of_ours(tls).of_ours(&tls.to_string())
}

/// The reason that a TLS alert stands for, whichever end has sent it.
pub fn of_alert(alert: AlertDescription) -> AuthFailure {
    match alert {
        AlertDescription::CertificateRequired => AuthFailure::NoCertificate,
        AlertDescription::UnknownCA => AuthFailure::UnknownAuthority,
        AlertDescription::CertificateExpired => AuthFailure::OutOfDate,
        AlertDescription::CertificateRevoked => AuthFailure::Revoked,
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown => AuthFailure::Misnamed,
        AlertDescription::ProtocolVersion
        | AlertDescription::NoApplicationProtocol
        | AlertDescription::HandshakeFailure => AuthFailure::NoCommonProtocol,
        _ => AuthFailure::Other,
    }
}

/// Why a chain fails verification against the CAs in the file `authorities`, and what to do.
pub(super) fn remedy(error: &Error, authorities: &Path) -> String {
    use CertificateError::{BadSignature, InvalidPurpose, InvalidPurposeContext};
    match (error, of_ours(error)) {
        (Error::InvalidCertificate(BadSignature), _) | (_, AuthFailure::UnknownAuthority) => {
            format!(
                "no CA in {authorities:?} has issued it. Use a certificate from one of these CAs, followed by \
                 its intermediates, or add its CA to that file on all nodes first"
            )
        }
        (Error::InvalidCertificate(InvalidPurpose | InvalidPurposeContext { .. }), _) => {
            "it lacks an extended key usage. A node needs both serverAuth and clientAuth".into()
        }
        (Error::InvalidCertRevocationList(_), _) => format!(
            "the revocation list of its CA cannot be verified ({error}). Use a list that this CA has signed, and \
             give different CAs different names"
        ),
        (_, AuthFailure::Revoked) => {
            "it is revoked, or one of its intermediates is. Issue a new one".into()
        }
        (_, AuthFailure::OutOfDate) => format!(
            "it or one of its intermediates is not valid now ({error}). Check this machine's clock, or renew them"
        ),
        _ => error.to_string(),
    }
}

/// The reason why this node ended a handshake. The other end gets the corresponding alert.
pub(super) fn of_ours(error: &Error) -> AuthFailure {
    match error {
        Error::NoCertificatesPresented => AuthFailure::NoCertificate,
        Error::InvalidCertificate(error) => of_alert(error.clone().into()),
        Error::PeerIncompatible(_) | Error::NoApplicationProtocol => AuthFailure::NoCommonProtocol,
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => AuthFailure::NotSecured,
        _ => AuthFailure::Other,
    }
}
