//! Loads a snapshot, a backup or an imported file beside the database.

use std::fs;
use std::io::Read;

use raft_core::checkpoint::{ScratchDirectory, ScratchFile};
use raft_core::typed::Records;
use rusqlite::Connection;

use crate::error::Error;
use crate::options::Options;
use crate::{check, connection, records};

const MAGIC: &[u8] = b"SQLite format 3\0";

/// Shows that `from` can become the state, and leaves nothing behind.
pub(crate) fn try_out(
    scratch: &ScratchDirectory,
    options: &Options,
    from: &mut dyn Read,
) -> Result<(), Error> {
    let staged = copy(scratch, from)?;
    let sql = load(&staged, options)?;
    check::replicable(&sql, options)
}

/// Makes a database file with the state of `from`, and these records.
pub(crate) fn prepare(
    scratch: &ScratchDirectory,
    options: &Options,
    from: &mut dyn Read,
    records: Records,
) -> Result<ScratchFile, Error> {
    let staged = copy(scratch, from)?;
    let sql = load(&staged, options)?;
    sql.execute_batch("BEGIN")?;
    records::write(&sql, records)?;
    sql.execute_batch("COMMIT")?;
    drop(sql);
    Ok(staged)
}

fn copy(scratch: &ScratchDirectory, from: &mut dyn Read) -> Result<ScratchFile, Error> {
    let mut magic = Vec::new();
    from.take(MAGIC.len() as u64).read_to_end(&mut magic)?;
    if magic != MAGIC {
        return Err(Error::rejected(
            "it is not a SQLite database: decompress or decrypt it, and load a SQL dump with sqlite3",
        ));
    }
    Ok(scratch.copy_of(&mut MAGIC.chain(from))?)
}

/// Opens and checks the file, and gives it an empty table of records.
fn load(staged: &ScratchFile, options: &Options) -> Result<Connection, Error> {
    let sql = connection::for_writes(staged.path(), options)?;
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
    check::integrity(&sql)?;
    records::create(&sql)?;
    // A connection caches statistics, so after a change of them a node that has restarted would plan differently.
    sql.execute_batch(
        "DELETE FROM _raft; DROP TABLE IF EXISTS sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4",
    )?;
    Ok(sql)
}
