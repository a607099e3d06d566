//! The rules for migrations in entries of stamp format 1. Logs may still hold such entries, and
//! their results must not change.

use rusqlite::{Connection, OptionalExtension as _};

use crate::error::Error;
use crate::migrations::{Script, history};
use crate::schema::tables;

/// Whether the database only records `script`, and does not run it.
pub(crate) fn has_effect_already(sql: &Connection, script: &Script) -> Result<bool, Error> {
    Ok(script.is_baseline && !tables::is_empty(sql)? && !history::has_run_any(sql)?)
}

/// Rejects any violation of a foreign key, also one that the migration has not caused.
pub(crate) fn check_foreign_keys(sql: &Connection) -> Result<(), Error> {
    const FIRST: &str =
        "SELECT \"table\", parent FROM pragma_foreign_key_check ORDER BY 1, 2 LIMIT 1";

    let violation: Option<(String, String)> =
        sql.query_row(FIRST, [], |row| row.try_into()).optional()?;
    match violation {
        Some((child, parent)) => Err(Error::rejected(format!(
            "FOREIGN KEY constraint failed: a row of {child:?} refers to a missing row of {parent:?}; ON DELETE and ON UPDATE \
             actions do not run in a migration until every member is upgraded from release 0.1.4"
        ))),
        None => Ok(()),
    }
}
