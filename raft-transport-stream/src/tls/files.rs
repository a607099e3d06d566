//! Reads the files and the secret, and notices their changes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use raft_core::id::{ClusterId, NodeId};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem};

use super::config::TlsConfig;
use super::error::{TlsError, unusable};
use super::issuer::{HOLDER, Issuer};
use super::names::NamePattern;
use super::revocations::Revocations;
use super::secret::SecretText;

/// The contents of the files, and what follows from the secret.
pub(super) struct Files {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) revocations: Arc<Revocations>,
    /// One for each secret. Their certificates are among `authorities`.
    pub(super) issuers: Vec<Issuer>,
}

/// The node to which a secret issues its certificate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
}

/// The text of a PEM file, and its path for errors.
pub(super) struct Pem<'a> {
    path: &'a Path,
    text: String,
}

/// The time of the last change and the size of each file, by which a change is noticed. `None` for a file
/// that cannot be accessed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stamps(Vec<Option<(SystemTime, u64)>>);

const CERTIFICATE: &str = "certificate";
const AUTHORITY: &str = "CA certificate";
const LIST: &str = "certificate revocation list";

impl Files {
    /// Without an `owner`, a secret gives the certificate of a holder that is not a node.
    pub(super) fn read(config: &TlsConfig, owner: Option<Owner>) -> Result<Self, TlsError> {
        let issuers = issuers(config)?;
        let (chain, key) = match issue(config, &issuers, owner) {
            Some(issued) => issued,
            None => (chain(&config.certificate)?, private_key(&config.key)?),
        };

        let (mut authorities, revocations) = if config.trusts_only_secret() {
            (Vec::new(), Arc::default())
        } else {
            authorities(&config.authorities, config.revocations.as_deref())?
        };
        authorities.extend(issuers.iter().map(Issuer::authority));

        Ok(Self {
            chain,
            key,
            authorities,
            revocations,
            issuers,
        })
    }

    /// The same certificates, key and CAs, with different revocations.
    pub(super) fn with(&self, revocations: Arc<Revocations>) -> Self {
        Self {
            chain: self.chain.clone(),
            key: self.key.clone_key(),
            authorities: self.authorities.clone(),
            revocations,
            issuers: self.issuers.clone(),
        }
    }

    /// The same, with the certificate that the secret gives `owner`. No change if the certificate is from a file.
    pub(super) fn issued_to(&self, owner: Owner, config: &TlsConfig) -> Self {
        let mut files = self.with(Arc::clone(&self.revocations));
        if let Some(own) = issue(config, &self.issuers, Some(owner)) {
            (files.chain, files.key) = own;
        }
        files
    }
}

fn issuers(config: &TlsConfig) -> Result<Vec<Issuer>, TlsError> {
    let file = config.secret_file.as_deref();
    let text = match (&config.secret, file) {
        (None, None) => return Ok(Vec::new()),
        (Some(text), _) => text.clone(),
        (None, Some(path)) => SecretText::read(path)?,
    };
    config.check().map_err(TlsError::Secret)?;

    Ok(text.secrets(file)?.into_iter().map(Issuer::new).collect())
}

/// The chain and the key that the first secret gives. `None` if they are in files.
fn issue(
    config: &TlsConfig,
    issuers: &[Issuer],
    owner: Option<Owner>,
) -> Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let issuer = issuers.first().filter(|_| config.issues_certificate())?;
    let (certificate, key) = match owner {
        Some(Owner { node, cluster }) => {
            let name = config.names.name(node, cluster);
            // `raftctl` knows only the default pattern.
            let usual = NamePattern::default().name(node, cluster);
            let alias = (usual != name).then_some(usual.as_str());
            issuer.issue(&name, alias.as_slice())
        }
        None => issuer.issue(HOLDER, &[]),
    };
    Some((vec![certificate], key))
}

impl<'a> Pem<'a> {
    pub(super) fn new(path: &'a Path, text: &str) -> Self {
        // A byte-order mark hides the section that follows it, also in files that were concatenated.
        let text = text.replace('\u{feff}', "");
        Self { path, text }
    }

    fn read(what: &'static str, path: &'a Path) -> Result<Self, TlsError> {
        let bytes = std::fs::read(path).map_err(pem::Error::Io);
        let bytes = bytes.map_err(unreadable(what, path))?;
        Ok(Self::new(path, &String::from_utf8_lossy(&bytes)))
    }

    pub(super) fn chain(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        self.at_least_one(CERTIFICATE)
    }

    /// The CAs, and the revocation lists beside them.
    pub(super) fn authorities(
        &self,
    ) -> Result<(Vec<CertificateDer<'static>>, Revocations), TlsError> {
        let authorities = self.at_least_one(AUTHORITY)?;
        let mut revocations = Revocations::default();
        let added = revocations.add(self.all(LIST)?);
        added.map_err(unusable(self.path))?;
        Ok((authorities, revocations))
    }

    fn all<T: PemObject>(&self, what: &'static str) -> Result<Vec<T>, TlsError> {
        let sections: Result<_, _> = T::pem_slice_iter(self.text.as_bytes()).collect();
        sections.map_err(unreadable(what, self.path))
    }

    fn at_least_one<T: PemObject>(&self, what: &'static str) -> Result<Vec<T>, TlsError> {
        let sections = self.all(what)?;
        if sections.is_empty() {
            let path = self.path.to_owned();
            return Err(TlsError::Missing { what, path });
        }
        Ok(sections)
    }
}

impl Stamps {
    pub(super) fn of(config: &TlsConfig) -> Self {
        let files = [&config.certificate, &config.key, &config.authorities];
        Self(
            files
                .into_iter()
                .chain(&config.secret_file)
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

pub(super) fn chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    Pem::read(CERTIFICATE, path)?.chain()
}

pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let what = "a private key";
    let file = Pem::read(what, path)?;
    PrivateKeyDer::from_pem_slice(file.text.as_bytes()).map_err(unreadable(what, path))
}

/// The CAs in the file `path`, and the revocation lists in that file and in the file `lists`.
pub(super) fn authorities(
    path: &Path,
    lists: Option<&Path>,
) -> Result<(Vec<CertificateDer<'static>>, Arc<Revocations>), TlsError> {
    let (authorities, mut revocations) = Pem::read(AUTHORITY, path)?.authorities()?;
    if let Some(path) = lists {
        let added = revocations.add(Pem::read(LIST, path)?.at_least_one(LIST)?);
        added.map_err(unusable(path))?;
    }
    Ok((authorities, Arc::new(revocations)))
}

fn unreadable(what: &'static str, path: &Path) -> impl FnOnce(pem::Error) -> TlsError {
    let path = path.to_owned();
    move |source| TlsError::Unreadable { what, path, source }
}
