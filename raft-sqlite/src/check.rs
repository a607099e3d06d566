//! Checks that a database is intact, and that it can be replicated.

use rusqlite::{Connection, OptionalExtension};

use crate::error::Error;
use crate::options::Options;
use crate::tables;

pub(crate) const LARGEST_ROWID: &str =
    "the largest rowid, 2^63 - 1, is not allowed, because later ones would be random";

/// Reads every page, and compares each index with its table.
///
/// Whatever valid SQL can cause does not count, because it would make all members corrupt at once: a value that violates a
/// constraint, and an expression of the schema that fails. SQLite checks all pages before it evaluates those.
pub(crate) fn integrity(sql: &Connection) -> Result<(), Error> {
    sql.execute_batch("PRAGMA ignore_check_constraints = ON")?;
    let mut check = sql.prepare("PRAGMA integrity_check")?;
    for finding in check.query_map([], |row| row.get::<_, String>(0))? {
        match finding.map_err(Error::from) {
            Ok(text) if text == "ok" || text.contains(" value in ") => {}
            Ok(text) => {
                let first = text.lines().find(|line| !line.starts_with("***"));
                let detail = format!("the integrity check has failed: {}", first.unwrap_or(&text));
                return Err(Error::Corrupt(detail.into()));
            }
            Err(Error::Rejected(_)) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Rejects a database with something that no command could have created.
pub(crate) fn replicable(sql: &Connection, options: &Options) -> Result<(), Error> {
    const VIRTUAL: &str =
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND ifnull(rootpage, 0) = 0";
    reject_table(sql, VIRTUAL, "virtual tables are not supported: drop it")?;
    for table in tables::list(sql)? {
        let name = table.name;
        let Some(rowid) = table.rowid else { continue };
        let mut largest = sql.prepare(&format!("SELECT 1 FROM {name} WHERE {rowid} = ?"))?;
        if largest.exists([i64::MAX])? {
            return Err(Error::rejected(format!("table {name}: {LARGEST_ROWID}")));
        }
    }
    sequences(sql)?;
    foreign_keys(sql, options)
}

/// Rejects an exhausted `AUTOINCREMENT`. The next insert would fail like a full disk, and so stop every member.
pub(crate) fn sequences(sql: &Connection) -> Result<(), Error> {
    const EXHAUSTED: &str =
        "SELECT name FROM sqlite_sequence WHERE CAST(seq AS INTEGER) = 0x7fffffffffffffff";
    if !sql.table_exists(None, "sqlite_sequence")? {
        return Ok(());
    }
    reject_table(
        sql,
        EXHAUSTED,
        "AUTOINCREMENT must stay below the largest rowid",
    )
}

/// Rejects the foreign keys that could fail a whole batch instead of one command.
pub(crate) fn foreign_keys(sql: &Connection, options: &Options) -> Result<(), Error> {
    const DEFERRED: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%DEFERRABLE%INITIALLY%DEFERRED%'";
    const ON_RECORDS: &str =
        "SELECT name FROM sqlite_schema, pragma_foreign_key_list(name) AS parent
        WHERE type = 'table' AND lower(parent.\"table\") = '_raft'";
    if !options.foreign_keys {
        return Ok(());
    }
    reject_table(
        sql,
        DEFERRED,
        "deferred foreign keys are not supported: remove INITIALLY DEFERRED",
    )?;
    reject_table(sql, ON_RECORDS, "a foreign key must not refer to _raft")
}

/// Fails if `query` returns the name of a table.
fn reject_table(sql: &Connection, query: &str, reason: &str) -> Result<(), Error> {
    let table: Option<String> = sql.query_row(query, [], |row| row.get(0)).optional()?;
    match table {
        Some(name) => Err(Error::rejected(format!("table {name:?}: {reason}"))),
        None => Ok(()),
    }
}
