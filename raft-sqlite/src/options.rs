//! The settings of a database.

use std::num::NonZeroUsize;
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::hooks::AuthContext;

use crate::migrations::Migrations;

/// The settings of a database. Members may differ only in `migrations`, `readers_max`,
/// `wal_bytes_max`, `read_grace`, `open_files_max`, `idle_timeout`, and the names that `on_connect`
/// registers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The [kind](raft_core::StateMachine::backup_kind) of the backups. A database of a different
    /// kind rejects them.
    pub kind: String,
    /// Whether foreign keys are enforced. Deferred ones are checked at the end of each command.
    /// Default `true`.
    pub foreign_keys: bool,
    /// The scripts that create and change the schema. Default none.
    pub migrations: Migrations,
    /// The number of reads that run at once; further ones wait. Each has a connection, which is
    /// opened when it is first needed, with two file descriptors and up to 2 MiB of cache.
    /// Default 8.
    pub readers_max: NonZeroUsize,
    /// The size above which SQLite's WAL is emptied, even if reads and commands must wait for that.
    /// Default 16 MiB.
    pub wal_bytes_max: u64,
    /// How long commands wait for the reads that keep such a WAL in use. Then those reads fail.
    /// Default 2 s.
    pub read_grace: Duration,
    /// The file descriptors for all databases of a host together; at least 64. An open database
    /// takes 3, each of its connections for reads 2, and a snapshot or a digest 4. The least
    /// recently used database is closed to make room.
    ///
    /// The default, `None`, is half of the process's limit above 512, and at most 8,192.
    pub open_files_max: Option<usize>,
    /// A host closes a database after one to two times this long without a use. Default 15 s.
    pub idle_timeout: Duration,
    /// Called for each new connection, to register deterministic functions, collations and modules.
    /// An entry runs with those that its proposer has, and a member that lacks one of them waits
    /// for an upgrade when it is needed. One that has the name of a built-in function or module
    /// must not write to the database, nor may a module whose name begins with `json_`, `jsonb_` or
    /// `pragma_`.
    ///
    /// To keep every member serving, register a name in one release, and use it in the next. Keep
    /// it as long as a log may use it, and never change its results. A name that the proposer does
    /// not know either, such as a typo, fails on every member alike.
    pub on_connect: fn(&Connection) -> rusqlite::Result<()>,
    /// Further rules for the SQL of commands and reads. Returns the reason if an action is
    /// forbidden.
    pub forbid: fn(&AuthContext<'_>) -> Option<&'static str>,
    /// As `forbid`, only for the commands in the log that have no stamp. To lift a rule only for
    /// stamped commands, move it here, so that the others keep their results.
    pub forbid_unstamped: fn(&AuthContext<'_>) -> Option<&'static str>,
    /// Only for tests in which no node proposes the commands, as in the conformance suite and the
    /// simulator. A command then gets a date in 2030 and a predictable seed from its entry, and
    /// runs the missing migrations itself. Otherwise it would count as one without a stamp, and a
    /// database whose schema needs migrations fails. Default `false`.
    pub simulate_stamps: bool,
}

impl Options {
    /// The defaults. `kind` names your application, and should never change.
    pub fn new(kind: impl Into<String>) -> Self {
        Self {
            kind: kind.into(),
            foreign_keys: true,
            migrations: Migrations::default(),
            readers_max: const { NonZeroUsize::new(8).expect("8 is not zero") },
            wal_bytes_max: 16 << 20,
            read_grace: Duration::from_secs(2),
            open_files_max: None,
            idle_timeout: Duration::from_secs(15),
            on_connect: |_| Ok(()),
            forbid: |_| None,
            forbid_unstamped: |_| None,
            simulate_stamps: false,
        }
    }

    /// The value of `open_files_max` that is in effect.
    pub(crate) fn open_files(&self) -> usize {
        const MIN: usize = 64;
        const DEFAULT_MAX: usize = 8_192;
        /// For the log, the peers and the first clients.
        const KEPT_BACK: usize = 512;

        let spare = process_files_max()
            .unwrap_or(usize::MAX)
            .saturating_sub(KEPT_BACK);
        self.open_files_max
            .unwrap_or(DEFAULT_MAX.min(spare / 2))
            .max(MIN)
    }
}

/// `None` if the process has no limit of open files.
fn process_files_max() -> Option<usize> {
    #[cfg(unix)]
    {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
        usize::try_from(limit.current?).ok()
    }
    #[cfg(not(unix))]
    None
}
