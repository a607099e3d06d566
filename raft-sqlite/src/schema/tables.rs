//! Lists the user's tables with their stored columns and rowids, for code that must visit every
//! row, such as the digest.

use rusqlite::Connection;

use crate::error::Error;
use crate::statements::cached;

/// A table. All names are quoted for use in SQL.
pub(crate) struct Table {
    pub(crate) name: String,
    /// A name of the rowid. `None` if the table has no rowid, or columns have taken all of its
    /// names.
    pub(crate) rowid: Option<&'static str>,
    /// The columns whose values are stored.
    pub(crate) columns: Vec<String>,
}

/// The value of `hidden` in `PRAGMA table_xinfo` for a column that is computed when it is read.
pub(crate) const VIRTUAL_COLUMN: u8 = 2;

/// All stored tables except the library's, ordered by name.
pub(crate) fn list(sql: &Connection) -> Result<Vec<Table>, Error> {
    const NAMES: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 AND name != '_raft' ORDER BY name";
    let mut names = sql.prepare(NAMES)?;
    let names = names.query_map([], |row| row.get::<_, String>(0))?;
    names.map(|name| describe(sql, &name?)).collect()
}

pub(crate) fn describe(sql: &Connection, table: &str) -> Result<Table, Error> {
    let mut rowid_names = vec!["rowid", "_rowid_", "oid"];
    let mut columns = Vec::new();
    sql.pragma(None, "table_xinfo", table, |column| {
        let name: String = column.get("name")?;
        rowid_names.retain(|rowid| !name.eq_ignore_ascii_case(rowid));
        if column.get::<_, u8>("hidden")? != VIRTUAL_COLUMN {
            columns.push(quote(&name));
        }
        Ok(())
    })?;
    // Only a table `WITHOUT ROWID` is an index too.
    sql.pragma(None, "index_info", table, |_| {
        rowid_names.clear();
        Ok(())
    })?;
    Ok(Table {
        name: quote(table),
        rowid: rowid_names.first().copied(),
        columns,
    })
}

pub(crate) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Whether the user has created no table yet.
pub(crate) fn is_empty(sql: &Connection) -> Result<bool, Error> {
    const ANY: &str = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name NOT IN ('_raft', '_raft_migrations')";
    Ok(!cached(sql, ANY)?.exists([])?)
}

pub(crate) fn has_virtual(sql: &Connection) -> Result<bool, Error> {
    const ANY: &str =
        "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND ifnull(rootpage, 0) = 0";
    Ok(cached(sql, ANY)?.exists([])?)
}
