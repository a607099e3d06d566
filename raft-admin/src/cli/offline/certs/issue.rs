//! Keys and certificates.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use x509_parser::extensions::GeneralName;
use x509_parser::pem::parse_x509_pem;

/// An authority with its key.
pub(super) struct Authority(Issuer<'static, KeyPair>);

/// The owner of a certificate.
#[derive(Clone, Debug)]
pub(super) struct Holder {
    /// The name of the files, without the ending.
    pub(super) file: String,
    /// The names that the certificate proves, the most important first. IP addresses are among them.
    pub(super) names: Vec<String>,
    /// Whether others connect to the holder.
    pub(super) is_server: bool,
}

/// The time for which a certificate is valid from now on.
#[derive(Clone, Copy)]
pub(super) struct Validity(Duration);

impl Validity {
    pub(super) fn days(days: u32) -> Self {
        Self(Duration::from_secs(u64::from(days) * 24 * 60 * 60))
    }

    fn apply(self, params: &mut CertificateParams) {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let epoch = date_time_ymd(1970, 1, 1);
        // The clocks of other machines may be behind.
        params.not_before = epoch + now.saturating_sub(CLOCKS_DIFFER);
        params.not_after = epoch + now + self.0;
    }
}

impl Authority {
    /// Creates an authority, with its certificate and its key.
    pub(super) fn found() -> Result<(Self, String, String), Error> {
        let mut params = named("raft cluster authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
        ];
        Validity::days(3650).apply(&mut params);
        let key = KeyPair::generate()?;
        let (pem, secret) = (params.self_signed(&key)?.pem(), key.serialize_pem());
        Ok((Self(Issuer::new(params, key)), pem, secret))
    }

    /// The authority with this certificate and key.
    pub(super) fn of(pem: &str, key: &str) -> Result<Self, Error> {
        let key = KeyPair::from_pem(key)?;
        Ok(Self(Issuer::from_ca_cert_pem(pem, key)?))
    }

    /// Issues a certificate, and returns it with its key.
    pub(super) fn certify(
        &self,
        holder: &Holder,
        validity: Validity,
    ) -> Result<(String, String), Error> {
        let mut params = CertificateParams::new(holder.names.clone())?;
        let name = holder.names.first().map_or("", String::as_str);
        params.distinguished_name = named(name).distinguished_name;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if holder.is_server {
            let server = ExtendedKeyUsagePurpose::ServerAuth;
            params.extended_key_usages.push(server);
        }
        params.use_authority_key_identifier_extension = true;
        validity.apply(&mut params);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.0)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }
}

/// The host names and IP addresses in a certificate (PEM). `None` if it cannot be read.
pub(super) fn names_in(pem: &[u8]) -> Option<Vec<String>> {
    let (_, pem) = parse_x509_pem(pem).ok()?;
    let certificate = pem.parse_x509().ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    let names = names.value.general_names.iter();
    let names = names.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(address) => {
            let v4 = <[u8; 4]>::try_from(*address).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*address).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    });
    Some(names.collect())
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    params.distinguished_name = distinguished;
    params
}

const CLOCKS_DIFFER: Duration = Duration::from_secs(60 * 60);
