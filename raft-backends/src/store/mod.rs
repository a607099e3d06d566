//! Opens a data directory with the store that has written it, and rejects any other.

mod config;
mod detect;
mod error;
mod managed;
mod record;

pub use config::StoreConfig;
pub use error::OpenError;
