//! The TLS settings that result from the files, for dialing and for listening.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{
    ClientCertVerifierBuilder, NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier,
};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::ALPN;
use super::config::TlsConfig;
use super::error::TlsError;
use super::files::Files;

/// The protocol that follows the handshake of HTTPS.
pub(super) const HTTP: &[u8] = b"http/1.1";

/// One state of the files, ready for handshakes.
pub struct Material {
    /// For dialing.
    pub client: Arc<ClientConfig>,
    /// For listening.
    pub server: Arc<ServerConfig>,
    /// For listening as an HTTPS server.
    pub(super) https: Arc<ServerConfig>,
    /// Verifies the certificates of listeners.
    pub(super) verifier: Arc<WebPkiServerVerifier>,
    /// This node's own certificate.
    pub(super) own: CertificateDer<'static>,
    /// A secret that is derived from the private key, for keys of other uses. See
    /// [`super::Credentials::secret`].
    pub(super) secret: Vec<u8>,
}

/// Does not print the key.
impl fmt::Debug for Material {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Material").finish_non_exhaustive()
    }
}

impl Material {
    pub(super) fn load(
        config: &TlsConfig,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let files = Files::read(config)?;
        let own = files.certificates.first().cloned();
        let own = own.ok_or_else(|| TlsError::Missing {
            what: "certificate",
            path: config.certificate.clone(),
        })?;
        let secret = files.key.secret_der().to_vec();
        let roots = Arc::new(roots(&files.authorities, &config.authorities)?);
        let verifier = listener_verifier(config, &files, Arc::clone(&roots), provider)?;
        let dialers = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider))
            .with_crls(files.revocations.iter().cloned())
            .only_check_end_entity_revocation()
            .allow_unknown_revocation_status();
        let client = client(config, &files, Arc::clone(&verifier), provider)?;
        let server = server(config, files, dialers.clone(), provider)?;
        let https = https_server(&server, dialers).map_err(verifier_error(config))?;
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            https: Arc::new(https),
            verifier,
            own,
            secret,
        })
    }
}

/// The provider on *ring*. It has no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "rustls deprecates ring only for its lack of post-quantum algorithms, and quinn and rcgen use ring here too"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub(super) fn roots(
    authorities: &[CertificateDer<'_>],
    path: &Path,
) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        let added = roots.add(authority.clone().into_owned());
        added.map_err(unusable(path))?;
    }
    Ok(roots)
}

fn listener_verifier(
    config: &TlsConfig,
    files: &Files,
    roots: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<WebPkiServerVerifier>, TlsError> {
    WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider))
        .with_crls(files.revocations.iter().cloned())
        .only_check_end_entity_revocation()
        .allow_unknown_revocation_status()
        .build()
        .map_err(verifier_error(config))
}

/// Verifies the listener's certificate, including the name of the node that is dialed.
fn client(
    config: &TlsConfig,
    files: &Files,
    verifier: Arc<WebPkiServerVerifier>,
    provider: &Arc<CryptoProvider>,
) -> Result<ClientConfig, TlsError> {
    let mut client = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable(&config.certificate))?
        .with_webpki_verifier(verifier)
        .with_client_auth_cert(files.certificates.clone(), files.key.clone_key())
        .map_err(unusable(&config.certificate))?;
    client.alpn_protocols = vec![ALPN.to_vec()];
    // A resumed session would not check certificates, and would outlive a reload.
    client.resumption = Resumption::disabled();
    client.enable_early_data = false;
    Ok(client)
}

/// Requires a certificate from every dialer. The node that it names is checked after the hello.
fn server(
    config: &TlsConfig,
    files: Files,
    dialers: ClientCertVerifierBuilder,
    provider: &Arc<CryptoProvider>,
) -> Result<ServerConfig, TlsError> {
    let verifier = dialers.build().map_err(verifier_error(config))?;
    let mut server = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable(&config.certificate))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(files.certificates, files.key)
        .map_err(unusable(&config.certificate))?;
    server.alpn_protocols = vec![ALPN.to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    server.max_early_data_size = 0;
    Ok(server)
}

/// Derives the settings of an HTTPS server from those for nodes.
fn https_server(
    nodes: &ServerConfig,
    clients: ClientCertVerifierBuilder,
) -> Result<ServerConfig, VerifierBuilderError> {
    let verifier = clients.allow_unauthenticated().build()?;
    let provider = Arc::clone(nodes.crypto_provider());
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::clone(&nodes.cert_resolver));
    server.alpn_protocols = vec![HTTP.to_vec()];
    Ok(server)
}

fn verifier_error(config: &TlsConfig) -> impl FnOnce(VerifierBuilderError) -> TlsError {
    let authorities = config.authorities.clone();
    let revocations = config.revocations.clone();
    move |error| match error {
        VerifierBuilderError::InvalidCrl(error) => TlsError::Unusable {
            path: revocations.unwrap_or_default(),
            source: error.into(),
        },
        other => TlsError::Unusable {
            path: authorities,
            source: rustls::Error::General(other.to_string()),
        },
    }
}

pub(super) fn unusable(path: &Path) -> impl FnOnce(rustls::Error) -> TlsError {
    let path = path.to_owned();
    move |source| TlsError::Unusable { path, source }
}
