//! The providers of the built-in backends. Each forwards to its adapter crate, and is compiled only
//! with the feature of its name.

mod memory;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;
#[cfg(any(feature = "tcp", feature = "quic"))]
mod transports;
#[cfg(feature = "wal")]
mod wal;

use std::sync::Arc;

#[cfg(feature = "grpc")]
pub(crate) use self::transports::Grpc;
use crate::kinds::{NotCompiled, StoreKind, TransportKind};
use crate::provider::{StoreProvider, TransportProvider};
use crate::sections::{RedbSection, RocksdbSection, WalSection};

/// The provider of a store, with the settings of its section.
#[cfg_attr(
    not(all(feature = "redb", feature = "wal", feature = "rocksdb")),
    expect(unused_variables, reason = "a store is not compiled")
)]
pub(crate) fn store(
    kind: StoreKind,
    wal: &WalSection,
    redb: &RedbSection,
    rocksdb: &RocksdbSection,
) -> Result<Arc<dyn StoreProvider>, NotCompiled> {
    match kind.compiled()? {
        #[cfg(feature = "wal")]
        StoreKind::Wal => Ok(Arc::new(wal::Wal(wal.clone()))),
        #[cfg(feature = "redb")]
        StoreKind::Redb => Ok(Arc::new(redb::Redb(redb.clone()))),
        #[cfg(feature = "rocksdb")]
        StoreKind::Rocksdb => Ok(Arc::new(rocksdb::Rocksdb(rocksdb.clone()))),
        StoreKind::Memory => Ok(Arc::new(memory::Memory)),
        #[cfg(not(all(feature = "redb", feature = "wal", feature = "rocksdb")))]
        other => Err(NotCompiled::new(other.as_str())),
    }
}

pub(crate) fn transport(kind: TransportKind) -> Result<Arc<dyn TransportProvider>, NotCompiled> {
    match kind.compiled()? {
        #[cfg(feature = "tls")]
        TransportKind::Tls => Ok(Arc::new(transports::Tls)),
        #[cfg(feature = "quic")]
        TransportKind::Quic => Ok(Arc::new(transports::Quic)),
        #[cfg(feature = "tcp")]
        TransportKind::Tcp => Ok(Arc::new(transports::Tcp)),
        #[cfg(not(all(feature = "tls", feature = "quic")))]
        other => Err(NotCompiled::new(other.as_str())),
    }
}
