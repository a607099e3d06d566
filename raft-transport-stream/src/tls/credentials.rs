//! A node's certificate and the CAs that it trusts, with hot reloading.
//!
//! A bad file must not take a running node out of its cluster. So new files are verified as a peer
//! would verify them, and replace the current ones only if they pass.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::id::{ClusterId, NodeId};
use rustls::crypto::tls13::OkmBlock;
use rustls::crypto::{CryptoProvider, SecureRandom};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use webpki::EndEntityCert;

use super::config::TlsConfig;
use super::error::TlsError;
use super::files::{Files, Owner, Stamps, authorities};
use super::material::{Material, provider};
use super::names::{NamePattern, names_in};
use super::readers::Reader;
use crate::stats::TransportStats;
use crate::streams::PeerIdentity;
use crate::streams::renewal::CredentialExpiry;
use crate::streams::tasks::Tasks;

/// A node's current certificate, key and trusted CAs. Handshakes that begin after a
/// [reload](Self::reload) use the new files, and older streams are [replaced](CredentialExpiry)
/// soon after.
#[derive(Debug)]
pub struct Credentials {
    config: TlsConfig,
    provider: Arc<CryptoProvider>,
    current: ArcSwap<Material>,
    /// Changes after `current` has changed.
    generation: watch::Sender<u64>,
    /// The state of the files when they were last read with success. Locked while they are read.
    stamps: Mutex<Stamps>,
    local: OnceLock<Identity>,
    /// Set while `stamps` is locked.
    owner: OnceLock<Owner>,
    /// Whether files have ever passed [`Self::verify`]. From then on, new files must pass too.
    is_verified: AtomicBool,
    /// The error of the last reload, while the files differ from those in use.
    rejection: ArcSwapOption<String>,
    reloads: AtomicU64,
    reloads_failed: AtomicU64,
}

impl Credentials {
    /// Reads the files. They need not pass [`Self::verify`], because an HTTPS server may have its
    /// certificate from a different CA than its clients. If they do pass, every reload must pass
    /// too.
    ///
    /// With a secret, the certificate is an operator's until [`Self::issue_to`] names a node.
    ///
    /// # Errors
    /// [`TlsError`], which names the file that cannot be used.
    pub fn load(config: TlsConfig) -> Result<Arc<Self>, TlsError> {
        let provider = provider();
        let stamps = Stamps::of(&config);
        let material = Material::new(&config, Files::read(&config, None)?, &provider)?;
        let credentials = Arc::new(Self {
            is_verified: material.verify(&config).is_ok().into(),
            config,
            provider,
            current: ArcSwap::from_pointee(material),
            generation: watch::Sender::new(0),
            stamps: Mutex::new(stamps),
            local: OnceLock::new(),
            owner: OnceLock::new(),
            rejection: ArcSwapOption::empty(),
            reloads: AtomicU64::new(0),
            reloads_failed: AtomicU64::new(0),
        });

        let reader = Arc::downgrade(&credentials);
        credentials.config.readers.add(reader);
        Ok(credentials)
    }

    /// Verifies this node's own chain as a peer with the same CAs and revocation lists does, for
    /// use as a server and as a client.
    ///
    /// # Errors
    /// [`TlsError::Expired`] or [`TlsError::Untrusted`].
    pub fn verify(&self) -> Result<(), TlsError> {
        self.current().verify(&self.config)?;
        self.is_verified.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Derives this node's certificate from the secret. A transport and the admin API call this
    /// themselves. It has no effect on a certificate from a file, or after the first call.
    pub fn issue_to(&self, node: NodeId, cluster: ClusterId) {
        if !self.config.issues_certificate() || self.owner.get().is_some() {
            return;
        }

        let _no_reload = self.stamps.lock();
        let owner = *self.owner.get_or_init(|| Owner { node, cluster });
        let files = self.current().files.issued_to(owner, &self.config);
        let material = Material::new(&self.config, files, &self.provider);
        let material = material.expect("the same secret and CAs were usable for a different name");
        self.current.store(Arc::new(material));
    }

    /// Whether the cluster's secret is among the credentials.
    #[doc(hidden)]
    pub fn has_secret(&self) -> bool {
        self.config.has_secret()
    }

    /// Whether no CA is trusted but that of the secret.
    pub(super) fn trusts_only_secret(&self) -> bool {
        self.config.trusts_only_secret()
    }

    /// Checks that the certificate names this node of this cluster.
    ///
    /// # Errors
    /// [`TlsError::AnotherNode`].
    #[doc(hidden)]
    pub fn check_node(&self, node: NodeId, cluster: ClusterId) -> Result<(), TlsError> {
        self.check_own(&self.current(), &self.config.names.name(node, cluster))
    }

    /// Sets the identity of this node, and begins to watch the files.
    ///
    /// # Errors
    /// [`TlsError::AnotherNode`] if the certificate does not name the node.
    pub fn begin(self: &Arc<Self>, local: Identity, tasks: &Tasks) -> Result<(), TlsError> {
        self.issue_to(local.node, local.cluster);
        self.check_node(local.node, local.cluster)?;
        // Ignored, because a transport is started only once.
        let _ = self.local.set(local);
        tasks.spawn(Arc::clone(self).follow_files());
        Ok(())
    }

    /// Reloads the files whenever they have changed, until it is dropped. A transport does this by
    /// itself; other users of the certificates run it beside their own work.
    #[doc(alias = "watch")]
    pub async fn follow_files(self: Arc<Self>) {
        let every = self.config.poll.0;
        if every.is_zero() {
            return std::future::pending().await;
        }
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let this = Arc::clone(&self);
            // Reading files may block. A failure is logged and counted, and the files are read
            // again later.
            let _ = tokio::task::spawn_blocking(move || this.reload_if_changed()).await;
        }
    }

    /// Reloads all files. May block.
    ///
    /// The current files stay in use if a new one cannot be read, if the certificate names a
    /// different node, or if the chain no longer passes [`Self::verify`]. New revocation lists
    /// apply even then, unless they revoke this node.
    ///
    /// # Errors
    /// [`TlsError`], which is also logged and counted.
    pub fn reload(&self) -> Result<(), TlsError> {
        let mut stamps = self.stamps.lock();
        self.reload_as(&mut stamps, Stamps::of(&self.config))
    }

    /// Why the last [reload](Self::reload) has rejected the files, as a message for operators.
    /// `None` if the files are in use. Never blocks.
    pub fn rejection(&self) -> Option<String> {
        self.rejection.load().as_deref().cloned()
    }

    fn reload_if_changed(&self) -> Result<(), TlsError> {
        let mut stamps = self.stamps.lock();
        let now = Stamps::of(&self.config);
        if *stamps == now {
            // The former files may have been put back.
            self.rejection.store(None);
            return Ok(());
        }
        self.reload_as(&mut stamps, now)
    }

    fn reload_as(&self, stamps: &mut Stamps, now: Stamps) -> Result<(), TlsError> {
        let node = self.local.get().map(|local| local.node.get());
        let files = Files::read(&self.config, self.owner.get().copied());
        match files.and_then(|files| self.replace(files)) {
            Ok(()) => {
                *stamps = now;
                self.rejection.store(None);
                self.reloads.fetch_add(1, Ordering::Relaxed);
                if self.config.issues_certificate() {
                    let secrets = self.current().files.issuers.len();
                    tracing::info!(node, secrets, "reloaded the secret");
                } else {
                    tracing::info!(node, certificate = ?self.config.certificate, "reloaded certificates");
                }
                Ok(())
            }
            Err(error) => {
                self.rejection.store(Some(Arc::new(error.to_string())));
                self.reloads_failed.fetch_add(1, Ordering::Relaxed);
                tracing::error!(node, %error, "failed to reload certificates; keeping the current ones");
                if self.reload_revocations() {
                    tracing::info!(node, "reloaded only the revocation lists");
                }
                Err(error)
            }
        }
    }

    /// Applies new revocation lists although the other files were rejected, because a failed
    /// renewal must not delay a revocation. Returns whether the lists were replaced.
    fn reload_revocations(&self) -> bool {
        let (config, current) = (&self.config, &self.current().files);
        let read = authorities(&config.authorities, config.revocations.as_deref());
        read.is_ok_and(|(_, lists)| {
            let all = current.revocations.and(&lists);
            all.is_some_and(|all| self.replace(current.with(Arc::new(all))).is_ok())
        })
    }

    /// Uses these files from now on, if the peers would accept them.
    fn replace(&self, files: Files) -> Result<(), TlsError> {
        let material = Material::new(&self.config, files, &self.provider)?;
        if let Some(name) = self.own_name() {
            self.check_own(&material, &name)?;
        }
        if self.is_verified.load(Ordering::Relaxed) {
            material.verify(&self.config)?;
        }
        self.current.store(Arc::new(material));
        self.generation.send_modify(|generation| *generation += 1);
        Ok(())
    }

    /// The name of this node. Without a transport, only the current certificate tells it.
    fn own_name(&self) -> Option<String> {
        let names = &self.config.names;
        let of_transport = self.local.get().map(|local| names.name_of(*local));
        of_transport.or_else(|| {
            let mut own = names_in(self.current().own()).into_iter();
            own.find(|name| names.parse(name).is_some())
        })
    }

    /// The TLS settings for new handshakes. Call [`Self::renewals`] first, so that no reload is
    /// missed.
    pub fn current(&self) -> Arc<Material> {
        self.current.load_full()
    }

    /// The signal for replacing a stream. Call it before the stream's handshake begins.
    pub fn renewals(&self) -> CredentialExpiry {
        CredentialExpiry::after(self.reloads(), self.config.renew_within.0)
    }

    /// Changes with every reload.
    pub(super) fn reloads(&self) -> watch::Receiver<u64> {
        self.generation.subscribe()
    }

    /// The name that the certificate of `peer` must have, for dialing it.
    ///
    /// # Errors
    /// If this transport was not started.
    pub fn server_name(&self, peer: NodeId) -> io::Result<ServerName<'static>> {
        let local = self.local.get();
        let local = local.ok_or_else(|| io::Error::other("the transport was not started"))?;
        let name = self.config.names.name(peer, local.cluster);
        ServerName::try_from(name).map_err(io::Error::other)
    }

    /// The identity that the other end has proved with these certificates, of which its own is the
    /// first.
    pub fn proof(&self, certificates: Option<&[CertificateDer<'_>]>) -> PeerIdentity {
        let leaf = certificates.and_then(<[_]>::first);
        let leaf = leaf.map(|leaf| leaf.clone().into_owned());
        let names = self.config.names.clone();
        PeerIdentity::Checked(Arc::new(move |claimed| match &leaf {
            Some(leaf) => check_name(leaf, &names.name_of(claimed)),
            None => Err("no certificate was shown".into()),
        }))
    }

    /// Derives a key for one `purpose` from this node's private key. It stays the same after a
    /// restart.
    #[doc(hidden)]
    pub fn secret(&self, purpose: &str) -> Vec<u8> {
        self.mac(purpose.as_bytes(), self.current().files.key.secret_der())
    }

    /// A message authentication code (HMAC).
    #[doc(hidden)]
    pub fn mac(&self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let suites = &self.provider.cipher_suites;
        let suite = suites.iter().find_map(rustls::SupportedCipherSuite::tls13);
        let suite = suite.expect("the provider has suites of TLS 1.3");
        let (key, _) = key.split_at(key.len().min(OkmBlock::MAX_LEN));
        let tag = suite.hkdf_provider.hmac_sign(&OkmBlock::new(key), message);
        tag.as_ref().to_vec()
    }

    /// The time for which this node's certificate is valid, in seconds since the Unix epoch. `None`
    /// if it cannot be read, or comes from a secret and so never expires.
    ///
    /// If an intermediate or the root CA expires first, the period ends then. Its length stays the
    /// same, so that an expiry warning comes as early for a CA as for the node's own certificate.
    pub fn validity(&self) -> Option<Range<u64>> {
        self.current().validity.clone()
    }

    pub(super) fn names(&self) -> &NamePattern {
        &self.config.names
    }

    /// The source of random bytes.
    #[doc(hidden)]
    pub fn random(&self) -> &'static dyn SecureRandom {
        self.provider.secure_random
    }

    /// Adds the reload counters to `stats`.
    pub fn count(&self, stats: &mut TransportStats) {
        stats.reloads = self.reloads.load(Ordering::Relaxed);
        stats.reloads_failed = self.reloads_failed.load(Ordering::Relaxed);
    }

    fn check_own(&self, material: &Material, name: &str) -> Result<(), TlsError> {
        check_name(material.own(), name).map_err(|reason| TlsError::AnotherNode {
            path: self.config.certificate.clone(),
            reason,
        })
    }
}

impl Reader for Credentials {
    fn read_again(&self) {
        // Operators wait for the log line of a reload, so it must mean a change. A failure is
        // logged, counted, and shown in the status.
        let _ = self.reload_if_changed();
    }
}

/// Checks whether a certificate names this node. The certificate's authority was verified before.
fn check_name(certificate: &CertificateDer<'_>, wanted: &str) -> Result<(), String> {
    let name = ServerName::try_from(wanted).map_err(|error| error.to_string())?;
    let parsed = EndEntityCert::try_from(certificate).map_err(|error| error.to_string())?;
    match parsed.verify_is_valid_for_subject_name(&name) {
        Ok(()) => Ok(()),
        Err(webpki::Error::CertNotValidForName(context)) => Err(format!(
            "the certificate does not name {wanted}, but {}",
            match context.presented.as_slice() {
                [] => "nobody".to_owned(),
                names => names.join(", "),
            }
        )),
        Err(error) => Err(format!("the certificate does not name {wanted}: {error}")),
    }
}
