//! The interface between a backend and the library, and the defaults that a store gets from it.

pub(crate) mod files;
pub(crate) mod read_only;
pub(crate) mod rebuild;
mod scratch_copy;
mod store;
mod transport;

pub use store::StoreProvider;
pub use transport::{BindOptions, TransportProvider};
