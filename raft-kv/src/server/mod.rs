//! `kv serve`: runs one node of the key-value store, and serves its clients.

mod changes;
mod known_addresses;
mod listen;
mod process;
mod reads;
mod reload;
mod routes;
mod run;
mod service;
mod watch;

pub use process::GO_ON;
pub use run::{ServeOptions, serve};
pub use service::Service;
