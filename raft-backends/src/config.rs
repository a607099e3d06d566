//! The section of a program's configuration that chooses its backends.

use std::path::{Path, PathBuf};
#[cfg(any(feature = "tls", feature = "quic"))]
use std::sync::Arc;

use raft_core::config::Config;
use raft_core::host::HostLimits;
use raft_core::store::{HostStore, Stores};
use raft_core::transport::Transport;
use raft_transport_stream::TransportConfig;
#[cfg(any(feature = "tls", feature = "quic"))]
use raft_transport_stream::tls::{Credentials, TlsError};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::address::Address;
use crate::kinds::{StoreKind, TransportKind};
use crate::sections::{RedbSection, RocksdbSection, TlsSection, WalSection};
use crate::store::{OpenError, StoreConfig};
use crate::transport::{BindError, TransportSettings, bind};

/// The backends of one node, and how they and the node behave.
///
/// A configuration from a file is checked as a whole: unknown keys, settings that contradict each other and
/// backends that this build lacks are rejected, with what to write instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
#[non_exhaustive]
pub struct BackendConfig {
    /// The store of the node's log, votes and snapshots. Default `"wal"`. The nodes of a group may differ.
    #[serde(default)]
    pub store: StoreKind,
    /// The directory of the store. Created if it is missing. A relative path starts at the working
    /// directory of the process.
    pub directory: PathBuf,
    /// The transport of messages between the nodes, the same on all of them. Default `"tls"`.
    #[serde(default)]
    pub transport: TransportKind,
    /// The address where the node listens for the other nodes.
    pub listen: Address,
    /// The node's certificate, and the CAs that it trusts. Required by `"tls"` and `"quic"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSection>,
    /// The settings of the protocol.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tuning: Config,
    /// The limits of a [`Host`](raft_core::host::Host). A lone node has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host: HostLimits,
    /// The settings of the transport. They apply to every kind.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: TransportConfig,
    /// The settings of the store `"redb"`. This section and the next two may be present even if another
    /// store is chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redb: RedbSection,
    /// The settings of the store `"wal"`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wal: WalSection,
    /// The settings of the store `"rocksdb"`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rocksdb: RocksdbSection,
}

impl BackendConfig {
    /// Makes relative paths begin at `base`, the directory of the configuration file. Then it does not matter
    /// where the program was started.
    pub fn resolve_paths(&mut self, base: &Path) {
        self.directory = base.join(&self.directory);
        #[cfg(any(feature = "tls", feature = "quic"))]
        if let Some(tls) = &mut self.tls {
            let revocations = tls.revocations.as_mut();
            let files = [&mut tls.certificate, &mut tls.key, &mut tls.authorities];
            for file in files.into_iter().chain(revocations) {
                *file = base.join(&file);
            }
        }
    }

    /// The default backends, for a program that is configured by code. The transport `"tls"` needs
    /// [certificates](BackendConfig::tls), too.
    pub fn new(directory: impl Into<PathBuf>, listen: Address) -> Self {
        Self {
            store: StoreKind::default(),
            directory: directory.into(),
            transport: TransportKind::default(),
            listen,
            tls: None,
            tuning: Config::default(),
            host: HostLimits::default(),
            network: TransportConfig::default(),
            redb: RedbSection::default(),
            wal: WalSection::default(),
            rocksdb: RocksdbSection::default(),
        }
    }

    /// Opens the node's stores, and creates them if the directory is empty.
    ///
    /// # Errors
    /// [`OpenError`] if they are in use, corrupt or of a different kind.
    pub fn open_stores(&self) -> Result<Stores, OpenError> {
        self.store_config().open()
    }

    /// Opens the store of a [`Host`](raft_core::host::Host), and creates it if the directory is empty. To repair corrupt
    /// groups, use [`StoreConfig::open_or_rebuild_host`].
    ///
    /// # Errors
    /// As [`Self::open_stores`].
    pub fn open_host(&self) -> Result<Box<dyn HostStore>, OpenError> {
        self.store_config().open_host()
    }

    /// Binds the address where the node listens for the others. Call it within a tokio runtime.
    ///
    /// # Errors
    /// [`BindError`] if the address or a certificate cannot be used.
    pub fn bind_transport(&self) -> Result<Box<dyn Transport>, BindError> {
        bind(&TransportSettings {
            transport: self.transport,
            listen: &self.listen,
            network: &self.network,
            tls: self.tls.as_ref(),
        })
    }

    /// The node's certificate, for other servers of the same program, such as one for HTTPS. `None` if there is no
    /// section `tls`.
    ///
    /// # Errors
    /// [`TlsError`] names the file that cannot be used.
    #[cfg(any(feature = "tls", feature = "quic"))]
    pub fn credentials(&self) -> Result<Option<Arc<Credentials>>, TlsError> {
        self.tls.clone().map(Credentials::load).transpose()
    }

    /// The settings of the store alone, which can also [rebuild](StoreConfig::rebuild) it.
    pub fn store_config(&self) -> StoreConfig {
        let mut config = StoreConfig::new(self.store, &self.directory);
        config.redb.clone_from(&self.redb);
        config.wal.clone_from(&self.wal);
        config.rocksdb.clone_from(&self.rocksdb);
        config
    }

    /// Checks everything that can be known before the backends are opened. A configuration that was read
    /// from a file has passed.
    ///
    /// # Errors
    /// A sentence that says what is wrong, and what to write.
    pub fn validate(&self) -> Result<(), String> {
        if self.directory.as_os_str().is_empty() {
            return Err("directory is empty: set it to this node's data directory".into());
        }
        if self.transport.is_secure() && self.tls.is_none() {
            return Err(BindError::NoCertificates(self.transport).to_string());
        }
        let network = self.network.validate();
        network.map_err(|error| format!("[network]: {error}"))?;
        let host = self.host.validate();
        host.map_err(|error| format!("[host]: {error}"))?;
        let tuning = self.tuning.validate();
        tuning.map_err(|error| format!("[tuning]: {error}"))
    }
}

impl<'de> Deserialize<'de> for BackendConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Calls the derived function, which is no trait method because of `remote`.
        let config = Self::deserialize(deserializer)?;
        config.validate().map_err(D::Error::custom)?;
        Ok(config)
    }
}

impl Serialize for BackendConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

fn is_default<T: Default + PartialEq>(section: &T) -> bool {
    *section == T::default()
}
