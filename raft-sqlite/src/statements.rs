//! Helpers for the library's own SQL statements.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use rusqlite::{CachedStatement, Connection, OptionalExtension as _};

use crate::error::Error;

/// A cached statement of the library. The authorizer does not see a cached statement again, so its
/// text has a secret comment, which keeps a client's SQL from finding it in the cache.
pub(crate) fn cached<'a>(
    sql: &'a Connection,
    statement: &str,
) -> rusqlite::Result<CachedStatement<'a>> {
    static COMMENT: LazyLock<String> =
        LazyLock::new(|| format!("/*{:016x}*/", RandomState::new().hash_one(())));
    sql.prepare_cached(&[COMMENT.as_str(), statement].concat())
}

/// SQLite's message if it could not compile the latest statement. Otherwise a general one.
pub(crate) fn last_error(sql: &mut Connection) -> String {
    // rusqlite has no safe call for this. But for an unknown database, this one does nothing, and
    // fails with the connection's last message.
    let error = sql.deserialize_bytes(c"_raft_none", &[]).err();
    error.map(|error| error.to_string()).unwrap_or_default()
}

/// The value of a pragma that is a number.
pub(crate) fn pragma(sql: &Connection, name: &str) -> Result<i64, Error> {
    Ok(sql.pragma_query_value(None, name, |row| row.get(0))?)
}

/// Fails if `query` returns the name of a table.
pub(crate) fn reject_table(sql: &Connection, query: &str, reason: &str) -> Result<(), Error> {
    let table: Option<String> = cached(sql, query)?
        .query_row([], |row| row.get(0))
        .optional()?;
    match table {
        Some(name) => Err(Error::rejected(format!("table {name:?}: {reason}"))),
        None => Ok(()),
    }
}

/// Compares as SQLite compares names: without the case of ASCII letters.
pub(crate) fn is_among(name: &str, names: &[&str]) -> bool {
    names.iter().any(|other| other.eq_ignore_ascii_case(name))
}
