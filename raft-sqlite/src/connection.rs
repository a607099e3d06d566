//! Opens connections.

use std::path::Path;

use rusqlite::config::DbConfig;
use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, OpenFlags};

use crate::error::Error;
use crate::options::Options;

/// A connection that can write, and has only deterministic functions. It creates a missing file.
pub(crate) fn for_writes(file: &Path, options: &Options) -> Result<Connection, Error> {
    let sql = Connection::open(file)?;
    disable_impure_functions(&sql)?;
    (options.on_connect)(&sql)?;
    sql.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, options.foreign_keys)?;
    // On macOS, fsync leaves the data in the cache of the disk.
    sql.execute_batch("PRAGMA fullfsync = ON; PRAGMA cell_size_check = ON")?;
    Ok(sql)
}

/// A read-only connection. It has opened all files, so a restore that replaces them later does not affect it.
pub(crate) fn for_reads(file: &Path, options: &Options) -> Result<Connection, Error> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let sql = Connection::open_with_flags(file, flags)?;
    sql.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    (options.on_connect)(&sql)?;
    sql.execute_batch("PRAGMA schema_version")?;
    Ok(sql)
}

/// Replaces the functions that depend on the node by ones that fail. An authorizer would miss those in defaults.
fn disable_impure_functions(sql: &Connection) -> Result<(), Error> {
    // The date functions count as deterministic, although they accept 'now' and 'localtime'.
    const IMPURE: &str =
        "SELECT name, max(narg, -1), flags FROM pragma_function_list WHERE type = 's'
        AND (flags & ? = 0 OR name GLOB '*time*' OR name IN ('date', 'julianday', 'unixepoch'))";
    // `sql` must not load its schema before it has its functions.
    let empty = Connection::open_in_memory()?;
    let mut statement = empty.prepare(IMPURE)?;
    let mut functions = statement.query([FunctionFlags::SQLITE_DETERMINISTIC.bits()])?;
    while let Some(function) = functions.next()? {
        let name: String = function.get(0)?;
        // With laxer rules than the original's, `sql` would accept a schema that no other connection can load.
        let arguments = function.get(1)?;
        let flags = FunctionFlags::from_bits_truncate(function.get(2)?);
        let flags = FunctionFlags::SQLITE_UTF8 | (flags & FunctionFlags::SQLITE_DIRECTONLY);
        let reason = format!("{name}() differs between nodes: pass its value as a parameter");
        sql.create_scalar_function(name.as_str(), arguments, flags, move |_| {
            Err::<bool, _>(rusqlite::Error::UserFunctionError(reason.clone().into()))
        })?;
    }
    Ok(())
}
