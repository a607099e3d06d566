//! Verifies certificate chains. The transports, HTTPS and `raftctl certs` all use this.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage};

use super::revocations::Revocations;

/// The trusted CAs and their revocations.
#[derive(Clone, Debug)]
pub(super) struct Trust {
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
    revocations: Arc<Revocations>,
    requires_certificate: bool,
}

/// The end of a connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Client,
    Server,
}

impl Trust {
    pub(super) fn new(
        authorities: &[CertificateDer<'static>],
        revocations: &Arc<Revocations>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        for authority in revocations.unrevoked(authorities) {
            roots.add(authority.clone())?;
        }
        let roots = Arc::new(roots);
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .with_crls(revocations.encoded())
            .allow_unknown_revocation_status()
            .build();
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .with_crls(revocations.encoded())
            .allow_unknown_revocation_status()
            .build();
        Ok(Self {
            servers: servers.map_err(|error| Error::General(error.to_string()))?,
            clients: clients.map_err(|error| Error::General(error.to_string()))?,
            revocations: Arc::clone(revocations),
            requires_certificate: true,
        })
    }

    /// The same trust, for a server that also accepts clients without a certificate.
    pub(super) fn with_anonymous_clients(&self) -> Self {
        Self {
            requires_certificate: false,
            ..self.clone()
        }
    }

    /// Verifies a chain as a handshake does, except for its names.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let any_name = ServerName::from(Ipv4Addr::LOCALHOST);
        match role {
            Role::Client => self.verify_client_cert(leaf, intermediates, now).map(drop),
            Role::Server => match self.verify_server_cert(leaf, intermediates, &any_name, &[], now)
            {
                Err(error) if !is_only_misnamed(&error) => Err(error),
                Ok(_) | Err(_) => Ok(()),
            },
        }
    }
}

/// Whether a server's chain is valid in all respects but the name, which is compared last.
pub(super) fn is_only_misnamed(error: &Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(
        error,
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })
    )
}

/// The validity period of one certificate, in seconds since the Unix epoch. `None` if it cannot be
/// read.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<Range<u64>> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    // webpki has no accessor for the period. It compares the time first, and its errors name the
    // bounds.
    let error_at = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let usage = KeyUsage::client_auth();
        let verified = parsed.verify_for_usage(&[], &[], &[], time, usage, None, None);
        verified.err()
    };
    let start = match error_at(0)? {
        webpki::Error::CertNotValidYet { not_before, .. } => not_before.as_secs(),
        _ => 0,
    };
    match error_at(AFTER_YEAR_9999)? {
        webpki::Error::CertExpired { not_after, .. } => Some(start..not_after.as_secs()),
        _ => None,
    }
}

/// The time at which the first CA above `leaf` expires, in seconds since the Unix epoch. Of several
/// certificates of one CA, the one that expires last counts. `None` if `issuers` lacks the issuer
/// of `leaf`.
pub(super) fn issuers_expiry<'a>(
    leaf: &CertificateDer<'_>,
    issuers: impl Iterator<Item = &'a CertificateDer<'static>>,
) -> Option<u64> {
    let read = |issuer| Some((EndEntityCert::try_from(issuer).ok()?, validity(issuer)?.end));
    let mut issuers: Vec<_> = issuers.filter_map(read).collect();
    let mut wanted = EndEntityCert::try_from(leaf).ok()?.issuer().to_vec();
    let mut ends = Vec::new();
    // Each step removes a name, so a root or a cycle ends the walk.
    while let Some((issuer, end)) = issuers
        .extract_if(.., |(issuer, _)| issuer.subject() == wanted)
        .max_by_key(|(_, end)| *end)
    {
        wanted = issuer.issuer().to_vec();
        ends.push(end);
    }
    ends.into_iter().min()
}

/// Later than any date that a certificate can contain.
const AFTER_YEAR_9999: u64 = 300_000_000_000;

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.revocations.check(leaf, intermediates)?;
        self.servers
            .verify_server_cert(leaf, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.servers.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.servers.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.servers.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.revocations.check(leaf, intermediates)?;
        self.clients.verify_client_cert(leaf, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
}
