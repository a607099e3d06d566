//! The table `_raft`, which holds the applied index and the sessions. It is written in the same
//! transaction as the user's data, so the two always match after a crash.

use raft_core::typed::Records;
use rusqlite::Connection;

use crate::error::Error;
use crate::statements::cached;

/// The keys and values of all records.
pub(crate) type All = Vec<(u64, Vec<u8>)>;

/// This text is stored in the schema, and tells the table from a user's table of the same name.
const CREATE: &str = "CREATE TABLE _raft(key INTEGER PRIMARY KEY, value BLOB)";

/// Creates the table if it is missing.
pub(crate) fn create(sql: &Connection) -> Result<(), Error> {
    const FIND: &str = "SELECT group_concat(sql) FROM sqlite_schema WHERE '_raft' IN (lower(name), lower(tbl_name))";
    let found: Option<String> = sql.query_one(FIND, [], |row| row.get(0))?;
    match found.as_deref() {
        None => Ok(sql.execute_batch(CREATE)?),
        Some(CREATE) => Ok(()),
        Some(_) => Err(Error::rejected(
            "the schema uses the name _raft, which belongs to the library: rename that object",
        )),
    }
}

pub(crate) fn read(sql: &Connection) -> Result<All, Error> {
    Ok(read_up_to(sql, usize::MAX)?.unwrap_or_default())
}

/// `None` if the values have more than `bytes_max` together.
pub(crate) fn read_up_to(sql: &Connection, bytes_max: usize) -> Result<Option<All>, Error> {
    let mut select = sql.prepare("SELECT key, value FROM _raft")?;
    let mut records = Vec::new();
    let mut bytes = 0;

    for record in select.query_map([], |row| row.try_into())? {
        let (key, value): (u64, Vec<u8>) = record?;
        bytes += value.len();
        if bytes > bytes_max {
            return Ok(None);
        }
        records.push((key, value));
    }
    Ok(Some(records))
}

pub(crate) fn write(sql: &Connection, records: Records) -> Result<(), Error> {
    let mut replace = cached(sql, "REPLACE INTO _raft VALUES (?, ?)")?;
    for (key, value) in records {
        match value {
            Some(value) => replace.execute((key, value))?,
            None => cached(sql, "DELETE FROM _raft WHERE key = ?")?.execute([key])?,
        };
    }
    Ok(())
}

/// Sets `last_insert_rowid()` to 0 and `changes()` to 1, as the end of each batch does when it
/// writes the record 0.
pub(crate) fn reset_counters(sql: &Connection) -> Result<(), Error> {
    if sql.last_insert_rowid() != 0 || sql.changes() != 1 {
        cached(
            sql,
            "REPLACE INTO _raft VALUES (0, (SELECT value FROM _raft WHERE key = 0))",
        )?
        .execute([])?;
    }
    Ok(())
}

/// Sets `last_insert_rowid()` and `changes()` to 0.
pub(crate) fn clear_counters(sql: &Connection) -> Result<(), Error> {
    if sql.last_insert_rowid() != 0 {
        reset_counters(sql)?;
    }

    cached(sql, "DELETE FROM _raft WHERE key = -1")?.execute([])?;
    Ok(())
}
