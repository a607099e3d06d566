//! Certificate revocation lists (CRLs).
//!
//! rustls consults only the first list of each CA, whose signature it verifies, and never asks
//! whether a trusted CA is itself revoked. This module adds both. An issuer's name and a serial
//! number identify a certificate (RFC 5280 §4.1.2.2), and a list can only withdraw trust, so an
//! entry in any list counts.

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::{CertificateError, Error};
use webpki::{CertRevocationList, EndEntityCert, OwnedCertRevocationList};

/// All lists, of any CAs.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    encoded: Vec<CertificateRevocationListDer<'static>>,
    parsed: Vec<CertRevocationList<'static>>,
}

impl Revocations {
    pub(super) fn add(
        &mut self,
        lists: Vec<CertificateRevocationListDer<'static>>,
    ) -> Result<(), Error> {
        for list in lists {
            let parsed = OwnedCertRevocationList::from_der(&list).map_err(|error| {
                Error::General(format!("invalid certificate revocation list: {error}"))
            })?;
            self.parsed.push(parsed.into());
            self.encoded.push(list);
        }
        Ok(())
    }

    /// These lists and the `other` ones. `None` if `other` has no new list.
    pub(super) fn and(&self, other: &Self) -> Option<Self> {
        let new = other.encoded().filter(|list| !self.encoded.contains(list));
        let mut all = Self::default();
        all.add(self.encoded().chain(new).collect()).ok()?;
        (all.encoded.len() > self.encoded.len()).then_some(all)
    }

    pub(super) fn encoded(&self) -> impl Iterator<Item = CertificateRevocationListDer<'static>> {
        self.encoded.iter().cloned()
    }

    /// Rejects a chain of which any certificate is revoked.
    pub(super) fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        match self.contains(leaf) || intermediates.iter().any(|ca| self.contains(ca)) {
            true => Err(CertificateError::Revoked.into()),
            false => Ok(()),
        }
    }

    /// The CAs that are neither revoked nor below a revoked one. A file of CAs often has
    /// intermediates too.
    pub(super) fn unrevoked<'a>(
        &self,
        authorities: &'a [CertificateDer<'static>],
    ) -> Vec<&'a CertificateDer<'static>> {
        let (mut revoked, mut trusted): (Vec<_>, Vec<_>) =
            authorities.iter().partition(|ca| self.contains(ca));
        while let Some(issuer) = revoked.pop() {
            let Some((name, _)) = subject_and_issuer(issuer) else {
                continue;
            };
            let names = |ca: &&CertificateDer<'_>| subject_and_issuer(ca).unwrap_or_default();
            // A CA that has a second certificate keeps the CAs below it.
            if !trusted.iter().any(|ca| names(ca).0 == name) {
                revoked.extend(trusted.extract_if(.., |ca| names(ca).1 == name));
            }
        }
        trusted
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        EndEntityCert::try_from(certificate).is_ok_and(|certificate| {
            self.parsed.iter().any(|list| {
                list.issuer() == certificate.issuer()
                    && !matches!(list.find_serial(certificate.serial()), Ok(None))
            })
        })
    }
}

fn subject_and_issuer(certificate: &CertificateDer<'_>) -> Option<(Vec<u8>, Vec<u8>)> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    Some((parsed.subject().to_vec(), parsed.issuer().to_vec()))
}
