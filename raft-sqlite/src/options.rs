//! The settings of a database.

use std::num::NonZeroUsize;
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::hooks::AuthContext;

/// The settings of a database. Members may differ only in `readers_max`, `wal_bytes_max` and `read_grace`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The [kind](raft_core::StateMachine::backup_kind) of the backups. A database of a different kind rejects them.
    pub kind: String,
    /// Whether foreign keys are enforced. If so, `DEFERRABLE INITIALLY DEFERRED` is rejected, because commands share a
    /// transaction. Default `true`.
    pub foreign_keys: bool,
    /// The number of reads that run at once; further ones wait. Each has a connection, which is opened when it is first
    /// needed, with two file descriptors and up to 2 MiB of cache. Default 8.
    pub readers_max: NonZeroUsize,
    /// The size above which SQLite's WAL is emptied, even if reads and commands must wait for that. Default 16 MiB.
    pub wal_bytes_max: u64,
    /// How long commands wait for the reads that keep such a WAL in use. Then those reads fail. Default 2 s.
    pub read_grace: Duration,
    /// Called for each new connection, to register deterministic functions and collations.
    pub on_connect: fn(&Connection) -> rusqlite::Result<()>,
    /// Further rules for the SQL of commands and reads. Returns the reason if an action is forbidden.
    pub forbid: fn(&AuthContext<'_>) -> Option<&'static str>,
}

impl Options {
    /// The defaults. `kind` names your application, and should never change.
    pub fn new(kind: impl Into<String>) -> Self {
        Self {
            kind: kind.into(),
            foreign_keys: true,
            readers_max: const { NonZeroUsize::new(8).expect("8 is not zero") },
            wal_bytes_max: 16 << 20,
            read_grace: Duration::from_secs(2),
            on_connect: |_| Ok(()),
            forbid: |_| None,
        }
    }
}
