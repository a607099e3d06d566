//! The TLS that a server or proxy may require around a call. Security does not rely on it, because
//! mutual TLS runs inside the call.

use std::io;
use std::sync::Arc;

use raft_transport_stream::ByteStream;
use raft_transport_stream::tls::Credentials;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum OuterTls {
    #[default]
    None,
    /// Without a client certificate. A port that only asks for one may not trust the nodes' CA.
    Anonymous,
    /// With the node's certificate.
    Mutual,
}

impl OuterTls {
    pub(super) const ALL: [Self; 3] = [Self::None, Self::Anonymous, Self::Mutual];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::None => "without TLS",
            Self::Anonymous => "with TLS",
            Self::Mutual => "with mutual TLS",
        }
    }

    pub(super) fn scheme(self) -> &'static str {
        match self {
            Self::None => "http",
            Self::Anonymous | Self::Mutual => "https",
        }
    }

    /// Makes the handshake, if there is one. A proxy may choose its route by `host`.
    pub(super) async fn connect(
        self,
        tcp: TcpStream,
        host: &str,
        credentials: &Credentials,
    ) -> io::Result<Box<dyn ByteStream>> {
        if self == Self::None {
            return Ok(Box::new(tcp));
        }

        let inner = Arc::clone(&credentials.current().client);
        let provider = Arc::clone(inner.crypto_provider());
        let verifier = AnyServer(provider.signature_verification_algorithms);
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        if self == Self::Mutual {
            config.client_auth_cert_resolver = Arc::clone(&inner.client_auth_cert_resolver);
        }

        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) => name,
            Err(_) => tcp.peer_addr()?.ip().into(),
        };
        let connector = TlsConnector::from(Arc::new(config));
        Ok(Box::new(connector.connect(name, tcp).await?))
    }
}

/// Accepts any certificate whose key the server has.
#[derive(Debug)]
struct AnyServer(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
