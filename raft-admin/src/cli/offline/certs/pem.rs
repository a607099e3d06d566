//! Splits a PEM file into its sections, so that certificates and revocation lists can be added and
//! removed one by one.

use std::net::IpAddr;
use std::path::Path;

use pem::{EncodeConfig, LineEnding, Pem};
use raft_transport_stream::tls::pem_blocks;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

use super::files::read_if_exists;
use crate::cli::failure::Failure;

/// One section with its comments.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub(super) text: String,
    pub(super) der: Vec<u8>,
}

/// Reads a file as a node does. `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<Vec<Section>>, Failure> {
    let Some(text) = read_if_exists(path)? else {
        return Ok(None);
    };

    let blocks = pem_blocks(path, &text).map_err(|error| Failure::of(&error))?;
    let sections = blocks.into_iter().map(|block| Section {
        text: block.text,
        der: block.der,
    });
    Ok(Some(sections.collect()))
}

pub(super) fn join(sections: &[Section]) -> String {
    sections.iter().map(|section| &*section.text).collect()
}

impl Section {
    pub(super) fn new(label: &str, der: Vec<u8>) -> Self {
        let lines = EncodeConfig::new().set_line_ending(LineEnding::LF);
        let text = pem::encode_config(&Pem::new(label, der.clone()), lines);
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
