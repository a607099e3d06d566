//! Reads the files and notices their changes.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem};

use super::config::TlsConfig;
use super::error::TlsError;

/// The contents of the files.
pub(super) struct Files {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) revocations: Vec<CertificateRevocationListDer<'static>>,
}

/// The time of the last change and the size of each file, by which a change is noticed. `None` for a file
/// that cannot be accessed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stamps(Vec<Option<(SystemTime, u64)>>);

impl Files {
    pub(super) fn read(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self {
            certificates: all("certificate", &config.certificate)?,
            key: private_key(&config.key)?,
            authorities: all("CA certificate", &config.authorities)?,
            revocations: match &config.revocations {
                Some(path) => all("certificate revocation list", path)?,
                None => Vec::new(),
            },
        })
    }
}

impl Stamps {
    pub(super) fn of(config: &TlsConfig) -> Self {
        let files = [&config.certificate, &config.key, &config.authorities];
        Self(
            files
                .into_iter()
                .chain(&config.revocations)
                .map(stamp)
                .collect(),
        )
    }
}

fn stamp(path: &PathBuf) -> Option<(SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(path).map_err(unreadable("a private key", path))
}

/// Every section of one kind. There must be at least one.
pub(super) fn all<T: PemObject>(what: &'static str, path: &Path) -> Result<Vec<T>, TlsError> {
    let sections = T::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<T>, pem::Error>>);
    let sections = sections.map_err(unreadable(what, path))?;
    if sections.is_empty() {
        return Err(TlsError::Missing {
            what,
            path: path.to_owned(),
        });
    }
    Ok(sections)
}

fn unreadable(what: &'static str, path: &Path) -> impl FnOnce(pem::Error) -> TlsError {
    let path = path.to_owned();
    move |source| TlsError::Unreadable { what, path, source }
}
