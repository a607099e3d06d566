//! [`BackendConfig`], the crate's main type: a node's choice of store and transport, with their
//! settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::config::Config;
use raft_core::host::HostLimits;
use raft_core::store::{HostStore, Stores};
use raft_core::transport::Transport;
use raft_transport_stream::TransportConfig;
#[cfg(any(feature = "tls", feature = "quic"))]
use raft_transport_stream::tls::{Credentials, TlsError};

use crate::address::Address;
use crate::kinds::{StoreKind, TransportKind};
use crate::names::{StoreName, TransportName, check_address};
use crate::provider::{BindOptions, TransportProvider};
use crate::registry;
use crate::sections::{RedbSection, RocksdbSection, TlsSection, WalSection};
use crate::settings::Settings;
use crate::store::{OpenError, StoreConfig};
use crate::transport::{BindError, require_certificate};

/// The store and the transport of one node, with their settings and those of Raft.
///
/// A deserialized configuration is checked as a whole. Unknown keys, contradictory settings and
/// backends that this build lacks are rejected, and the error says what to write instead. Each
/// [registered](crate::register_store) backend may have a section of its name, even if it is not
/// selected.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct BackendConfig {
    /// The store of the node's log, votes and snapshots. Default `"wal"`. The nodes of a group may
    /// use different stores.
    ///
    /// Has no meaning while a registered store is chosen: see [`Self::store_name`] and
    /// [`Self::set_store`].
    pub store: StoreKind,
    /// The directory of the store. Created if it is missing. A relative path starts at the working
    /// directory of the process.
    pub directory: PathBuf,
    /// The transport of messages between the nodes, the same on all of them. Default `"tls"`.
    ///
    /// Has no meaning while `"grpc"` or a registered transport is chosen: see
    /// [`Self::transport_name`] and [`Self::set_transport`].
    pub transport: TransportKind,
    /// The address where the node listens for the other nodes.
    pub listen: Address,
    /// The cluster's secret, or the node's certificate and the CAs that it trusts. Required by
    /// `"tls"`, `"quic"` and `"grpc"`.
    pub tls: Option<TlsSection>,
    /// The settings of the protocol.
    pub tuning: Config,
    /// The limits of a [`Host`](raft_core::host::Host). A lone node has none.
    pub host: HostLimits,
    /// The settings of the transport. They apply to every kind.
    pub network: TransportConfig,
    /// The settings of the store `"redb"`. This section and the next two may be present even if
    /// another store is chosen.
    pub redb: RedbSection,
    /// The settings of the store `"wal"`.
    pub wal: WalSection,
    /// The settings of the store `"rocksdb"`.
    pub rocksdb: RocksdbSection,
    registered_store: Option<StoreName>,
    registered_transport: Option<TransportName>,
    /// The sections of registered backends, by name.
    pub(super) sections: BTreeMap<&'static str, Settings>,
}

impl BackendConfig {
    /// Resolves relative paths against `base`, the directory of the configuration file, so that the
    /// working directory does not matter.
    pub fn resolve_paths(&mut self, base: &Path) {
        self.directory = base.join(&self.directory);
        #[cfg(any(feature = "tls", feature = "quic"))]
        if let Some(tls) = &mut self.tls {
            for file in tls.paths_mut() {
                *file = base.join(&file);
            }
        }
    }

    /// The default backends, for a program that is configured by code. The transport `"tls"` needs
    /// [a secret or certificates](BackendConfig::tls), too.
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
            registered_store: None,
            registered_transport: None,
            sections: BTreeMap::new(),
        }
    }

    /// The chosen store, built in or registered.
    pub fn store_name(&self) -> StoreName {
        self.registered_store.unwrap_or(self.store.into())
    }

    /// Chooses a store, built in or registered.
    pub fn set_store(&mut self, name: StoreName) {
        self.store = name.kind().unwrap_or_default();
        self.registered_store = name.kind().is_none().then_some(name);
    }

    /// The chosen transport, built in or registered.
    pub fn transport_name(&self) -> TransportName {
        self.registered_transport.unwrap_or(self.transport.into())
    }

    /// Chooses a transport, built in or registered.
    pub fn set_transport(&mut self, name: TransportName) {
        self.transport = name.kind().unwrap_or_default();
        self.registered_transport = name.kind().is_none().then_some(name);
    }

    /// The provider of the chosen transport, with the settings of its section.
    ///
    /// # Errors
    /// [`BindError::NotCompiled`], [`BindError::Settings`].
    #[doc(hidden)]
    pub fn transport_provider(&self) -> Result<Arc<dyn TransportProvider>, BindError> {
        let name = self.transport_name();
        match registry::transport(name.as_str()) {
            Some(factory) => factory
                .provider(self.sections.get(name.as_str()))
                .map_err(BindError::Settings),
            None => Ok(name.provider()?),
        }
    }

    /// Checks that the address of a node has the form that the chosen transport dials.
    ///
    /// # Errors
    /// A sentence that says what to write instead.
    pub fn check_address(&self, address: &str) -> Result<(), String> {
        match self.transport_provider() {
            Ok(provider) => check_address(provider.as_ref(), address),
            // A program may bring its own transport in place of the default one.
            Err(BindError::NotCompiled(_)) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The section `network` for `raft-transport-stream`. That crate knows only `HOST:PORT`, so an
    /// `advertise` in a different form is cleared.
    fn stream_settings(&self) -> TransportConfig {
        let mut network = self.network.clone();
        if network.advertise.parse::<Address>().is_err()
            && self.check_address(&network.advertise).is_ok()
        {
            network.advertise.clear();
        }
        network
    }

    /// Opens the node's stores, and creates them if the directory is empty.
    ///
    /// # Errors
    /// [`OpenError`] if they are in use, corrupt or of a different kind.
    pub fn open_stores(&self) -> Result<Stores, OpenError> {
        self.store_config().open()
    }

    /// Opens the store of a [`Host`](raft_core::host::Host), and creates it if the directory is
    /// empty. To repair corrupt groups, use [`StoreConfig::open_or_rebuild_host`].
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
        self.open_transport(self.transport_provider()?.as_ref())
    }

    /// Whether the chosen transport is the built-in `grpc`, which can share the port of the
    /// program's own server.
    pub fn can_mount_transport(&self) -> bool {
        let name = self.transport_name();
        name == TransportName::GRPC && registry::transport(name.as_str()).is_none()
    }

    /// Opens the transport `grpc` on the program's own server, without binding an address. The
    /// program must serve `service` at [`listen`](Self::listen). When the node has stopped, the
    /// same service can be used for the next one.
    ///
    /// # Errors
    /// [`BindError`] if a [different transport](Self::can_mount_transport) is chosen, or a
    /// certificate cannot be used.
    #[cfg(feature = "grpc")]
    pub fn mount_transport(
        &self,
        service: &raft_transport_grpc::RaftService,
    ) -> Result<Box<dyn Transport>, BindError> {
        if !self.can_mount_transport() {
            return Err(BindError::Settings(format!(
                "transport = \"{}\" cannot share the port of a server: choose the built-in \"grpc\"",
                self.transport_name()
            )));
        }
        self.open_transport(&crate::built_in::Grpc(Some(service.clone())))
    }

    fn open_transport(
        &self,
        provider: &dyn TransportProvider,
    ) -> Result<Box<dyn Transport>, BindError> {
        let tls = self.tls.as_ref();
        require_certificate(self.transport_name(), provider, tls)?;
        #[cfg(any(feature = "tls", feature = "quic"))]
        if let Some(tls) = tls.filter(|_| provider.needs_certificate()) {
            crate::transport::reject_expired(tls)?;
        }

        let options = BindOptions {
            listen: self.listen.as_str(),
            advertise: &self.network.advertise,
            network: &self.stream_settings(),
            tls,
        };
        let transport = provider
            .bind(&options)
            .map_err(|source| BindError::Listen {
                address: self.listen.clone(),
                source,
            })?;

        if let Some(Ok(bound)) = transport.local_address().map(|address| address.parse()) {
            self.listen.log_binding("other nodes", bound);
        }
        Ok(transport)
    }

    /// The node's certificate, for other servers of the same program, such as one for HTTPS. `None`
    /// if there is no section `tls`.
    ///
    /// # Errors
    /// [`TlsError`] names the file that cannot be used.
    #[cfg(any(feature = "tls", feature = "quic"))]
    pub fn credentials(&self) -> Result<Option<Arc<Credentials>>, TlsError> {
        self.tls.clone().map(Credentials::load).transpose()
    }

    /// The settings of the store alone, which can also [rebuild](StoreConfig::rebuild) it.
    pub fn store_config(&self) -> StoreConfig {
        let mut config = StoreConfig::named(self.store_name(), &self.directory);
        config.sections.clone_from(&self.sections);
        config.redb.clone_from(&self.redb);
        config.wal.clone_from(&self.wal);
        config.rocksdb.clone_from(&self.rocksdb);
        config
    }

    /// Checks everything that can be known before the backends are opened. Deserialization has
    /// already called this.
    ///
    /// # Errors
    /// A sentence that says what is wrong, and what to write.
    pub fn validate(&self) -> Result<(), String> {
        if self.directory.as_os_str().is_empty() {
            return Err("directory is empty: set it to this node's data directory".into());
        }
        if let Ok(provider) = self.transport_provider() {
            require_certificate(self.transport_name(), provider.as_ref(), self.tls.as_ref())
                .map_err(|error| error.to_string())?;
        }
        self.check_address(self.listen.as_str())
            .map_err(|error| format!("listen: {error}"))?;

        let network = self.stream_settings().validate();
        network.map_err(|error| format!("[network]: {error}"))?;
        let host = self.host.validate();
        host.map_err(|error| format!("[host]: {error}"))?;
        let tuning = self.tuning.validate();
        tuning.map_err(|error| format!("[tuning]: {error}"))
    }
}
