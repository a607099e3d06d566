//! The traits that a backend implements, and the default methods of [`StoreProvider`]. Those give
//! any store self-repair (`rebuild`) and the offline commands (`read_only`), using only `open` and
//! `owns`.

pub(crate) mod files;
pub(crate) mod read_only;
pub(crate) mod rebuild;
mod scratch_copy;
mod store;
mod transport;

pub use store::StoreProvider;
pub use transport::{BindOptions, TransportProvider};
