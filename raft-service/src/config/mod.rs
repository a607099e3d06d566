//! The configuration file of a service. `docs/reference/configuration.md` in the repository lists its keys.

mod checks;
mod paths;
mod server_config;
mod service_config;
mod source;
#[cfg(test)]
mod tests;

pub use raft_backends::{
    Address, BackendConfig, InvalidAddress, StoreConfig, StoreKind, TlsSection, TransportKind,
};
pub(crate) use server_config::is_of_this_machine;
pub use server_config::{NodeName, PeerConfig, ServerConfig};
pub(crate) use service_config::Members;
pub use service_config::{NoSettings, ServiceConfig};
pub(crate) use source::{Source, TakeApp, app_prefix, read_text, take_app};
