//! The TLS settings for HTTPS, from the same files as the Raft transport. A server asks its clients
//! for a certificate but does not require one, because a client may send a token instead.

use std::path::Path;
use std::sync::Arc;

use raft_core::id::ClusterId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};

use super::credentials::Credentials;
use super::error::{TlsError, unusable};
use super::files;
use super::material::{HTTP, client, provider};
use super::names::{NamePattern, NodeName, names_in};
use super::trust::{Trust, is_only_misnamed};

/// The identity in the verified certificate of an HTTPS client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientCertificate {
    /// The DNS names in the certificate.
    pub names: Vec<String>,
    /// The node to which the certificate belongs. `None` if it is not that of a node.
    pub node: Option<NodeName>,
    /// Whether the client has proved the cluster's secret without being a node, as `raftctl` does.
    pub holds_secret: bool,
}

impl Credentials {
    /// The settings of an HTTPS server. A client with a certificate must have it from one of the
    /// CAs. A client without one is accepted, too.
    pub fn https_server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().https)
    }

    /// The settings for requests to other nodes of a cluster over HTTPS. The server's certificate
    /// must name any node of the cluster, or belong to no node and name the host of the URL.
    pub fn https_client(&self, cluster: ClusterId) -> ClientConfig {
        self.https_client_of(Some(cluster))
    }

    /// As [`Self::https_client`]. Without a cluster, a node of any will do.
    #[doc(hidden)]
    pub fn https_client_of(&self, cluster: Option<ClusterId>) -> ClientConfig {
        let material = self.current();
        let mut client = ClientConfig::clone(&material.client);
        let verifier = HostOrNode {
            inner: Arc::clone(&material.trust),
            names: self.names().clone(),
            cluster,
        };
        client
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
        client.alpn_protocols = vec![HTTP.to_vec()];
        client
    }

    /// The names that a client has proved by these certificates, of which its own is the first.
    /// `None` if it has shown none.
    pub fn client_certificate(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
    ) -> Option<ClientCertificate> {
        let own = certificates?.first()?;
        let names = names_in(own);
        let node = names.iter().find_map(|name| self.names().parse(name));

        let issuers = &self.current().files.issuers;
        let holds_secret = node.is_none() && issuers.iter().any(|issuer| issuer.is_of_holder(own));
        Some(ClientCertificate {
            names,
            node,
            holds_secret,
        })
    }
}

/// The settings of an HTTPS client that is not a node, for example a command line. `own` are the
/// files with its certificate and its key, if it has any. The server's certificate must come from
/// `authorities`, and name the host of the URL or any node. Revocation lists in the file
/// `authorities` apply.
///
/// # Errors
/// [`TlsError`], which names the file that cannot be used.
pub fn https_client(
    authorities: &Path,
    own: Option<(&Path, &Path)>,
) -> Result<ClientConfig, TlsError> {
    let provider = provider();
    let (trusted, revocations) = files::authorities(authorities, None)?;
    let trust = Trust::new(&trusted, &revocations, &provider).map_err(unusable(authorities))?;
    let verifier = HostOrNode {
        inner: Arc::new(trust),
        names: NamePattern::default(),
        cluster: None,
    };
    let own = own.map(|(certificate, key)| {
        let (chain, key) = files::chain_and_key(certificate, key, authorities)?;
        CertifiedKey::from_der(chain, key, &provider).map_err(unusable(certificate))
    });
    let own = own.transpose()?.map(Arc::new);
    Ok(client(&provider, Arc::new(verifier), own.as_ref(), HTTP))
}

/// Verifies a server's certificate. Nodes are often reached at addresses that their certificates do
/// not name, so the name of a node is as good as that of the host. A node of another cluster is
/// rejected.
#[derive(Debug)]
struct HostOrNode {
    inner: Arc<Trust>,
    names: NamePattern,
    /// The cluster to which the node must belong. `None` if any will do.
    cluster: Option<ClusterId>,
}

impl HostOrNode {
    /// Whether the certificate belongs to a node of the expected cluster. `None` if it belongs to
    /// no node.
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
            (Err(error), Some(true)) if is_only_misnamed(&error) => {
                Ok(ServerCertVerified::assertion())
            }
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
