//! The sections of a PEM file.

use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::parse_x509_pem;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

/// One section with the comments before it.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub(super) text: String,
    der: Vec<u8>,
}

/// Splits a file. Joining the sections restores it, including anything that cannot be parsed.
pub(super) fn split(text: &str) -> Vec<Section> {
    let text = text.replace('\u{feff}', "");
    let lines: Vec<&str> = text.lines().collect();
    let sections = lines.split_inclusive(|line| line.starts_with("-----END "));
    sections
        .map(|lines| Section::new(lines.join("\n") + "\n"))
        .collect()
}

pub(super) fn join(sections: &[Section]) -> String {
    sections.iter().map(|section| &*section.text).collect()
}

impl Section {
    pub(super) fn new(text: String) -> Self {
        let der = parse_x509_pem(text.as_bytes()).map(|(_, pem)| pem.contents);
        let der = der.unwrap_or_default();
        Self { text, der }
    }

    pub(super) fn certificate(&self) -> Option<X509Certificate<'_>> {
        Some(parse_x509_certificate(&self.der).ok()?.1)
    }

    pub(super) fn revocation_list(&self) -> Option<CertificateRevocationList<'_>> {
        Some(parse_x509_crl(&self.der).ok()?.1)
    }

    /// The host names and IP addresses in a certificate.
    pub(super) fn names(&self) -> Option<Vec<String>> {
        let certificate = self.certificate()?;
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
}
