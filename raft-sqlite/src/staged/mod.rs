//! Loads a snapshot, a backup or an imported file into a scratch file beside the database. It is
//! checked there, so a bad file never replaces the state.
//!
//! The full integrity check runs once: when a backup or an import is tried out, and at the sender
//! of a snapshot. A checksum protects the bytes from there on, so the other steps check only the
//! structure.

pub(crate) mod compact;
mod import;

use std::fs::{self, File};
use std::io::Read;

use raft_core::checkpoint::{ScratchDirectory, ScratchFile};
use raft_core::typed::Records;
use rusqlite::Connection;

use crate::connection::Dialect;
use crate::error::Error;
use crate::execution::baseline;
use crate::options::Options;
use crate::{check, connection, records};

const MAGIC: &[u8] = b"SQLite format 3\0";

type Check = fn(&Connection) -> Result<(), Error>;

struct Loaded {
    sql: Connection,
    /// Whether a different program has made the file.
    is_import: bool,
}

/// Adds the history of migrations to an import. Only the leader does this, so members with any
/// program get the same state.
///
/// The file has no name any more, so closing it frees its space.
pub(crate) fn with_history(
    scratch: &ScratchDirectory,
    options: &Options,
    from: &mut dyn Read,
) -> Result<File, Error> {
    let staged = scratch.copy_of(from)?;

    // Any other bytes may be a snapshot that begins with its sessions. The trial judges them.
    if read_magic(&mut File::open(staged.path())?)? {
        let Loaded { sql, is_import } = open(&staged, options, check::structure)?;
        if is_import {
            check::replicable(&sql, options)?;
            baseline::record_import(&sql, options)?;
        }
    }
    Ok(File::open(staged.path())?)
}

/// Shows that `from` can become the state, and leaves nothing behind.
pub(crate) fn try_out(
    scratch: &ScratchDirectory,
    options: &Options,
    from: &mut dyn Read,
) -> Result<(), Error> {
    let staged = copy(scratch, from)?;
    let Loaded { sql, is_import } = load(&staged, options, check::integrity)?;
    check::replicable(&sql, options)?;

    // A backup must always be restorable, also if a command could not write to one of its tables.
    if is_import {
        // The file lacks its history if the leader has no migrations, or a stored import predates
        // such records.
        baseline::record_import(&sql, options)?;
        import::check_writable(sql, options)?;
    }
    Ok(())
}

/// Makes a database file with the state of `from`, and these records. `is_checked` tells whether a
/// backup or an import has had its trial.
pub(crate) fn prepare(
    scratch: &ScratchDirectory,
    options: &Options,
    from: &mut dyn Read,
    records: Records,
    is_checked: bool,
) -> Result<ScratchFile, Error> {
    let staged = copy(scratch, from)?;
    let check = match is_checked {
        true => check::structure,
        false => check::integrity,
    };
    let Loaded { sql, is_import } = load(&staged, options, check)?;
    sql.execute_batch("BEGIN")?;
    records::write(&sql, records)?;
    sql.execute_batch("COMMIT")?;

    let needs_copy = is_import || !compact::shrinks(&sql)?;
    let compacted = needs_copy
        .then(|| compact::copy(&sql, scratch, options))
        .flatten();
    drop(sql);
    Ok(compacted.unwrap_or(staged))
}

fn copy(scratch: &ScratchDirectory, from: &mut dyn Read) -> Result<ScratchFile, Error> {
    if !read_magic(from)? {
        return Err(Error::rejected(
            "it is not a SQLite database: decompress or decrypt it, and load a SQL dump with sqlite3",
        ));
    }
    Ok(scratch.copy_of(&mut MAGIC.chain(from))?)
}

/// Whether `from` begins as a SQLite database does.
fn read_magic(from: &mut dyn Read) -> Result<bool, Error> {
    let mut magic = Vec::new();
    from.take(MAGIC.len() as u64).read_to_end(&mut magic)?;
    Ok(magic == MAGIC)
}

/// Opens and checks the file, and gives it an empty table of records.
fn load(staged: &ScratchFile, options: &Options, check: Check) -> Result<Loaded, Error> {
    let loaded = open(staged, options, check)?;

    records::create(&loaded.sql)?;
    // A connection caches statistics, so after a change of them a node that has restarted would
    // plan differently.
    loaded.sql.execute_batch(
        "DELETE FROM _raft; DROP TABLE IF EXISTS sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4",
    )?;
    Ok(loaded)
}

/// Opens the file, and checks that it is intact.
fn open(staged: &ScratchFile, options: &Options, check: Check) -> Result<Loaded, Error> {
    let sql = connection::for_writes(staged.path(), options, Dialect::Stamped)?;
    // A crash discards this file, and it is fsynced before it counts.
    sql.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY")?;
    // SQLite would fill a partial last page with zeros.
    let page_bytes: u64 = sql.query_one("PRAGMA page_size", [], |row| row.get(0))?;
    if !fs::metadata(staged.path())?
        .len()
        .is_multiple_of(page_bytes)
    {
        return Err(Error::rejected("it is truncated within a page"));
    }
    check(&sql)?;

    let is_import = !sql.table_exists(None, "_raft")?;
    Ok(Loaded { sql, is_import })
}
