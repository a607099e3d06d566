//! The names of all backends, built in or registered, and the registration that makes them.

use std::any::TypeId;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use raft_core::address::AddressForm;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::address::Address;
use crate::built_in;
use crate::kinds::{NotCompiled, StoreKind, TransportKind, UnknownWord};
use crate::provider::{StoreProvider, TransportProvider};
use crate::registry::{self, Backend, Factory, RegisterError};
use crate::sections::{RedbSection, RocksdbSection, WalSection};

/// The name of a store, built in or [registered](register_store).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreName(&'static str);

/// The name of a transport, built in or [registered](register_transport).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransportName(&'static str);

/// Makes a store known to the whole process. Call it before a configuration or a command line is
/// read.
///
/// `store = "NAME"` then selects it, and the section of that name is deserialized as a `P`.
/// `provider` itself serves if there is no such section, and in an offline command without
/// `--config`. Data directories record the name, so it must never change. Registering the same type
/// again replaces the provider.
///
/// Environment variables override the keys of the section like any others, and its paths reach the
/// provider as they are written.
///
/// The record is the empty file `raft-store-NAME`, or `raft-store-NAME.host`; a built-in store is
/// known by its main file, such as `raft.wal`. A data directory without a record, or with
/// `raft-store-unnamed`, opens with the registered store that [owns](StoreProvider::owns) its
/// files, and needs no migration.
///
/// ```
/// use std::path::Path;
///
/// use raft_backends::{StoreProvider, register_store};
/// use raft_core::{StoreError, Stores};
/// # fn open_sqlite(_: &Path, _: u32) -> Result<Stores, StoreError> { unreachable!() }
///
/// #[derive(Clone, serde::Deserialize)]
/// #[serde(deny_unknown_fields)]
/// struct Sqlite {
///     cache_pages: u32,
/// }
///
/// impl StoreProvider for Sqlite {
///     fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
///         open_sqlite(directory, self.cache_pages)
///     }
///
///     fn owns(&self, file_name: &str) -> bool {
///         file_name.starts_with("log.sqlite")
///     }
/// }
///
/// register_store("sqlite", Sqlite { cache_pages: 500 })?;
/// # Ok::<(), raft_backends::RegisterError>(())
/// ```
///
/// # Errors
/// [`RegisterError`] if the name is taken, or is not 1 to 32 lowercase letters, digits, `-` and
/// `_`.
pub fn register_store<P: StoreProvider + DeserializeOwned>(
    name: &'static str,
    provider: P,
) -> Result<StoreName, RegisterError> {
    let factory = Factory::<dyn StoreProvider> {
        registered: Arc::new(provider),
        configure: |settings| Ok(Arc::new(settings.read::<P>()?)),
    };
    registry::add(name, TypeId::of::<P>(), Backend::Store(Arc::new(factory)))?;
    Ok(StoreName(name))
}

/// As [`register_store`], for a transport, which `transport = "NAME"` selects.
///
/// # Errors
/// As [`register_store`].
pub fn register_transport<P: TransportProvider + DeserializeOwned>(
    name: &'static str,
    provider: P,
) -> Result<TransportName, RegisterError> {
    let factory = Factory::<dyn TransportProvider> {
        registered: Arc::new(provider),
        configure: |settings| Ok(Arc::new(settings.read::<P>()?)),
    };
    registry::add(
        name,
        TypeId::of::<P>(),
        Backend::Transport(Arc::new(factory)),
    )?;
    Ok(TransportName(name))
}

impl StoreName {
    /// The store's provider, with its default or registered settings.
    ///
    /// # Errors
    /// [`NotCompiled`] names the missing feature of a built-in store.
    pub fn provider(self) -> Result<Arc<dyn StoreProvider>, NotCompiled> {
        if let Some(factory) = registry::store(self.0) {
            return Ok(Arc::clone(&factory.registered));
        }
        let kind = self.kind().ok_or(NotCompiled::new(self.0))?;
        built_in::store(
            kind,
            &WalSection::default(),
            &RedbSection::default(),
            &RocksdbSection::default(),
        )
    }
}

impl TransportName {
    /// `grpc`: gRPC calls with mutual TLS 1.3 inside. It is built in, but has no [`TransportKind`].
    /// A transport that the program registers under this name takes its place.
    pub const GRPC: Self = Self("grpc");

    /// The transport's provider, with its default or registered settings.
    ///
    /// # Errors
    /// [`NotCompiled`] names the missing feature of a built-in transport.
    pub fn provider(self) -> Result<Arc<dyn TransportProvider>, NotCompiled> {
        if let Some(factory) = registry::transport(self.0) {
            return Ok(Arc::clone(&factory.registered));
        }
        #[cfg(feature = "grpc")]
        if self == Self::GRPC {
            return Ok(Arc::new(built_in::Grpc(None)));
        }
        built_in::transport(self.kind().ok_or(NotCompiled::new(self.0))?)
    }

    /// An address in the form of this transport.
    ///
    /// # Errors
    /// A sentence that says what to write instead.
    pub fn address(self, text: &str) -> Result<Address, String> {
        let provider = self.provider().map_err(|error| error.to_string())?;
        check_address(provider.as_ref(), text)?;
        Ok(Address::checked(text))
    }
}

pub(crate) fn check_address(provider: &dyn TransportProvider, address: &str) -> Result<(), String> {
    AddressForm::Opaque
        .check(address)
        .map_err(|why| format!("the address is invalid: {why}"))?;
    provider.check_address(address)
}

impl Address {
    /// For `#[serde(deserialize_with)]`: reads the address of a node as `HOST:PORT`, or in the form
    /// of any registered transport. Once the transport is known, call
    /// [`BackendConfig::check_address`](crate::BackendConfig::check_address).
    ///
    /// # Errors
    /// If no transport accepts the text. The error has the reason of each.
    pub fn deserialize_any_form<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let mut reasons = match text.parse::<Self>() {
            Ok(address) => return Ok(address),
            Err(error) => vec![error.to_string()],
        };

        for name in TransportName::registered() {
            match name.address(&text) {
                Ok(address) => return Ok(address),
                Err(reason) => reasons.push(format!("for transport = \"{name}\": {reason}")),
            }
        }
        Err(D::Error::custom(reasons.join("; ")))
    }
}

/// The conversions that both kinds of name have. `$others` are the built-in backends that have no
/// variant in `$kind`.
macro_rules! conversions {
    ($name:ident, $kind:ident, $find:path, $others:expr) => {
        impl $name {
            /// The name, as it is written in a configuration file.
            pub const fn as_str(self) -> &'static str {
                self.0
            }

            /// `None` for a registered backend, and for `grpc`.
            pub(crate) fn kind(self) -> Option<$kind> {
                $kind::ALL.into_iter().find(|kind| kind.as_str() == self.0)
            }

            pub(crate) fn registered() -> impl Iterator<Item = Self> {
                registry::names()
                    .into_iter()
                    .filter(|name| $find(name).is_some())
                    .map(Self)
            }
        }

        impl From<$kind> for $name {
            fn from(kind: $kind) -> Self {
                Self(kind.as_str())
            }
        }

        impl FromStr for $name {
            type Err = UnknownWord;

            fn from_str(text: &str) -> Result<Self, UnknownWord> {
                let mut names: Vec<Self> = $others.into();
                names.retain(|name| $find(name.0).is_none());
                names.extend(Self::registered());
                if let Some(&name) = names.iter().find(|name| name.0 == text) {
                    name.provider()?;
                    return Ok(name);
                }

                let mut parsed = text.parse::<$kind>();
                if let Err(UnknownWord::Unknown { known, .. }) = &mut parsed {
                    known.extend(names.iter().map(|name| format!(", `{name}`")));
                }
                parsed.map(Self::from)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(D::Error::custom)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.0)
            }
        }
    };
}

conversions!(StoreName, StoreKind, registry::store, []);
conversions!(
    TransportName,
    TransportKind,
    registry::transport,
    [TransportName::GRPC]
);
