//! Restates failed handshakes for an operator who has a secret, and has never seen a certificate.

use std::io;

use super::credentials::Credentials;
use super::explain::of_ours;
use crate::auth_failure::{AuthFailure, HandshakeFailed};

const WRONG_SECRET: &str = "wrong secret: the two ends have different secrets, or only one has a secret. Give both the same, \
     and look for stray quotes around it";

impl Credentials {
    /// Restates the [explained](super::explain()) error of a handshake between nodes.
    #[doc(hidden)]
    pub fn in_terms_of_secret(&self, error: io::Error) -> io::Error {
        let failed = HandshakeFailed::within(&error).filter(|_| self.trusts_only_secret());
        let Some(failed) = failed else {
            return error;
        };

        match failed.reason {
            AuthFailure::UnknownAuthority => failed.with_text(WRONG_SECRET),
            AuthFailure::Misnamed => failed.with_text(&format!(
                "wrong cluster name or node ID: the secret is right, but the two nodes disagree on the cluster's name, or on \
                 the node at this address ({})",
                failed.text
            )),
            _ => error,
        }
    }

    /// The same for the error of an HTTPS client's handshake.
    #[doc(hidden)]
    pub fn https_in_terms_of_secret(&self, error: io::Error) -> io::Error {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
        let text = match tls.map(of_ours) {
            Some(AuthFailure::UnknownAuthority) if self.trusts_only_secret() => WRONG_SECRET,
            Some(AuthFailure::Misnamed) if self.trusts_only_secret() => {
                "wrong cluster name: the secret is right, but that node belongs to a cluster with a different name"
            }
            Some(AuthFailure::NotSecured) if self.has_secret() => {
                "the server does not speak TLS: it has no secret, or the port is not served by Embedded::http_server"
            }
            _ => return error,
        };
        io::Error::new(error.kind(), text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::TlsConfig;

    #[test]
    fn both_ends_name_a_wrong_secret_and_a_wrong_cluster_and_keep_the_reason() {
        let config = TlsConfig::from_secret("0123456789abcdef0123456789abcdef");
        let credentials = Credentials::load(config).unwrap();

        for (reason, expected) in [
            (AuthFailure::UnknownAuthority, "wrong secret"),
            (AuthFailure::UnknownAuthority, "stray quotes"),
            (AuthFailure::Misnamed, "wrong cluster name"),
        ] {
            for error in [reason.of_ours(""), reason.of_theirs("")] {
                let error = credentials.in_terms_of_secret(error);
                assert!(error.to_string().contains(expected), "{error}");
                assert_eq!(HandshakeFailed::within(&error).unwrap().reason, reason);
            }
        }
    }
}
