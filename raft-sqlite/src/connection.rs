//! Opens SQLite connections with the library's settings. A connection for writes must give the same
//! results on every member, so it gets deterministic replacements for SQLite's date, random and
//! maths functions.

use std::path::Path;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use crate::error::Error;
use crate::functions::{dates, impure, maths, random};
use crate::options::Options;
use crate::statements::pragma;

/// The set of SQL functions on a connection for writes. It depends on whether its commands have a
/// [stamp](crate::stamp).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Those of commands without a stamp. They must never change.
    Unstamped,
    Stamped,
}

/// The library takes about ten of them.
const CACHED_STATEMENTS_MAX: usize = 64;

/// A connection that can write, and has only deterministic functions. It creates a missing file.
pub(crate) fn for_writes(
    file: &Path,
    options: &Options,
    dialect: Dialect,
) -> Result<Connection, Error> {
    let sql = Connection::open(file)?;

    // The connection must not load its schema before it has its functions.
    match dialect {
        Dialect::Unstamped => impure::disable(&sql, &[])?,
        Dialect::Stamped => {
            // Both counters are reset before each command.
            impure::disable(&sql, &["changes", "last_insert_rowid"])?;
            dates::register(&sql)?;
            random::register(&sql)?;
            maths::register(&sql)?;
        }
    }
    configure(&sql, options)?;

    sql.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, options.foreign_keys)?;
    // Protects the tables in which FTS5 keeps its index.
    sql.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    // On macOS, fsync leaves the data in the cache of the disk.
    sql.execute_batch(
        "PRAGMA fullfsync = ON; PRAGMA cell_size_check = ON; PRAGMA secure_delete = ON",
    )?;

    if pragma(&sql, "page_count")? == 0 {
        // For a new file, the preparation suffices. Running the pragma would add a transaction with
        // its fsyncs.
        sql.prepare("PRAGMA auto_vacuum = FULL")?;
    }
    Ok(sql)
}

/// A read-only connection. It has opened all files, so a restore that replaces them later does not
/// affect it.
pub(crate) fn for_reads(file: &Path, options: &Options) -> Result<Connection, Error> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let sql = Connection::open_with_flags(file, flags)?;
    sql.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    maths::register(&sql)?;
    configure(&sql, options)?;
    sql.execute_batch("PRAGMA schema_version")?;
    Ok(sql)
}

fn configure(sql: &Connection, options: &Options) -> Result<(), Error> {
    sql.set_prepared_statement_cache_capacity(CACHED_STATEMENTS_MAX);
    // The system's temporary folder may be read-only or full.
    sql.execute_batch("PRAGMA temp_store = MEMORY")?;
    Ok((options.on_connect)(sql)?)
}
