//! The [`Command`] trait, which the user implements. Its docs are the reference for which SQL a
//! command may run.

use raft_core::EntryMeta;
use rusqlite::Connection;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// A change of the database, which every member applies. [`Migrations`](crate::Migrations) create
/// the schema.
///
/// # Determinism
///
/// Every member runs the SQL itself. The node that proposes a command adds a stamp of about 60
/// bytes, with its date, a random seed, and 6 more bytes for each function that
/// [`Options::on_connect`](crate::Options::on_connect) registers. These work in statements,
/// defaults and triggers:
///
/// | SQL | result in a command |
/// |---|---|
/// | `CURRENT_TIMESTAMP`, `'now'` and the date functions | The proposer's clock, in UTC, constant within the command. Clocks differ, so a later command can have an earlier date. |
/// | `random()`, `randomblob()` up to 16 MiB | ChaCha20 with the seed, which is fit for tokens. They can be computed from the log. |
/// | `last_insert_rowid()`, `changes()` | They begin each command at 0, also as methods of `Connection`. |
/// | `sqrt()`, `ln()` and the other maths functions | They do not use the system's C library, so the last digit may differ from that of `sqlite3`. |
/// | FTS5, `AUTOINCREMENT`, `ALTER TABLE` | As in SQLite. |
/// | `DEFERRABLE INITIALLY DEFERRED` | The foreign key is checked at the end of the command. |
///
/// A read uses the clock and the random numbers of its own node. A command with the following SQL
/// is rejected, and [`Options::forbid`](crate::Options::forbid) adds rules of your own. A
/// [migration](crate::Migrations) may do more.
///
/// | SQL | reason |
/// |---|---|
/// | the modifiers `'localtime'` and `'utc'`, `total_changes()`, `sqlite_version()` and the like | They depend on the node. Reads may use them. |
/// | `ATTACH`, `VACUUM`, `ANALYZE`, temporary objects, virtual tables other than `fts5` and `fts5vocab` | They use local files, the page layout or the state of a connection. |
/// | pragmas other than `user_version`, `application_id`, `table_info`, `table_xinfo`, `index_list`, `index_info`, `index_xinfo`, `foreign_key_list` and `foreign_key_check` | They concern one node. |
/// | `BEGIN`, `COMMIT`, the table and the savepoint `_raft`, a change of `_raft_migrations` | They would separate the state from the library's records. |
/// | a `DROP TABLE` that changes other tables through `ON DELETE`, or could change one `WITHOUT ROWID` | It would lose their rows silently. Rebuild a table in a migration. |
/// | FTS5's hidden column, as in `SELECT search FROM search`, except before `MATCH` and in `bm25`, `highlight` and `snippet` | It counts the cursors of one connection. Write `search MATCH 'tea'` for `search = 'tea'`. Reads may use both. |
/// | the rowid 2^63 - 1 | The next ones would be random. |
///
/// The crate cannot check your Rust code. Use `Connection::total_changes` only for the difference
/// between two calls, because SQLite cannot reset that counter. FTS5 computes `rank` with the
/// system's C library, so do not store its last digit if the members run on different platforms.
/// The check of the hidden column catches mistakes, but SQL that is written to evade it can still
/// read the column, for example after a read of `fts5vocab`.
///
/// # SQL of a different release
///
/// Never edit the SQL of a released command. If a release edits it together with the schema, then
/// during a rolling upgrade a member may run it on the schema of a different release. It would fail
/// there and succeed on other members. So the member does not return the error, but waits for a
/// program whose SQL fits. That happens if the error is about a table, view, index, column or
/// unique key in which the program's migrations and the database's differ. It includes an `INSERT`
/// that omits a `NOT NULL` column which only the database has.
///
/// Two errors stay ordinary rejections, because they are the same on every member: a typo, which
/// fits neither schema, and an error in SQL that is part of the command's own data. To recognize
/// the second, the crate misspells the missing name within the command, applies that, and undoes
/// it.
///
/// The crate recognizes the error by SQLite's message in a rejection or a response. Without that
/// message, it sees only that the last statement did not compile, and only if the command is
/// rejected or has changed no row. It cannot detect edited SQL that succeeds, or a schema that
/// commands have created. Only a verification finds those, after the rollout.
///
/// # Repeated commands
///
/// SQLite rolls back the whole transaction after an interrupted write, `OR ROLLBACK` or
/// `RAISE(ROLLBACK)`. That includes the earlier commands of the batch, so the crate runs them
/// again.
///
/// Valid SQL can also fail like a fault of the node: an exhausted `AUTOINCREMENT` looks like a full
/// disk, and some changes of a schema look like corruption. The crate rules out the node's fault
/// and runs the command again. If the error returns, it is a rejection.
pub trait Command: Serialize + DeserializeOwned + 'static {
    /// The result of a command that was not rejected.
    type Response: Serialize + DeserializeOwned;

    /// The latest [version](Command::version) that this program knows. Keep it below 5,536, because
    /// the crate uses the rest of the range for the format of its stamps. From 5,536 on, entries
    /// have stamp format 1, whose migrations ignore `PRAGMA foreign_keys`. From 30,000 on, commands
    /// get no date, and the database gets no migrations.
    const LATEST_VERSION: u16 = 0;

    /// Applies the command. `sql` is in a transaction, and a rejected command leaves no change
    /// behind.
    ///
    /// The effect and the response must depend only on the command, the database and `entry`. SQL
    /// gets the same date and the same random numbers on every member. SQL that depends on the node
    /// is rejected, such as a temporary table. The function may be called again for a command that
    /// was rolled back, so it must have no side effects.
    ///
    /// Do not replace the authorizer or the hooks of `sql`. Limits and the progress handler are
    /// yours, until you return. Do not combine a progress handler with `prepare_cached`: SQLite
    /// also counts the steps of a statement's earlier runs.
    ///
    /// # Errors
    /// [`Error::Rejected`] becomes the response, and any other error stops this node. `?` tells
    /// them apart. Never ignore an error that is not a rejection: it has not happened on the other
    /// members. Keep SQLite's text in a rejection, because it shows when this program lacks a
    /// function that the proposer's has, or expects a different schema.
    fn apply(&self, sql: &mut Connection, entry: EntryMeta) -> Result<Self::Response, Error>;

    /// The version in which this command was added. The leader accepts a command only if every
    /// member knows its [version](raft_core::state_machine::CommandVersions).
    fn version(&self) -> u16 {
        0
    }

    /// Whether this command must wait for all [migrations](crate::Migrations), and so is not
    /// proposed while one has failed. Default `true`. Return `false` for a command that corrects
    /// the rows on which a migration fails. The migration is tried again afterwards.
    fn needs_migrations(&self) -> bool {
        true
    }
}
