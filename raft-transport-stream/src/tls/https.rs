//! HTTPS with the same files. A server asks its clients for a certificate, and does not require one.

use std::path::Path;
use std::sync::Arc;

use raft_core::id::ClusterId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};
use webpki::EndEntityCert;

use super::credentials::Credentials;
use super::error::TlsError;
use super::files::{all, private_key};
use super::material::{HTTP, provider, roots, unusable};
use super::names::{NamePattern, NodeName};

/// The proven names of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientCertificate {
    /// The DNS names in the certificate.
    pub names: Vec<String>,
    /// The node to which the certificate belongs. `None` if it is not that of a node.
    pub node: Option<NodeName>,
}

impl Credentials {
    /// The settings of an HTTPS server. A client with a certificate must have it from one of the
    /// CAs. A client without one is accepted, too.
    pub fn https_server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().https)
    }

    /// The settings for requests to other nodes of a cluster over HTTPS. The server's certificate must name
    /// any node of the cluster, or belong to no node and name the host of the URL.
    pub fn https_client(&self, cluster: ClusterId) -> ClientConfig {
        let material = self.current();
        let mut client = ClientConfig::clone(&material.client);
        let verifier = HostOrNode {
            inner: Arc::clone(&material.verifier),
            names: self.names().clone(),
            cluster: Some(cluster),
        };
        client
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
        client.alpn_protocols = vec![HTTP.to_vec()];
        client
    }

    /// The names that a client has proved by these certificates, of which its own is the first. `None` if it
    /// has shown none.
    pub fn client_certificate(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
    ) -> Option<ClientCertificate> {
        let names = names_in(certificates?.first()?);
        let node = names.iter().find_map(|name| self.names().parse(name));
        Some(ClientCertificate { names, node })
    }
}

/// The settings of an HTTPS client that is not a node, for example a command line. `own` are the files with its
/// certificate and its key, if it has any. The server's certificate must come from `authorities`, and name the
/// host of the URL or any node.
///
/// # Errors
/// [`TlsError`], which names the file that cannot be used.
pub fn https_client(
    authorities: &Path,
    own: Option<(&Path, &Path)>,
) -> Result<ClientConfig, TlsError> {
    let provider = provider();
    let trusted = all("CA certificate", authorities)?;
    let roots = Arc::new(roots(&trusted, authorities)?);
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider));
    let verifier = verifier.build().map_err(|error| TlsError::Unusable {
        path: authorities.to_owned(),
        source: Error::General(error.to_string()),
    })?;
    let verifier = HostOrNode {
        inner: verifier,
        names: NamePattern::default(),
        cluster: None,
    };
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable(authorities))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut client = match own {
        Some((certificate, key)) => {
            let chain: Vec<CertificateDer<'static>> = all("certificate", certificate)?;
            let secret: PrivateKeyDer<'static> = private_key(key)?;
            let client = client.with_client_auth_cert(chain, secret);
            client.map_err(unusable(certificate))?
        }
        None => client.with_no_client_auth(),
    };
    client.alpn_protocols = vec![HTTP.to_vec()];
    client.resumption = Resumption::disabled();
    Ok(client)
}

fn names_in(certificate: &CertificateDer<'_>) -> Vec<String> {
    let parsed = EndEntityCert::try_from(certificate);
    parsed.map_or_else(
        |_| Vec::new(),
        |parsed| parsed.valid_dns_names().map(str::to_owned).collect(),
    )
}

/// Verifies a server's certificate. Nodes are often reached at addresses that their certificates do not name,
/// so the name of a node is as good as that of the host. A node of another cluster is refused.
#[derive(Debug)]
struct HostOrNode {
    inner: Arc<WebPkiServerVerifier>,
    names: NamePattern,
    /// The cluster to which the node must belong. `None` if any will do.
    cluster: Option<ClusterId>,
}

impl HostOrNode {
    /// Whether the certificate belongs to a node of the expected cluster. `None` if it belongs to no node.
    fn is_expected_node(&self, certificate: &CertificateDer<'_>) -> Option<bool> {
        let names = names_in(certificate);
        let mut nodes = names.iter().filter_map(|name| self.names.parse(name));
        let first = nodes.next()?;
        let is_expected = |node: NodeName| self.cluster.is_none_or(|cluster| node.is_in(cluster));
        Some(is_expected(first) || nodes.any(is_expected))
    }
}

impl ServerCertVerifier for HostOrNode {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self
            .inner
            .verify_server_cert(certificate, intermediates, host, ocsp, now);
        match (verified, self.is_expected_node(certificate)) {
            // The name is compared last, so the certificate is valid in all other respects.
            (
                Err(Error::InvalidCertificate(
                    CertificateError::NotValidForName
                    | CertificateError::NotValidForNameContext { .. },
                )),
                Some(true),
            ) => Ok(ServerCertVerified::assertion()),
            // Nodes of several clusters may share a host.
            (Ok(_), Some(false)) => Err(CertificateError::NotValidForName.into()),
            (verified, _) => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
