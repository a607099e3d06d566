//! The section of a program's configuration that chooses its backends.

mod backend_config;
mod keys;

pub use backend_config::BackendConfig;
