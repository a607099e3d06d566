//! Rewords handshake failures for a cluster that uses a secret. Its operator has never seen a
//! certificate, so "unknown CA" is useless, and becomes "wrong secret" with a remedy.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use webpki::EndEntityCert;

use super::credentials::Credentials;
use super::explain::of_ours;
use crate::auth_failure::{AuthFailure, HandshakeFailed};

const WRONG_SECRET: &str = "wrong secret: the two ends have different secrets, or only one has a secret. Give both the same, \
     and look for stray quotes around it";

const OUT_OF_STEP: &str = "wrong secret: that node does not accept the first secret of this end, but uses a later one. A rotation \
     has skipped a step: give both the same secrets, in the same order";

/// Presents a client's certificate, and notes whether the server has named its CA among those that
/// it accepts.
#[derive(Debug)]
struct Presenter {
    inner: Arc<dyn ResolvesClientCert>,
    is_unwanted: AtomicBool,
}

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

    /// Prepares `config` for one handshake. Call the result after it: that fails if the server is
    /// going to reject the secret.
    ///
    /// In TLS 1.3 the rejection itself arrives after the client's handshake, where it races with
    /// the first request.
    #[doc(hidden)]
    pub fn check_of_secret(
        &self,
        config: &mut ClientConfig,
    ) -> impl FnOnce() -> io::Result<()> + Send + use<> {
        let presenter = Arc::new(Presenter {
            inner: Arc::clone(&config.client_auth_cert_resolver),
            is_unwanted: AtomicBool::new(false),
        });
        // Only then is the server known to be a node, which names all its CAs.
        if self.trusts_only_secret() {
            config.client_auth_cert_resolver = presenter.clone();
        }

        move || {
            if presenter.is_unwanted.load(Ordering::Relaxed) {
                return Err(io::Error::new(io::ErrorKind::InvalidData, OUT_OF_STEP));
            }
            Ok(())
        }
    }
}

impl ResolvesClientCert for Presenter {
    fn resolve(
        &self,
        accepted: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let own = self.inner.resolve(accepted, schemes)?;

        if let Some(Ok(certificate)) = own.cert.first().map(EndEntityCert::try_from) {
            // The server's names have a DER header, and webpki's have none.
            let is_named = accepted
                .iter()
                .any(|name| name.ends_with(certificate.issuer()));
            self.is_unwanted
                .store(!accepted.is_empty() && !is_named, Ordering::Relaxed);
        }
        Some(own)
    }

    fn has_certs(&self) -> bool {
        self.inner.has_certs()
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
