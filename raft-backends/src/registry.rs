//! The backends that this process has registered, by name.
//!
//! The registry is global, because serde and clap read names without any context.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::kinds::{StoreKind, TransportKind};
use crate::provider::{StoreProvider, TransportProvider};
use crate::settings::Settings;

/// The keys and sections that every configuration knows.
pub(crate) const KEYS: &[&str] = &[
    "store",
    "directory",
    "transport",
    "listen",
    "tls",
    "tuning",
    "host",
    "network",
    "redb",
    "wal",
    "rocksdb",
];
/// In the record of a data directory, stands for a store that a program has opened by itself. It is only read.
pub(crate) const UNNAMED: &str = "unnamed";
const NAME_BYTES_MAX: usize = 32;

type Backends = BTreeMap<&'static str, (TypeId, Backend)>;

static BACKENDS: Mutex<Backends> = Mutex::new(BTreeMap::new());

/// A name under which a backend cannot be registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot register a backend as {name:?}: {remedy}")]
pub struct RegisterError {
    name: &'static str,
    remedy: &'static str,
}

#[derive(Clone)]
pub(crate) enum Backend {
    Store(Arc<Factory<dyn StoreProvider>>),
    Transport(Arc<Factory<dyn TransportProvider>>),
}

/// Makes the providers of one backend.
pub(crate) struct Factory<P: ?Sized> {
    pub(crate) registered: Arc<P>,
    pub(crate) configure: fn(&Settings) -> Result<Arc<P>, String>,
}

impl<P: ?Sized> Factory<P> {
    /// The provider with the settings of a section, or the registered one if there is no section.
    pub(crate) fn provider(&self, section: Option<&Settings>) -> Result<Arc<P>, String> {
        match section {
            Some(settings) => (self.configure)(settings),
            None => Ok(Arc::clone(&self.registered)),
        }
    }
}

/// Adds a backend, or replaces one whose provider has the same type.
pub(crate) fn add(
    name: &'static str,
    provider_type: TypeId,
    backend: Backend,
) -> Result<(), RegisterError> {
    if !is_valid_name(name) {
        let remedy = "use 1 to 32 lowercase letters, digits, `-` and `_`";
        return Err(RegisterError { name, remedy });
    }

    let mut backends = backends();
    let is_reserved = name == UNNAMED
        || KEYS.contains(&name)
        || StoreKind::ALL.map(StoreKind::as_str).contains(&name)
        || TransportKind::ALL
            .map(TransportKind::as_str)
            .contains(&name);
    let is_taken = backends.get(name).is_some_and(|(other_type, other)| {
        *other_type != provider_type || discriminant(other) != discriminant(&backend)
    });
    if is_reserved || is_taken {
        let remedy = "a different backend or a key of the configuration has this name, so choose a different one";
        return Err(RegisterError { name, remedy });
    }

    backends.insert(name, (provider_type, backend));
    Ok(())
}

/// A name must be valid as a bare TOML key, and within a file name.
pub(crate) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
}

/// The names of all registered stores and transports, sorted.
pub(crate) fn names() -> Vec<&'static str> {
    backends().keys().copied().collect()
}

pub(crate) fn store(name: &str) -> Option<Arc<Factory<dyn StoreProvider>>> {
    match find(name)? {
        Backend::Store(factory) => Some(factory),
        Backend::Transport(_) => None,
    }
}

pub(crate) fn transport(name: &str) -> Option<Arc<Factory<dyn TransportProvider>>> {
    match find(name)? {
        Backend::Transport(factory) => Some(factory),
        Backend::Store(_) => None,
    }
}

/// Checks that the backend `name` accepts its section.
pub(crate) fn check_section(name: &str, settings: &Settings) -> Result<(), String> {
    match find(name) {
        Some(Backend::Store(factory)) => factory.provider(Some(settings)).map(drop),
        Some(Backend::Transport(factory)) => factory.provider(Some(settings)).map(drop),
        None => Err(format!("no backend is registered as `{name}`")),
    }
}

fn find(name: &str) -> Option<Backend> {
    backends().get(name).map(|(_, backend)| backend.clone())
}

fn backends() -> MutexGuard<'static, Backends> {
    BACKENDS.lock()
}
