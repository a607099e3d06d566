//! The *history*: the table `_raft_migrations`, which lists the migrations that a database has. It
//! is replicated, and part of backups.

use std::collections::BTreeMap;

use rusqlite::Connection;
use xxhash_rust::xxh3::xxh3_64;

use super::checksum::Checksum;
use super::script::Script;
use crate::error::Error;
use crate::schema::tables;
use crate::statements::cached;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS _raft_migrations(\
    number INTEGER PRIMARY KEY, name TEXT NOT NULL, checksum TEXT NOT NULL, has_run INTEGER NOT NULL)";

/// The migrations by number.
pub(crate) type History = BTreeMap<i64, Record>;

/// A migration, as it was when the database got it.
pub(crate) struct Record {
    pub(super) number: i64,
    pub(super) name: String,
    pub(super) checksum: Checksum,
    /// False if the database had its effect already: from a baseline, from a different tool, or
    /// under a different number.
    pub(crate) has_run: bool,
}

pub(crate) fn read(sql: &Connection) -> Result<History, Error> {
    if !exists(sql)? {
        return Ok(History::new());
    }

    let mut select = sql.prepare("SELECT number, name, checksum, has_run FROM _raft_migrations")?;
    let records = select.query_map([], |row| {
        let record = Record {
            number: row.get(0)?,
            name: row.get(1)?,
            checksum: Checksum(row.get(2)?),
            has_run: row.get(3)?,
        };
        Ok((record.number, record))
    })?;
    Ok(records.collect::<Result<_, _>>()?)
}

/// Identifies the facts on which the choice of the next migrations depends. The log stores it, so
/// it must never change.
pub(crate) fn fingerprint(sql: &Connection, history: &History) -> Result<u64, Error> {
    let numbers = history.keys().copied();
    let mut bytes: Vec<u8> = numbers.flat_map(i64::to_le_bytes).collect();
    if bytes.is_empty() {
        bytes.push(tables::is_empty(sql)?.into());
    }
    Ok(xxh3_64(&bytes))
}

pub(crate) fn contains(sql: &Connection, number: i64) -> Result<bool, Error> {
    Ok(exists(sql)?
        && cached(sql, "SELECT 1 FROM _raft_migrations WHERE number = ?")?.exists([number])?)
}

/// Rejects a command that a restore has separated from its migrations.
pub(crate) fn require(sql: &Connection, number: i64) -> Result<(), Error> {
    if !contains(sql, number)? {
        return Err(Error::rejected(format!(
            "the database does not have migration {number} yet: send a new request"
        )));
    }
    Ok(())
}

pub(crate) fn has_run_any(sql: &Connection) -> Result<bool, Error> {
    Ok(exists(sql)?
        && sql
            .prepare("SELECT 1 FROM _raft_migrations WHERE has_run")?
            .exists([])?)
}

/// Whether an import has recorded the history, so that no baseline adds to it. Only then is this
/// table older than `_raft`.
pub(crate) fn began_with_import(sql: &Connection) -> Result<bool, Error> {
    const OLDER: &str = "SELECT 1 FROM sqlite_schema
        WHERE name = '_raft_migrations' AND rowid < (SELECT rowid FROM sqlite_schema WHERE name = '_raft')";
    Ok(sql.prepare(OLDER)?.exists([])?)
}

pub(crate) fn add(sql: &Connection, script: &Script, has_run: bool) -> Result<(), Error> {
    create(sql)?;
    sql.execute(
        "INSERT INTO _raft_migrations VALUES (?, ?, ?, ?)",
        (script.number, &script.name, &script.checksum.0, has_run),
    )?;
    Ok(())
}

pub(crate) fn create(sql: &Connection) -> Result<(), Error> {
    Ok(sql.execute_batch(CREATE)?)
}

pub(crate) fn exists(sql: &Connection) -> Result<bool, Error> {
    Ok(sql.table_exists(None, "_raft_migrations")?)
}
