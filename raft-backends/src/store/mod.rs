//! Opens a data directory with its own store, and with no other.

mod config;
mod detect;
mod error;
mod managed;
mod record;

pub use config::StoreConfig;
pub use error::OpenError;
