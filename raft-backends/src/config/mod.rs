//! The section of a program's configuration that chooses its backends.

mod backend_config;
mod defaults;
mod keys;
mod store_settings;

pub use backend_config::BackendConfig;
pub use store_settings::StoreSettings;
