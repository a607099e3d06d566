//! Signs certificates and revocation lists.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber, SigningKey as _, date_time_ymd,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::x509::X509Version;

use super::pem::Section;
use crate::erased::IntoTree as _;

/// A CA with its key.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) certificate: Section,
}

/// The owner of a certificate.
#[derive(Clone, Debug)]
pub(super) struct Holder {
    /// The base name of the holder's files.
    pub(super) file: String,
    /// The names that the certificate proves, the most important first. IP addresses are among them.
    pub(super) names: Vec<String>,
    /// Whether others connect to the holder.
    pub(super) is_server: bool,
}

impl Holder {
    pub(super) fn add_names(&mut self, names: impl IntoIterator<Item = String>) {
        for name in names {
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
    }
}

impl Authority {
    /// Creates a CA. `now` is the time since the Unix epoch, here and below.
    pub(super) fn create(now: Duration) -> Result<Self, Error> {
        let key = KeyPair::generate()?;
        // Certificates and revocation lists refer to their CA by name, so the two CAs of a rotation
        // need different names.
        let id = key.public_key_raw().iter().rev().take(6);
        let id: String = id.map(|byte| format!("{byte:02x}")).collect();
        let mut params = CertificateParams::default();
        params.distinguished_name = named(&format!("raft cluster authority {id}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
        ];
        set_validity(&mut params, now, 3650);
        Ok(Self {
            certificate: Section::new("CERTIFICATE", params.self_signed(&key)?.der().to_vec()),
            issuer: Issuer::new(params, key),
        })
    }

    /// The CA among `sections` that has the key in `key_file`. `None` if there is none.
    pub(super) fn find(sections: &[Section], key_file: &[Section]) -> Result<Option<Self>, Error> {
        let key = key_file
            .iter()
            .find(|section| section.certificate().is_none());
        let key = KeyPair::try_from(key.ok_or(Error::CouldNotParseKeyPair)?.der.as_slice())?;
        let with_key = sections.iter().filter_map(|section| {
            let parsed = section.certificate()?;
            let has_key = parsed.public_key().subject_public_key.as_ref() == key.public_key_raw();
            has_key.then(|| (section, parsed.validity().not_after))
        });
        let Some((certificate, _)) = with_key.max_by_key(|(_, end)| *end) else {
            return Ok(None);
        };
        Ok(Some(Self {
            issuer: Issuer::from_ca_cert_der(&certificate.der.as_slice().into(), key)?,
            certificate: certificate.clone(),
        }))
    }

    /// The private key, as PEM.
    pub(super) fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Why browsers and OpenSSL would reject what this CA signs. Nodes do not examine a CA that they are told to trust.
    pub(super) fn defect(&self) -> Option<&'static str> {
        let parsed = self.parsed();
        let usage = parsed.key_usage().ok().flatten();
        let is_ca = parsed.is_ca() || parsed.version() == X509Version::V1;
        if !is_ca || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
            return Some("its certificate does not allow it to sign certificates");
        }
        let is_valid = parsed.validity().is_valid();
        (!is_valid).then_some("its certificate has expired, or is not valid yet")
    }

    /// Issues a certificate, and returns it with its key.
    pub(super) fn certify(
        &self,
        holder: &Holder,
        now: Duration,
        days: u16,
    ) -> Result<(String, String), Error> {
        let mut params = CertificateParams::new(holder.names.clone())?;
        params.distinguished_name = named(holder.names.first().map_or("", String::as_str));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if holder.is_server {
            let server = ExtendedKeyUsagePurpose::ServerAuth;
            params.extended_key_usages.push(server);
        }
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, now, days);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        let certificate = self.in_own_name("CERTIFICATE", certificate.der(), 3)?;
        Ok((certificate.text, key.serialize_pem()))
    }

    /// Replaces this CA's revocation lists among `sections` by one list that also has `certificates`.
    pub(super) fn revoke(
        &self,
        certificates: &[&Section],
        sections: &mut Vec<Section>,
        now: Duration,
    ) -> Result<(), Error> {
        let parsed = self.parsed();
        let epoch = date_time_ymd(1970, 1, 1);
        let certificates = certificates.iter().filter_map(|it| it.certificate());
        let mut revoked = certificates
            .map(|it| (it.raw_serial().to_vec(), epoch + now))
            .into_map();

        let mut number = 0;
        for section in sections.extract_if(.., |section| self.has_listed(section)) {
            if let Some(list) = section.revocation_list() {
                let earlier = list.crl_number().and_then(|it| u64::try_from(it).ok());
                number = number.max(earlier.unwrap_or(0));
                revoked.extend(list.iter_revoked_certificates().map(|earlier| {
                    (
                        earlier.raw_serial().to_vec(),
                        earlier.revocation_date.to_datetime(),
                    )
                }));
            }
        }

        let entry = |(serial, revocation_time)| RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time,
            reason_code: None,
            invalidity_date: None,
        };
        let key_id = parsed
            .iter_extensions()
            .find_map(|it| match it.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
                _ => None,
            });
        let list = CertificateRevocationListParams {
            this_update: epoch + now.saturating_sub(CLOCKS_DIFFER),
            // Valid for as long as the CA, because nothing reissues lists on a schedule.
            next_update: parsed.validity().not_after.to_datetime().max(epoch + now),
            crl_number: number.saturating_add(1).into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.into_iter().map(entry).collect(),
            key_identifier_method: key_id.map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified),
        };

        let list = list.signed_by(&self.issuer)?;
        sections.push(self.in_own_name("X509 CRL", list.der(), 2)?);
        Ok(())
    }

    /// Replaces the issuer, which is field number `issuer_at` of a signed structure (RFC 5280),
    /// with this CA's exact name, and signs the structure again. Returns a PEM section with this
    /// label.
    ///
    /// This works around rcgen, which keeps one value for each attribute, and so shortens a name
    /// such as `DC=com, DC=example`.
    fn in_own_name(&self, label: &str, signed: &[u8], issuer_at: usize) -> Result<Section, Error> {
        #[expect(
            clippy::redundant_closure_for_method_calls,
            reason = "the method is not general enough in its lifetimes"
        )]
        let fields = |der: &[u8]| {
            let all = yasna::parse_der(der, |all| all.collect_sequence_of(|one| one.read_der()));
            all.map_err(|_| Error::CouldNotParseCertificate)
        };
        let signed = <[_; 3]>::try_from(fields(signed)?);
        let [content, algorithm, _] = signed.map_err(|_| Error::CouldNotParseCertificate)?;
        let mut content = fields(&content)?;
        let issuer = content
            .get_mut(issuer_at)
            .ok_or(Error::CouldNotParseCertificate)?;
        *issuer = self.parsed().subject().as_raw().to_vec();
        let content = sequence(&content);
        let signature = self.issuer.key().sign(&content)?;
        let signature =
            yasna::construct_der(|der| der.write_bitvec_bytes(&signature, signature.len() * 8));
        Ok(Section::new(
            label,
            sequence(&[content, algorithm, signature]),
        ))
    }

    /// Whether `section` is a certificate with this CA's key, or a revocation list of this CA.
    pub(super) fn owns(&self, section: &Section) -> bool {
        let has_key = |it: X509Certificate<'_>| it.public_key() == self.parsed().public_key();
        section.certificate().is_some_and(has_key) || self.has_listed(section)
    }

    /// Whether `section` is a certificate that names this CA as its issuer.
    pub(super) fn has_issued(&self, section: &Section) -> bool {
        let certificate = section.certificate();
        certificate.is_some_and(|it| it.issuer().as_raw() == self.parsed().subject().as_raw())
    }

    fn has_listed(&self, section: &Section) -> bool {
        let list = section.revocation_list();
        list.is_some_and(|list| list.issuer().as_raw() == self.parsed().subject().as_raw())
    }

    fn parsed(&self) -> X509Certificate<'_> {
        let parsed = self.certificate.certificate();
        parsed.expect("the certificate was parsed or generated when this CA was made")
    }
}

/// A DER sequence of fields that are encoded already.
fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|der| {
        der.write_sequence(|all| fields.iter().for_each(|field| all.next().write_der(field)));
    })
}

fn set_validity(params: &mut CertificateParams, now: Duration, days: u16) {
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(CLOCKS_DIFFER);
    params.not_after = epoch + now + Duration::from_secs(u64::from(days) * 24 * 60 * 60);
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// Certificates are backdated by this much, because other machines' clocks may be behind.
const CLOCKS_DIFFER: Duration = Duration::from_secs(60 * 60);
