//! Selects the store and the transport of a [`raft_core`] node in a configuration file.
//!
//! [`BackendConfig`] is a serde struct. Give it a section in the configuration of your program. The
//! configuration may have any other content and any serde format. In TOML:
//!
//! ```toml
//! [raft]
//! store = "wal"                   # or "redb", "rocksdb", "memory"
//! transport = "tls"               # or "quic", "grpc"; "tcp" is plain text
//! listen = "127.0.0.1:7001"       # for the other nodes
//! directory = "data/1"
//!
//! [raft.tls]                      # for all but "tcp"
//! certificate = "certs/node-1.pem"
//! key = "certs/node-1.key"
//! authorities = "certs/authority.pem"
//!
//! [raft.tuning]                   # optional: the fields of raft_core::config::Config
//! election_timeout = "500ms"
//! ```
//!
//! The program then needs three lines for its backends, and no code for each of them:
//!
//! ```
//! use raft_backends::BackendConfig;
//! use raft_core::membership::Membership;
//! use raft_core::node::Node;
//! use raft_core::state_machine::StateMachine;
//! use serde::Deserialize;
//!
//! #[derive(Deserialize)]
//! struct Settings {
//!     id: u64,
//!     raft: BackendConfig,
//! }
//!
//! async fn start(
//!     settings: &Settings,
//!     initial_members: Membership,
//!     machine: Box<dyn StateMachine>,
//! ) -> Result<Node, Box<dyn std::error::Error>> {
//!     let stores = settings.raft.open_stores()?;
//!     let transport = settings.raft.bind_transport()?;
//!     let node = Node::builder_boxed(settings.id, stores, transport, machine)
//!         .config(settings.raft.tuning.clone())
//!         .initial_membership(initial_members);
//!     Ok(node.start().await?)
//! }
//! ```
//!
//! For many groups in one process, pass [`BackendConfig::open_host`] to
//! [`Host::builder_boxed`](raft_core::host::Host::builder_boxed).
//!
//! # Your own backends
//!
//! Implement [`StoreProvider`] or [`TransportProvider`], as the built-in backends do, and call
//! [`register_store`] or [`register_transport`] at the start of `main`. A configuration can then
//! name the backend, and have a section for it. For a store on a key-value database, implement the
//! three methods of [`KeyValueEngine`], and register its [`KeyValueStore`].
//!
//! # Features
//!
//! Each backend is compiled by the feature of its name: `wal`, `redb` and `rocksdb`; `tls`, `quic`,
//! `grpc` and `tcp`. The default is `wal` and `tls`. The feature adds the adapter's crate, so a
//! program need not depend on that:
//!
//! ```toml
//! raft-backends = { git = "file:///path/to/clone", features = ["redb", "quic"] }
//! ```
//!
//! A configuration that names any other backend is rejected, even if the program depends on that
//! backend's crate, and the error names the feature. The feature `toml` adds [`from_toml`] and
//! [`read_toml`], whose errors name the line and the key that was probably meant.
//!
//! The page `docs/start/core-and-adapters.md` of the repository builds a whole server on this
//! crate.

mod address;
mod built_in;
mod config;
mod key_value;
mod kinds;
mod names;
mod provider;
mod registry;
mod sections;
mod settings;
mod store;
#[cfg(feature = "toml")]
mod toml_file;
#[cfg(feature = "toml")]
mod toml_secrets;
mod transport;

pub use address::{Address, InvalidAddress};
pub use config::BackendConfig;
#[doc(hidden)]
pub use config::StoreSettings;
pub use key_value::{Changes, KeyValueEngine, KeyValueStore};
pub use kinds::{NotCompiled, StoreKind, TransportKind, UnknownWord};
pub use names::{StoreName, TransportName, register_store, register_transport};
pub use provider::{BindOptions, StoreProvider, TransportProvider};
pub use registry::RegisterError;
#[doc(hidden)]
pub use sections::tls_of_secret;
pub use sections::{RedbSection, RocksdbSection, TlsSection, WalSection};
pub use store::{OpenError, StoreConfig};
#[cfg(feature = "toml")]
#[doc(hidden)]
pub use toml_file::TomlDocument;
#[cfg(feature = "toml")]
pub use toml_file::{TomlError, from_toml, read_toml};
pub use transport::BindError;

#[cfg(feature = "grpc")]
pub use raft_transport_grpc::RaftService;
pub use raft_transport_stream::TransportConfig;
