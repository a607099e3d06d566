//! Reads the PEM files and the secret into certificates and keys, and detects when they change. A
//! block in the wrong file is an error, because an ignored revocation list would go unnoticed.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use raft_core::id::{ClusterId, NodeId};
use raft_core::internal::text::read_text;
use rustls::pki_types::pem::{self, PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::config::TlsConfig;
use super::error::{TlsError, shown_path, unusable};
use super::issuer::{HOLDER, Issuer};
use super::names::NamePattern;
use super::pem::{PemBlock, pem_blocks};
use super::revocations::Revocations;
use super::secret::{CHARACTERS_MIN, SecretText};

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

/// The blocks of a PEM file, and its path for errors.
pub(super) struct Pem<'a> {
    path: &'a Path,
    blocks: Vec<PemBlock>,
}

/// The time of the last change and the size of each file, by which a change is noticed. `None` for
/// a file that cannot be accessed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stamps(Vec<Option<(SystemTime, u64)>>);

const CERTIFICATE: &str = "certificate";
const AUTHORITY: &str = "CA certificate";
const LIST: &str = "certificate revocation list";
const KEY: &str = "private key";

impl Files {
    /// Reads all files. Without an `owner`, a secret yields an operator's certificate instead of a
    /// node's.
    pub(super) fn read(config: &TlsConfig, owner: Option<Owner>) -> Result<Self, TlsError> {
        let issuers = issuers(config)?;
        let (chain, key) = match issue(config, &issuers, owner) {
            Some(issued) => issued,
            None => chain_and_key(&config.certificate, &config.key, &config.authorities)?,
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

    /// The same, with the certificate that the secret gives `owner`. No change if the certificate
    /// is from a file.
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
    pub(super) fn new(path: &'a Path, text: &str) -> Result<Self, TlsError> {
        let blocks = pem_blocks(path, text)?;
        Ok(Self { path, blocks })
    }

    fn read(what: &'static str, path: &'a Path) -> Result<Self, TlsError> {
        let text = read_text(path).map_err(|error| TlsError::Unreadable {
            what,
            // A secret is shorter than any key.
            path: shown_path(path, CHARACTERS_MIN),
            source: pem::Error::Io(with_advice_on_der(error)),
        })?;
        Self::new(path, &text)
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
        let added = revocations.add(self.all());
        added.map_err(unusable(self.path))?;
        Ok((authorities, revocations))
    }

    fn private_key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let mut keys = self.blocks.iter().filter_map(|block| {
            let key = PrivateKeyDer::from_pem(block.kind, block.der.clone())?;
            Some((block, key))
        });
        match (keys.next(), keys.next()) {
            (Some((_, key)), None) => Ok(key),
            (_, Some((second, _))) => Err(self.unused(
                second,
                "begins a second private key: keep only the certificate's key",
            )),
            (None, None) => Err(TlsError::Missing {
                what: KEY,
                path: self.path.to_owned(),
            }),
        }
    }

    /// Fails if the file has a block of this kind.
    fn reject(&self, kind: SectionKind, reason: &'static str) -> Result<(), TlsError> {
        match self.blocks.iter().find(|block| block.kind == kind) {
            Some(block) => Err(self.unused(block, reason)),
            None => Ok(()),
        }
    }

    fn unused(&self, block: &PemBlock, reason: &'static str) -> TlsError {
        TlsError::Pem {
            path: self.path.to_owned(),
            line: block.line,
            reason,
        }
    }

    fn all<T: PemObject>(&self) -> Vec<T> {
        self.blocks
            .iter()
            .filter_map(|block| T::from_pem(block.kind, block.der.clone()))
            .collect()
    }

    fn at_least_one<T: PemObject>(&self, what: &'static str) -> Result<Vec<T>, TlsError> {
        let sections = self.all();
        if sections.is_empty() {
            let path = self.path.to_owned();
            return Err(TlsError::Missing { what, path });
        }
        Ok(sections)
    }
}

fn with_advice_on_der(error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::InvalidData {
        return error;
    }
    let advice = "If the file is DER, convert it to PEM with `openssl x509|crl|pkey -inform der`";
    io::Error::new(error.kind(), format!("{error}. {advice}"))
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

/// One file may have both, and may be the file `authorities` too.
pub(super) fn chain_and_key(
    certificate: &Path,
    key: &Path,
    authorities: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let read = |what, path| {
        let file = Pem::read(what, path)?;
        if path != authorities {
            let reason = "begins a revocation list, which has no effect here: move it to the file of the CAs";
            file.reject(SectionKind::Crl, reason)?;
        }
        Ok::<_, TlsError>(file)
    };

    let chain = read(CERTIFICATE, certificate)?.chain()?;
    Ok((chain, read(KEY, key)?.private_key()?))
}

/// The CAs in the file `path`, and the revocation lists in that file and in the file `lists`.
pub(super) fn authorities(
    path: &Path,
    lists: Option<&Path>,
) -> Result<(Vec<CertificateDer<'static>>, Arc<Revocations>), TlsError> {
    let (authorities, mut revocations) = Pem::read(AUTHORITY, path)?.authorities()?;
    if let Some(lists) = lists {
        let file = Pem::read(LIST, lists)?;
        if lists != path {
            let reason = "begins a certificate, which revokes nothing: keep only revocation lists in this file";
            file.reject(SectionKind::Certificate, reason)?;
        }
        let added = revocations.add(file.at_least_one(LIST)?);
        added.map_err(unusable(lists))?;
    }
    Ok((authorities, Arc::new(revocations)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CA: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n";

    #[test]
    fn a_block_is_rejected_in_a_file_where_it_would_have_no_effect() {
        let place = tempfile::tempdir().unwrap();
        let file = |name: &str, labels: &[&str]| {
            let blocks = labels.iter().map(|label| CA.replace("CERTIFICATE", label));
            std::fs::write(place.path().join(name), String::from_iter(blocks)).unwrap();
            place.path().join(name)
        };
        let ca = file("ca", &["CERTIFICATE"]);
        let both = file("both", &["CERTIFICATE", "PRIVATE KEY"]);
        let all = file("all", &["CERTIFICATE", "PRIVATE KEY", "X509 CRL"]);
        let keys = file("keys", &["PRIVATE KEY", "RSA PRIVATE KEY"]);

        chain_and_key(&both, &both, &ca).unwrap();
        chain_and_key(&all, &all, &all).unwrap();
        for (error, expected) in [
            (
                chain_and_key(&all, &both, &ca).err(),
                "line 7 begins a revocation list",
            ),
            (
                chain_and_key(&both, &all, &ca).err(),
                "line 7 begins a revocation list",
            ),
            (
                chain_and_key(&both, &keys, &ca).err(),
                "line 4 begins a second private key",
            ),
            (
                authorities(&ca, Some(&all)).err(),
                "line 1 begins a certificate",
            ),
        ] {
            let error = error.unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_file_that_is_not_text_gets_advice_on_der() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, rcgen::KeyPair::generate().unwrap().serialize_der()).unwrap();
        let error = Pem::read(KEY, file.path()).err().unwrap().to_string();
        assert!(error.contains("-inform der"), "{error}");
    }

    #[test]
    fn a_secret_in_place_of_a_certificate_is_not_quoted() {
        let secret = "9f86d081884c7d659a2feaa0c55ad015";
        let error = Pem::read(CERTIFICATE, Path::new(secret)).err().unwrap();
        assert!(!error.to_string().contains(secret), "{error}");
    }

    #[test]
    fn a_key_in_place_of_its_path_is_not_quoted() {
        let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let error = Pem::read(KEY, Path::new(&key)).err().unwrap().to_string();
        assert!(error.contains("instead of a path"), "{error}");
        assert!(key.lines().all(|line| !error.contains(line)), "{error}");
    }
}
