//! The names that select the built-in backends, in configuration files and on command lines.

use std::fmt;
use std::str::FromStr;

use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};

/// A built-in store. A [`StoreName`](crate::StoreName) also names a registered one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreKind {
    /// `wal`: a write-ahead log in segments and a directory of snapshots; durable.
    #[default]
    Wal,
    /// `redb`: one redb file and a directory of snapshots; durable.
    Redb,
    /// `rocksdb`: a RocksDB database and a directory of snapshots; durable.
    Rocksdb,
    /// `memory`: nothing is stored. For tests and trials: a process that restarts has forgotten its
    /// votes.
    Memory,
}

/// A built-in transport. A [`TransportName`](crate::TransportName) also names `grpc`, or a
/// registered one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransportKind {
    /// `tls`: TCP with mutual TLS 1.3.
    #[default]
    Tls,
    /// `quic`: QUIC, with mutual TLS 1.3.
    Quic,
    /// `tcp`: plain TCP. Nothing is encrypted, and no node is authenticated, so it is never a
    /// default.
    Tcp,
}

/// A name that selects no backend of this build.
#[doc(alias = "UnknownBackend")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownWord {
    /// No build has such a backend.
    // A suggestion is made from this text: the first name in it is the unknown one.
    #[error("unknown {what} `{word}`, expected one of {known}")]
    Unknown {
        /// `store` or `transport`.
        what: &'static str,
        /// The unknown name.
        word: String,
        /// All valid names, each in backquotes.
        known: String,
    },
    /// This build lacks the backend.
    #[error(transparent)]
    NotCompiled(#[from] NotCompiled),
}

/// A backend that this program was built without.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this program was built without {0}: in Cargo.toml, add features = [\"{0}\"] to the dependency raft-backends or \
     raft-service, or build with --features raft-backends/{0}. A dependency on the backend's own crate is not enough"
)]
pub struct NotCompiled(&'static str);

impl NotCompiled {
    /// Each feature has the name of its backend.
    pub(crate) const fn new(word: &'static str) -> Self {
        Self(word)
    }
}

impl StoreKind {
    /// Every store.
    pub const ALL: [Self; 4] = [Self::Wal, Self::Redb, Self::Rocksdb, Self::Memory];

    /// The backend name, as it is written in a configuration file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Redb => "redb",
            Self::Wal => "wal",
            Self::Rocksdb => "rocksdb",
            Self::Memory => "memory",
        }
    }

    /// Whether this build has the store.
    ///
    /// # Errors
    /// [`NotCompiled`] names the missing feature.
    pub fn compiled(self) -> Result<Self, NotCompiled> {
        let is_compiled = match self {
            Self::Redb => cfg!(feature = "redb"),
            Self::Wal => cfg!(feature = "wal"),
            Self::Rocksdb => cfg!(feature = "rocksdb"),
            Self::Memory => true,
        };
        match is_compiled {
            true => Ok(self),
            false => Err(NotCompiled::new(self.as_str())),
        }
    }

    /// The stores that this build has.
    pub fn all_compiled() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|kind| kind.compiled().is_ok())
    }

    /// Whether a node finds its data again after a restart.
    pub const fn is_durable(self) -> bool {
        !matches!(self, Self::Memory)
    }
}

impl TransportKind {
    /// Every transport, those that are secure first.
    pub const ALL: [Self; 3] = [Self::Tls, Self::Quic, Self::Tcp];

    /// The backend name, as it is written in a configuration file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Tls => "tls",
            Self::Quic => "quic",
            Self::Tcp => "tcp",
        }
    }

    /// Whether this build has the transport.
    ///
    /// # Errors
    /// [`NotCompiled`] names the missing feature.
    pub fn compiled(self) -> Result<Self, NotCompiled> {
        let is_compiled = match self {
            Self::Tls => cfg!(feature = "tls"),
            Self::Quic => cfg!(feature = "quic"),
            Self::Tcp => cfg!(feature = "tcp"),
        };
        match is_compiled {
            true => Ok(self),
            false => Err(NotCompiled::new(self.as_str())),
        }
    }

    /// The transports that this build has, those that are secure first.
    pub fn all_compiled() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|kind| kind.compiled().is_ok())
    }

    /// Whether nodes authenticate each other, and their messages are encrypted.
    pub const fn is_secure(self) -> bool {
        !matches!(self, Self::Tcp)
    }
}

fn find<T: Copy + fmt::Display>(
    all: &[T],
    what: &'static str,
    word: &str,
) -> Result<T, UnknownWord> {
    let mut kinds = all.iter().copied();
    let found = kinds.find(|kind| kind.to_string() == word);
    found.ok_or_else(|| {
        let known: Vec<String> = all.iter().map(|kind| format!("`{kind}`")).collect();
        UnknownWord::Unknown {
            what,
            word: word.to_owned(),
            known: known.join(", "),
        }
    })
}

impl FromStr for StoreKind {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        Ok(find(&Self::ALL, "store", word)?.compiled()?)
    }
}

impl FromStr for TransportKind {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        Ok(find(&Self::ALL, "transport", word)?.compiled()?)
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for TransportKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for StoreKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let word = String::deserialize(deserializer)?;
        word.parse().map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for TransportKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let word = String::deserialize(deserializer)?;
        word.parse().map_err(D::Error::custom)
    }
}

impl Serialize for StoreKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl Serialize for TransportKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parsing gives the kind back, or an error that names the feature.
    fn check<T>(kind: T, compiled: &Result<T, NotCompiled>)
    where
        T: fmt::Debug + fmt::Display + PartialEq + FromStr<Err = UnknownWord>,
    {
        let parsed = kind.to_string().parse::<T>();
        match compiled {
            Ok(_) => assert_eq!(parsed, Ok(kind)),
            Err(error) => {
                assert_eq!(parsed, Err((*error).into()));
                let remedy = format!("add features = [\"{kind}\"] to the dependency");
                assert!(error.to_string().contains(&remedy), "{error}");
            }
        }
    }

    #[test]
    fn a_word_is_read_as_it_is_written_or_names_the_missing_feature() {
        for kind in StoreKind::ALL {
            check(kind, &kind.compiled());
        }
        for kind in TransportKind::ALL {
            check(kind, &kind.compiled());
        }
    }

    #[test]
    fn an_unknown_word_is_answered_with_the_known_ones() {
        let error = "udp".parse::<TransportKind>().unwrap_err().to_string();
        assert!(error.ends_with("one of `tls`, `quic`, `tcp`"), "{error}");
    }
}
