//! A node's certificate and the authorities that it trusts, which can be replaced while it runs.

use std::io;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use raft_core::Identity;
use raft_core::id::NodeId;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::tls13::OkmBlock;
use rustls::crypto::{CryptoProvider, SecureRandom};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use webpki::EndEntityCert;

use super::config::TlsConfig;
use super::error::TlsError;
use super::files::Stamps;
use super::material::{Material, provider};
use super::names::NamePattern;
use crate::stats::TransportStats;
use crate::streams::PeerIdentity;
use crate::streams::renewal::CredentialExpiry;
use crate::streams::tasks::Tasks;

/// The certificates for handshakes. Handshakes that begin after a [reload](Self::reload) use the new files.
/// Streams from before it are [due](CredentialExpiry) soon after.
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
    reloads: AtomicU64,
    reloads_failed: AtomicU64,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`], which names the file that cannot be used.
    pub fn load(config: TlsConfig) -> Result<Arc<Self>, TlsError> {
        let provider = provider();
        let stamps = Stamps::of(&config);
        let material = Material::load(&config, &provider)?;
        Ok(Arc::new(Self {
            config,
            provider,
            current: ArcSwap::from_pointee(material),
            generation: watch::Sender::new(0),
            stamps: Mutex::new(stamps),
            local: OnceLock::new(),
            reloads: AtomicU64::new(0),
            reloads_failed: AtomicU64::new(0),
        }))
    }

    /// Sets the identity of this node, and begins to watch the files.
    ///
    /// # Errors
    /// [`TlsError::AnotherNode`] if the certificate does not name the node.
    pub fn begin(self: &Arc<Self>, local: Identity, tasks: &Tasks) -> Result<(), TlsError> {
        self.check_own(&self.current(), local)?;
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
            // Reading files may block. A failure is logged and counted, and the files are read again later.
            let _ = tokio::task::spawn_blocking(move || this.reload_if_changed()).await;
        }
    }

    /// Reloads all files. If one of them cannot be used, nothing changes. May block.
    ///
    /// # Errors
    /// [`TlsError`], which is also logged and counted.
    pub fn reload(&self) -> Result<(), TlsError> {
        let mut stamps = self.stamps.lock().unwrap_or_else(PoisonError::into_inner);
        self.reload_as(&mut stamps, Stamps::of(&self.config))
    }

    fn reload_if_changed(&self) -> Result<(), TlsError> {
        let mut stamps = self.stamps.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Stamps::of(&self.config);
        if *stamps == now {
            return Ok(());
        }
        self.reload_as(&mut stamps, now)
    }

    fn reload_as(&self, stamps: &mut Stamps, now: Stamps) -> Result<(), TlsError> {
        let node = self.local.get().map(|local| local.node.get());
        let loaded = Material::load(&self.config, &self.provider).and_then(|material| {
            let local = self.local.get();
            local.map_or(Ok(()), |local| self.check_own(&material, *local))?;
            Ok(material)
        });
        match loaded {
            Ok(material) => {
                self.current.store(Arc::new(material));
                self.generation.send_modify(|generation| *generation += 1);
                *stamps = now;
                self.reloads.fetch_add(1, Ordering::Relaxed);
                tracing::info!(node, certificate = ?self.config.certificate, "reloaded certificates");
                Ok(())
            }
            Err(error) => {
                self.reloads_failed.fetch_add(1, Ordering::Relaxed);
                tracing::error!(node, %error, "failed to reload certificates; keeping the current ones");
                Err(error)
            }
        }
    }

    /// The certificates for new handshakes. Call [`Self::renewals`] first.
    pub fn current(&self) -> Arc<Material> {
        self.current.load_full()
    }

    /// Tells when a stream has to be replaced whose handshake is about to begin.
    pub fn renewals(&self) -> CredentialExpiry {
        CredentialExpiry::after(self.generation.subscribe(), self.config.renew_within.0)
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

    /// The identity that the other end has proved with these certificates, of which its own is the first.
    pub fn proof(&self, certificates: Option<&[CertificateDer<'_>]>) -> PeerIdentity {
        let leaf = certificates.and_then(<[_]>::first);
        let leaf = leaf.map(|leaf| leaf.clone().into_owned());
        let names = self.config.names.clone();
        PeerIdentity::Checked(Arc::new(move |claimed| match &leaf {
            Some(leaf) => check_name(leaf, &names, claimed),
            None => Err("no certificate was shown".into()),
        }))
    }

    /// A key for one purpose that only this node has. It stays the same after a restart.
    pub fn secret(&self, purpose: &str) -> Vec<u8> {
        self.mac(purpose.as_bytes(), &self.current().secret)
    }

    /// A message authentication code (HMAC).
    pub fn mac(&self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let suites = &self.provider.cipher_suites;
        let suite = suites.iter().find_map(rustls::SupportedCipherSuite::tls13);
        let suite = suite.expect("the provider has suites of TLS 1.3");
        let (key, _) = key.split_at(key.len().min(OkmBlock::MAX_LEN));
        let tag = suite.hkdf_provider.hmac_sign(&OkmBlock::new(key), message);
        tag.as_ref().to_vec()
    }

    /// The time for which this node's certificate is valid, in seconds since the Unix epoch. `None` if it cannot be read.
    pub fn validity(&self) -> Option<Range<u64>> {
        use CertificateError::{ExpiredContext, NotValidYetContext};
        let material = self.current();
        let name = ServerName::from(Ipv4Addr::LOCALHOST);
        // The verifier compares the time first, and its errors name the beginning and the end.
        let error_at = |seconds| {
            let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            let own = &material.own;
            let verified = material
                .verifier
                .verify_server_cert(own, &[], &name, &[], time);
            match verified {
                Err(Error::InvalidCertificate(error)) => Some(error),
                _ => None,
            }
        };
        match (error_at(0)?, error_at(FAR)?) {
            (NotValidYetContext { not_before, .. }, ExpiredContext { not_after, .. }) => {
                Some(not_before.as_secs()..not_after.as_secs())
            }
            _ => None,
        }
    }

    pub(super) fn names(&self) -> &NamePattern {
        &self.config.names
    }

    /// The source of random bytes.
    pub fn random(&self) -> &'static dyn SecureRandom {
        self.provider.secure_random
    }

    /// Adds the numbers of reloads.
    pub fn count(&self, stats: &mut TransportStats) {
        stats.reloads = self.reloads.load(Ordering::Relaxed);
        stats.reloads_failed = self.reloads_failed.load(Ordering::Relaxed);
    }

    fn check_own(&self, material: &Material, local: Identity) -> Result<(), TlsError> {
        check_name(&material.own, &self.config.names, local).map_err(|reason| {
            TlsError::AnotherNode {
                path: self.config.certificate.clone(),
                reason,
            }
        })
    }
}

/// The year 5138, in which every certificate has expired.
const FAR: u64 = 100_000_000_000;

/// Checks whether a certificate names this node. The certificate's authority was verified before.
fn check_name(
    certificate: &CertificateDer<'_>,
    names: &NamePattern,
    claimed: Identity,
) -> Result<(), String> {
    let wanted = names.name_of(claimed);
    let name = ServerName::try_from(wanted.as_str()).map_err(|error| error.to_string())?;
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
