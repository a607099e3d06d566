//! Converts a file that keeps its free pages, such as an import, to `auto_vacuum`. The copy has no
//! remains of deleted rows.
//!
//! Each member does this by itself, so no command may see a difference. Unlike `VACUUM`,
//! `VACUUM INTO` keeps all rowids.

use std::io;

use raft_core::checkpoint::{ScratchDirectory, ScratchFile};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::connection::{self, Dialect};
use crate::error::Error;
use crate::options::Options;
use crate::statements::pragma;

/// Commands wait for the copy, so a larger file is converted only when a quarter of it is free.
const QUICK_BYTES_MAX: i64 = 64 << 20;
const AUTO_VACUUM_FULL: i64 = 1;

/// Whether each commit gives the free pages back.
pub(crate) fn shrinks(sql: &Connection) -> Result<bool, Error> {
    Ok(pragma(sql, "auto_vacuum")? == AUTO_VACUUM_FULL)
}

/// Whether a database that is in use should be converted now.
pub(crate) fn is_due(sql: &Connection) -> Result<bool, Error> {
    let pages = pragma(sql, "page_count")?;
    Ok(pages * pragma(sql, "page_size")? <= QUICK_BYTES_MAX
        || 4 * pragma(sql, "freelist_count")? >= pages)
}

/// `None` if that has failed, as on a full disk. The original is still usable then.
pub(crate) fn copy(
    sql: &Connection,
    scratch: &ScratchDirectory,
    options: &Options,
) -> Option<ScratchFile> {
    try_copy(sql, scratch, options)
        .inspect_err(|error| {
            tracing::warn!(file = sql.path(), %error, "cannot compact the database, so it keeps its free pages");
        })
        .ok()
}

fn try_copy(
    sql: &Connection,
    scratch: &ScratchDirectory,
    options: &Options,
) -> Result<ScratchFile, Error> {
    let file = scratch.copy_of(&mut io::empty())?;
    let path = file
        .path()
        .to_str()
        .ok_or_else(|| Error::Failed("its path is not UTF-8".into()))?;
    sql.execute_batch("PRAGMA auto_vacuum = FULL")?;
    sql.execute("VACUUM INTO ?", [path])?;

    let copy = connection::for_writes(file.path(), options, Dialect::Stamped)?;
    restore_schema(sql, &copy)?;
    Ok(file)
}

/// The copy has a sorted schema with normalised texts, which queries and the digest would notice.
fn restore_schema(original: &Connection, copy: &Connection) -> Result<(), Error> {
    const OBJECTS: &str = "SELECT rowid, sql, type, name FROM sqlite_schema";
    const RESTORE: &str = "UPDATE sqlite_schema SET rowid = ?, sql = ? WHERE type = ? AND name = ?";

    copy.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, false)?;
    // SQLite drops `sqlite_sequence` from a copy in which no table uses it any more.
    if original.table_exists(None, "sqlite_sequence")?
        && !copy.table_exists(None, "sqlite_sequence")?
    {
        copy.execute_batch("CREATE TABLE _raft_sequence(id INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE _raft_sequence")?;
        if original
            .prepare("SELECT 1 FROM sqlite_sequence")?
            .exists([])?
        {
            return Err(Error::Failed(
                "sqlite_sequence has rows that belong to no table".into(),
            ));
        }
    }

    // The file is fsynced before it counts.
    copy.execute_batch(
        "PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY; PRAGMA writable_schema = ON;
         BEGIN; UPDATE sqlite_schema SET rowid = -rowid",
    )?;
    for object in original
        .prepare(OBJECTS)?
        .query_map([], |row| row.try_into())?
    {
        let object: (i64, Option<String>, String, String) = object?;
        if copy.execute(RESTORE, object)? != 1 {
            return Err(Error::Failed("the copy has a different schema".into()));
        }
    }
    Ok(copy.execute_batch("COMMIT")?)
}
