//! Your own store or transport. Register it before the service runs, and the configuration file can name it.
//!
//! `docs/build/backends.md` in the repository has the steps.

pub use raft_backends::{
    BindOptions, Changes, KeyValueEngine, KeyValueStore, RegisterError, StoreName, StoreProvider,
    TransportName, TransportProvider, register_store, register_transport,
};
