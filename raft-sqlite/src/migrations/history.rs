//! The table of the migrations that a database has. It is replicated, and part of backups.

use std::collections::BTreeMap;

use rusqlite::Connection;
use xxhash_rust::xxh3::xxh3_64;

use super::script::Script;
use crate::error::Error;
use crate::schema::tables;
use crate::statements::cached;

/// `has_run` is false for a baseline whose effect the database had already.
const CREATE: &str = "CREATE TABLE IF NOT EXISTS _raft_migrations(\
    number INTEGER PRIMARY KEY, name TEXT NOT NULL, checksum TEXT NOT NULL, has_run INTEGER NOT NULL)";

/// The checksum of each migration, by number.
pub(crate) type History = BTreeMap<i64, String>;

pub(crate) fn read(sql: &Connection) -> Result<History, Error> {
    if !exists(sql)? {
        return Ok(History::new());
    }

    let mut select = sql.prepare("SELECT number, checksum FROM _raft_migrations")?;
    Ok(select
        .query_map([], |row| row.try_into())?
        .collect::<Result<_, _>>()?)
}

/// Identifies the facts on which the choice of the next migrations depends. The log stores it, so it must never change.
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

pub(crate) fn add(sql: &Connection, script: &Script, has_run: bool) -> Result<(), Error> {
    sql.execute_batch(CREATE)?;
    sql.execute(
        "INSERT INTO _raft_migrations VALUES (?, ?, ?, ?)",
        (script.number, &script.name, &script.checksum, has_run),
    )?;
    Ok(())
}

fn exists(sql: &Connection) -> Result<bool, Error> {
    Ok(sql.table_exists(None, "_raft_migrations")?)
}
