//! The configuration sections of the built-in backends, whose crates document the settings. A
//! section for a backend that this build lacks is rejected, because nothing could check it.

/// The section `redb`.
#[cfg(feature = "redb")]
pub type RedbSection = raft_store_redb::RedbConfig;
/// The section `redb`, in a build without that store.
#[cfg(not(feature = "redb"))]
pub type RedbSection = absent::Redb;

/// The section `wal`.
#[cfg(feature = "wal")]
pub type WalSection = raft_store_wal::WalConfig;
/// The section `wal`, in a build without that store.
#[cfg(not(feature = "wal"))]
pub type WalSection = absent::Wal;

/// The section `rocksdb`.
#[cfg(feature = "rocksdb")]
pub type RocksdbSection = raft_store_rocksdb::RocksdbConfig;
/// The section `rocksdb`, in a build without that store.
#[cfg(not(feature = "rocksdb"))]
pub type RocksdbSection = absent::Rocksdb;

/// The section `tls`: the cluster's secret, or the node's own certificate and the CAs that it
/// trusts.
#[cfg(any(feature = "tls", feature = "quic"))]
pub type TlsSection = raft_transport_stream::tls::TlsConfig;
/// The section `tls`, in a build without secure transports.
#[cfg(not(any(feature = "tls", feature = "quic")))]
pub type TlsSection = absent::Tls;

/// The section `tls` with this secret. `None` in a build without secure transports.
#[doc(hidden)]
pub fn tls_of_secret(secret: &str) -> Option<TlsSection> {
    serde_json::from_value(serde_json::json!({ "secret": secret })).ok()
}

/// Sections that are always rejected. The error says which feature they need.
#[cfg(not(all(
    feature = "redb",
    feature = "wal",
    feature = "rocksdb",
    any(feature = "tls", feature = "quic")
)))]
mod absent {
    use serde::de::{Deserialize, Deserializer, Error as _};
    use serde::{Serialize, Serializer};

    use crate::kinds::NotCompiled;

    macro_rules! absent {
        ($($(#[$condition:meta])* $name:ident, $word:literal;)*) => {$(
            /// A section that this build cannot read.
            $(#[$condition])*
            #[derive(Clone, Debug, Default, PartialEq, Eq)]
            #[non_exhaustive]
            pub struct $name;

            $(#[$condition])*
            impl<'de> Deserialize<'de> for $name {
                fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
                    Err(D::Error::custom(NotCompiled::new($word)))
                }
            }

            $(#[$condition])*
            impl Serialize for $name {
                fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    serializer.serialize_unit()
                }
            }
        )*};
    }

    absent! {
        #[cfg(not(feature = "redb"))]
        Redb, "redb";
        #[cfg(not(feature = "wal"))]
        Wal, "wal";
        #[cfg(not(feature = "rocksdb"))]
        Rocksdb, "rocksdb";
        #[cfg(not(any(feature = "tls", feature = "quic")))]
        Tls, "tls";
    }
}
