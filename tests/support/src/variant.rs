//! The parameters of the cluster fixture, and the test tier.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fmt};

/// One combination of the fixture's parameters. Its name is like `host-wal`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Variant {
    pub kind: Kind,
    pub backend: Backend,
}

/// The kind of process that runs a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    #[default]
    Lone,
    Host,
}

/// The store of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    #[default]
    Memory,
    Wal,
    Redb,
}

static CURRENT: OnceLock<Variant> = OnceLock::new();
static WAS_READ: AtomicBool = AtomicBool::new(false);

impl Variant {
    /// The variant that this process tests. Outside a `cluster_test` it is `lone-memory`.
    pub fn current() -> Self {
        WAS_READ.store(true, Ordering::Relaxed);
        CURRENT.get().copied().unwrap_or_default()
    }

    /// Every variant, the cheapest first.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let kinds = |backend| [Kind::Lone, Kind::Host].map(|kind| Self { kind, backend });
        let backends = [Backend::Memory, Backend::Wal, Backend::Redb];
        backends.into_iter().flat_map(kinds)
    }

    /// The variant that an environment variable names, if that is set.
    pub(crate) fn named_by(variable: &str) -> Option<Self> {
        let name = env::var(variable).ok()?;
        let named = Self::all().find(|it| it.to_string() == name);
        let names = Vec::from_iter(Self::all().map(|it| it.to_string()));
        assert!(named.is_some(), "{variable} must be one of {names:?}");
        named
    }

    pub(crate) fn make_current(self) {
        CURRENT.set(self).expect("a process runs one cluster test");
    }

    pub(crate) fn was_read() -> bool {
        WAS_READ.load(Ordering::Relaxed)
    }
}

impl fmt::Display for Variant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("{:?}-{:?}", self.kind, self.backend);
        f.write_str(&name.to_lowercase())
    }
}

/// Whether this test runs on hosts. For the few expectations that differ by design.
pub fn is_hosted() -> bool {
    Variant::current().kind == Kind::Host
}

/// `full` if the variable `RAFT_LONG` is set, as in `scripts/long.sh`, and otherwise `quick`.
pub fn sampled<T>(quick: T, full: T) -> T {
    match env::var_os("RAFT_LONG") {
        Some(_) => full,
        None => quick,
    }
}
