//! Detects when the other end of an open connection is no longer trusted, because its certificate
//! has expired or was revoked. TLS itself checks that only during the handshake.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};

use super::credentials::Credentials;
use super::trust::{Role, validity};
use crate::streams::renewal::CredentialExpiry;

impl CredentialExpiry {
    /// Makes the stream due when one of the certificates that the other end has presented expires.
    #[must_use]
    pub fn until_expiry_of(self, presented: Option<&[CertificateDer<'_>]>) -> Self {
        let now = UnixTime::now().as_secs();
        let certificates = presented.unwrap_or_default().iter().enumerate();
        let ends = certificates.filter_map(|(position, certificate)| {
            let end = validity(certificate)?.end;
            // An expired intermediate that has passed the handshake is not part of the verified
            // path.
            (position == 0 || end >= now).then_some(end)
        });
        match ends.min() {
            // A certificate is valid throughout its last second.
            Some(end) => self.until(Duration::from_secs(end + 1)),
            None => self,
        }
    }
}

impl Credentials {
    /// Waits until a client that has presented `chain` is no longer trusted: a certificate has
    /// expired or was revoked, or its CA was removed. A reload that leaves the client trusted does
    /// not end the wait.
    pub async fn client_distrusted(self: Arc<Self>, chain: Vec<CertificateDer<'static>>) {
        self.distrusted(&chain, Role::Client).await;
    }

    /// The same as [`Self::client_distrusted`], for a server.
    #[doc(hidden)]
    pub async fn server_distrusted(self: Arc<Self>, chain: Vec<CertificateDer<'static>>) {
        self.distrusted(&chain, Role::Server).await;
    }

    async fn distrusted(&self, chain: &[CertificateDer<'_>], role: Role) {
        let expiry = CredentialExpiry::never().until_expiry_of(Some(chain));
        let rejected = async {
            let mut reloads = self.reloads();
            // Verified at once too, because the handshake may have used earlier files.
            while self
                .current()
                .trust
                .verify(chain, role, UnixTime::now())
                .is_ok()
            {
                // Cannot fail, because `self` has the sender.
                let _ = reloads.changed().await;
            }
        };
        tokio::select! {
            () = rejected => {}
            () = expiry.due() => {}
        }
    }
}
