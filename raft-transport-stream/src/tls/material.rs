//! Builds the rustls client and server settings from one version of the files. A reload swaps the
//! whole [`Material`], so a handshake never mixes two versions.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, NamedGroup, ServerConfig};

use super::ALPN;
use super::config::TlsConfig;
use super::error::{TlsError, unusable};
use super::explain::remedy;
use super::files::Files;
use super::trust::{Role, Trust, issuers_expiry, validity};

/// The protocol that follows the handshake of HTTPS.
pub(super) const HTTP: &[u8] = b"http/1.1";

/// The rustls settings from one version of the certificate files.
pub struct Material {
    /// For dialing.
    pub client: Arc<ClientConfig>,
    /// For listening.
    pub server: Arc<ServerConfig>,
    /// For listening as an HTTPS server.
    pub(super) https: Arc<ServerConfig>,
    pub(super) trust: Arc<Trust>,
    pub(super) files: Files,
    /// See [`super::Credentials::validity`].
    pub(super) validity: Option<Range<u64>>,
}

/// Does not print the key.
impl fmt::Debug for Material {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Material").finish_non_exhaustive()
    }
}

impl Material {
    pub(super) fn new(
        config: &TlsConfig,
        files: Files,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let trust = Trust::new(&files.authorities, &files.revocations, provider);
        let trust = Arc::new(trust.map_err(unusable(&config.authorities))?);
        let own = CertifiedKey::from_der(files.chain.clone(), files.key.clone_key(), provider);
        let own = Arc::new(own.map_err(unusable(&config.certificate))?);
        let anonymous_too = Arc::new(trust.with_anonymous_clients());
        Ok(Self {
            client: Arc::new(client(provider, trust.clone(), Some(&own), ALPN)),
            server: Arc::new(server(provider, trust.clone(), &own, ALPN)),
            https: Arc::new(server(provider, anonymous_too, &own, HTTP)),
            validity: chain_validity(&files).filter(|_| !config.issues_certificate()),
            trust,
            files,
        })
    }

    /// This node's own certificate.
    pub(super) fn own(&self) -> &CertificateDer<'static> {
        let own = self.files.chain.first();
        own.expect("a key is certified only by a chain with a certificate")
    }

    /// Verifies this node's chain as a peer with the same CAs and revocations does.
    pub(super) fn verify(&self, config: &TlsConfig) -> Result<(), TlsError> {
        let (now, path) = (UnixTime::now(), || config.certificate.clone());
        let end = validity(self.own()).map(|validity| validity.end);
        if let Some(seconds) = end.and_then(|end| now.as_secs().checked_sub(end)) {
            let (path, days) = (path(), seconds / DAY_SECONDS);
            return Err(TlsError::Expired { path, days });
        }
        [Role::Server, Role::Client]
            .into_iter()
            .try_for_each(|role| self.trust.verify(&self.files.chain, role, now))
            .map_err(|error| TlsError::Untrusted {
                path: path(),
                reason: remedy(&error, &config.authorities),
            })
    }
}

const DAY_SECONDS: u64 = 24 * 60 * 60;

fn chain_validity(files: &Files) -> Option<Range<u64>> {
    let (leaf, intermediates) = files.chain.split_first()?;
    let own = validity(leaf)?;
    let issuers_end = issuers_expiry(leaf, intermediates.iter().chain(&files.authorities));
    let earlier = issuers_end.map_or(0, |end| own.end.saturating_sub(end));
    Some(own.start.saturating_sub(earlier)..own.end - earlier)
}

/// The provider on *ring*. It has no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "rustls deprecates ring only for its lack of post-quantum algorithms, and quinn and rcgen use ring here too"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    let mut provider = rustls::crypto::ring::default_provider();
    // The default order begins with P-384, which takes most of the CPU time of a handshake.
    let is_later = |group: &&dyn SupportedKxGroup| group.name() != NamedGroup::X25519;
    provider.kx_groups.sort_by_key(is_later);
    Arc::new(provider)
}

pub(super) fn client(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ServerCertVerifier>,
    own: Option<&Arc<CertifiedKey>>,
    protocol: &[u8],
) -> ClientConfig {
    let client = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut client = match own {
        Some(own) => client.with_client_cert_resolver(always(own)),
        None => client.with_no_client_auth(),
    };
    client.alpn_protocols = vec![protocol.to_vec()];
    // A resumed session would not check certificates, and would outlive their revocation or expiry.
    client.resumption = Resumption::disabled();
    client.enable_early_data = false;
    client
}

fn server(
    provider: &Arc<CryptoProvider>,
    trust: Arc<Trust>,
    own: &Arc<CertifiedKey>,
    protocol: &[u8],
) -> ServerConfig {
    let mut server = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .with_client_cert_verifier(trust)
        .with_cert_resolver(always(own));
    server.alpn_protocols = vec![protocol.to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    server.max_early_data_size = 0;
    server
}

fn always(own: &Arc<CertifiedKey>) -> Arc<SingleCertAndKey> {
    Arc::new(Arc::clone(own).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn x25519_is_preferred_and_the_other_groups_stay() {
        let groups = &provider().kx_groups;
        let names: Vec<NamedGroup> = groups.iter().map(|group| group.name()).collect();
        assert_eq!(names[0], NamedGroup::X25519);
        assert!(names.contains(&NamedGroup::secp256r1) && names.contains(&NamedGroup::secp384r1));
    }
}
