//! The configuration file of a service. `docs/reference/configuration.md` in the repository lists its keys.

mod first_release;
mod paths;
mod server_config;
mod service_config;
#[cfg(test)]
mod tests;

pub use raft_backends::{
    Address, BackendConfig, InvalidAddress, StoreConfig, StoreKind, TlsSection, TransportKind,
};
pub use server_config::{NodeName, PeerConfig, ServerConfig};
pub(crate) use service_config::{Members, read_text};
pub use service_config::{NoSettings, ServiceConfig};
