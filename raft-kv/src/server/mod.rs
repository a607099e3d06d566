//! `kv serve`: runs one node of the key-value store, and serves its clients.

mod batch;
mod changes;
mod keyed;
mod openapi;
mod preconditions;
mod reads;
mod routes;
mod run;
mod service;
#[cfg(test)]
mod tests;
mod watch;

pub(crate) use run::runtime;
pub use run::{GO_ON, ServeOptions, serve};
pub use service::Service;
