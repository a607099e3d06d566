//! Operations on the directory that holds a CA: issue, renew, revoke and rotate.
//!
//! A bad certificate could cut a node off. So each operation only returns the files to write, after
//! verifying them as a node would.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use raft_transport_stream::tls::{TlsError, verify_chain};

use super::files::{NewFile, read_if_exists};
use super::issue::{Authority, Holder};
use super::pem::{self, Section};
use crate::cli::failure::{Failure, OrFail};

pub(super) const AUTHORITY_PEM: &str = "authority.pem";
pub(super) const AUTHORITY_KEY: &str = "authority.key";
pub(super) const OLD_KEY: &str = "authority.old.key";
/// The file of renewed certificates that are still valid. Its name cannot collide with an
/// operator's.
const REPLACED: &str = "replaced_certificates.pem";

/// A CA and the certificates that it has issued.
pub(super) struct Directory<'a> {
    path: &'a Path,
    /// The content of `authority.pem`.
    trusted: Vec<Section>,
    /// The CA that signs.
    authority: Authority,
    /// The time since the Unix epoch.
    now: Duration,
}

impl<'a> Directory<'a> {
    /// `None` if the directory has no CA.
    pub(super) fn open(path: &'a Path) -> Result<Option<Self>, Failure> {
        let pem = path.join(AUTHORITY_PEM);
        let key = path.join(AUTHORITY_KEY);
        let incomplete = |there: &Path, missing: &Path| {
            Failure::new(format!(
                "{} exists and {} does not: provide both, or choose a different directory",
                there.display(),
                missing.display()
            ))
        };

        let (trusted, secret) = match (pem::read(&pem)?, pem::read(&key)?) {
            (Some(trusted), Some(secret)) => (trusted, secret),
            (None, None) => return Ok(None),
            (Some(_), None) => return Err(incomplete(&pem, &key)),
            (None, Some(_)) => return Err(incomplete(&key, &pem)),
        };

        let found = Authority::find(&trusted, &secret);
        let found = found.or_fail(|| format!("cannot use the CA in {}", path.display()))?;
        let authority = found.ok_or_else(|| {
            Failure::new(format!(
                "{} is not the key of any certificate in {}: provide the CA's own key",
                key.display(),
                pem.display()
            ))
        })?;

        Ok(Some(Self {
            path,
            trusted,
            authority,
            now: now(),
        }))
    }

    /// A new CA, and its files.
    pub(super) fn create(path: &'a Path) -> Result<(Self, Vec<NewFile>), Failure> {
        let now = now();
        let authority = Authority::create(now).or_fail(|| "cannot create the CA".into())?;
        let trusted = vec![authority.certificate.clone()];
        let created = Self {
            path,
            trusted,
            authority,
            now,
        };
        let files = vec![created.trusted_file(), created.key_file(AUTHORITY_KEY)];
        Ok((created, files))
    }

    /// Issues a certificate and a key for each holder.
    pub(super) fn certify(&self, holders: &[Holder], days: u16) -> Result<Vec<NewFile>, Failure> {
        if let Some(defect) = self.authority.defect() {
            return Err(Failure::new(format!(
                "cannot use the CA in {}: {defect}. Provide a different one, or replace it with --rotate-ca",
                self.path.display()
            )));
        }
        let mut files = Vec::new();
        for holder in holders {
            let (pem, key) = self
                .authority
                .certify(holder, self.now, days)
                .or_fail(|| format!("cannot issue a certificate for {}", holder.file))?;
            let path = self.file_of(holder, "pem");
            self.verify(&path, &pem, &self.trusted, holder.is_server).or_fail(|| {
                "nothing was written. If the CA restricts names, issue certificates with its own tools"
                    .into()
            })?;
            files.push(NewFile::public(path, pem));
            files.push(NewFile::secret(self.file_of(holder, "key"), key));
        }
        Ok(files)
    }

    /// Issues new certificates, keeping the names in the current ones. The current ones stay valid,
    /// so they are recorded for a later revocation.
    pub(super) fn renew(&self, holders: &[Holder], days: u16) -> Result<Vec<NewFile>, Failure> {
        let mut holders = holders.to_vec();
        let mut replaced = self.sections(REPLACED)?;
        for holder in &mut holders {
            if let Some(current) = self.current(holder)? {
                holder.add_names(current.names().unwrap_or_default());
                replaced.push(current);
            }
        }
        replaced.retain(|it| it.certificate().is_some_and(|it| it.validity().is_valid()));
        let record = NewFile::public(self.path.join(REPLACED), pem::join(&replaced));
        Ok([record]
            .into_iter()
            .chain(self.certify(&holders, days)?)
            .collect())
    }

    /// Revokes the current and the replaced certificates of each holder.
    pub(super) fn revoke(&mut self, holders: &[Holder]) -> Result<NewFile, Failure> {
        let old = self.old_authority()?;
        let replaced = self.sections(REPLACED)?;
        for holder in holders {
            let path = self.file_of(holder, "pem");
            let is_of_holder = |it: &&Section| {
                it.names()
                    .is_some_and(|it| it.first() == holder.names.first())
            };
            let mut issued: Vec<Section> = replaced.iter().filter(is_of_holder).cloned().collect();

            let authorities = || std::iter::once(&self.authority).chain(&old);
            let cannot = || format!("cannot revoke {}", path.display());
            match self.current(holder)? {
                Some(current) if authorities().any(|it| it.has_issued(&current)) => {
                    issued.push(current);
                }
                Some(_) => {
                    let text = "the key of its CA is not in this directory, so use that CA's tools";
                    return Err(Failure::new(format!("{}: {text}", cannot())));
                }
                None if issued.is_empty() => {
                    let text =
                        "there is no such certificate. Check the name, or put a copy of it there";
                    return Err(Failure::new(format!("{}: {text}", cannot())));
                }
                None => {}
            }

            for authority in authorities() {
                let own = Vec::from_iter(issued.iter().filter(|it| authority.has_issued(it)));
                if !own.is_empty() {
                    authority
                        .revoke(&own, &mut self.trusted, self.now)
                        .or_fail(cannot)?;
                    self.check_list_of(authority).or_fail(cannot)?;
                }
            }
        }

        Ok(self.trusted_file())
    }

    /// Creates a new CA that signs from now on. The current one stays trusted.
    ///
    /// Write the files in the returned order, so that the command can be repeated after an
    /// interruption.
    pub(super) fn rotate(self) -> Result<Vec<NewFile>, Failure> {
        if self.old_authority()?.is_some() {
            return Err(Failure::new(format!(
                "a rotation is in progress in {}: renew the certificates with --renew, and finish it with --retire-ca",
                self.path.display()
            )));
        }
        let (mut next, _) = Self::create(self.path)?;
        next.trusted.extend(self.trusted.iter().cloned());
        Ok(vec![
            next.trusted_file(),
            self.key_file(OLD_KEY),
            next.key_file(AUTHORITY_KEY),
        ])
    }

    /// Removes the CA that a rotation has replaced, unless a certificate in the directory still needs it.
    pub(super) fn retire(mut self) -> Result<NewFile, Failure> {
        if !self.path.join(OLD_KEY).exists() {
            return Err(Failure::new(format!(
                "no rotation is in progress in {}: begin one with --rotate-ca",
                self.path.display()
            )));
        }

        let before = self.trusted.clone();
        if let Some(old) = self.old_authority()? {
            self.trusted.retain(|section| !old.owns(section));
        }

        let cannot = || format!("cannot read {}", self.path.display());
        let mut left = Vec::new();
        for entry in std::fs::read_dir(self.path).or_fail(cannot)? {
            let path = entry.or_fail(cannot)?.path();
            if path.extension().is_none_or(|it| it != "pem") || path.ends_with(REPLACED) {
                continue;
            }
            let text = read_if_exists(&path)?.unwrap_or_default();
            let passes = |trusted| self.verify(&path, &text, trusted, false).is_ok();
            if passes(&before) && !passes(&self.trusted) {
                left.push(path.display().to_string());
            }
        }

        left.sort();
        if left.is_empty() {
            Ok(self.trusted_file())
        } else {
            Err(Failure::new(format!(
                "these certificates still need the old CA: {}. Renew or revoke them first",
                left.join(", ")
            )))
        }
    }

    /// Checks that nodes can verify a CA's revocation list. Otherwise they would reject all its certificates.
    fn check_list_of(&self, authority: &Authority) -> Result<(), Failure> {
        let probe = Holder {
            file: "probe".into(),
            names: vec!["probe".into()],
            is_server: false,
        };
        let issued = authority.certify(&probe, self.now, 1);
        let (pem, _) = issued.or_fail(|| "cannot sign with its CA".into())?;
        self.verify(&self.file_of(&probe, "pem"), &pem, &self.trusted, false)
            .or_fail(|| "the revocation list failed a check, so use the CA's own tools".into())
    }

    /// The CA that a rotation is replacing.
    fn old_authority(&self) -> Result<Option<Authority>, Failure> {
        let path = self.path.join(OLD_KEY);
        let Some(key) = pem::read(&path)? else {
            return Ok(None);
        };
        let old = Authority::find(&self.trusted, &key);
        let old = old.or_fail(|| format!("cannot use {}", path.display()))?;
        // An interrupted rotation may have only copied the key.
        Ok(old.filter(|old| !old.owns(&self.authority.certificate)))
    }

    fn verify(
        &self,
        path: &Path,
        chain: &str,
        trusted: &[Section],
        is_server: bool,
    ) -> Result<(), TlsError> {
        let file = self.path.join(AUTHORITY_PEM);
        let trusted = pem::join(trusted);
        verify_chain((path, chain), (&file, &trusted), is_server, self.now)
    }

    fn current(&self, holder: &Holder) -> Result<Option<Section>, Failure> {
        let mut sections = self.sections(&format!("{}.pem", holder.file))?.into_iter();
        Ok(sections.find(|section| section.certificate().is_some()))
    }

    fn sections(&self, file: &str) -> Result<Vec<Section>, Failure> {
        Ok(pem::read(&self.path.join(file))?.unwrap_or_default())
    }

    fn file_of(&self, holder: &Holder, ending: &str) -> PathBuf {
        self.path.join(format!("{}.{ending}", holder.file))
    }

    fn trusted_file(&self) -> NewFile {
        NewFile::public(self.path.join(AUTHORITY_PEM), pem::join(&self.trusted))
    }

    fn key_file(&self, name: &str) -> NewFile {
        NewFile::secret(self.path.join(name), self.authority.key())
    }
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
