//! `kv serve`: runs one node of the key-value store, and serves its clients.

mod changes;
mod known_addresses;
mod listen;
mod open_files;
mod readiness;
mod reads;
mod reload;
mod run;
mod service;
mod watch;
mod watch_parent;

pub use run::{ServeOptions, serve};
pub use service::Service;
pub use watch_parent::GO_ON;
