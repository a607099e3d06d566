//! Keeps `'now'` out of indexes and generated columns, whose values would not match their rows
//! later.
//!
//! SQLite's own date functions know where they are called, and fail there. Ours do not. So after a
//! command that has used `'now'`, those calls are evaluated again for the changed rows, without a
//! date.

use std::collections::BTreeMap;

use rusqlite::Connection;

use super::{calls, tables};
use crate::error::Error;
use crate::functions::dates;
use crate::statements::cached;

/// The calls of date functions in the indexes and generated columns of a schema.
#[derive(Debug)]
pub(crate) struct StoredDates(Vec<StoredDate>);

#[derive(Debug)]
struct StoredDate {
    table: String,
    rowid: Option<&'static str>,
    /// Evaluates the call for every row.
    query: String,
}

/// The rowids that a command has written, by table.
#[derive(Debug, Default)]
pub(crate) struct ChangedRows(BTreeMap<String, Vec<i64>>);

/// With this many changed rows, the whole table is checked.
const ROWS_MAX: usize = 10_000;

impl StoredDates {
    pub(crate) fn read(sql: &Connection) -> Result<Self, Error> {
        const DEFINITIONS: &str = "SELECT tbl_name, type = 'index', sql FROM sqlite_schema WHERE rootpage > 0 AND sql NOT NULL";

        let mut found = Vec::new();
        for definition in sql
            .prepare(DEFINITIONS)?
            .query_map([], |row| row.try_into())?
        {
            let (table, is_index, statement): (String, bool, String) = definition?;

            for call in calls::find(&statement) {
                let is_indexed = is_index && (call.depth > 0 || call.is_in_condition);
                if (is_indexed || call.is_generated) && dates::NAMES.contains(&call.name.as_str()) {
                    let described = tables::describe(sql, &table)?;
                    found.push(StoredDate {
                        table: table.clone(),
                        rowid: described.rowid,
                        query: format!(
                            "SELECT count({}) FROM {} NOT INDEXED",
                            call.text, described.name
                        ),
                    });
                }
            }
        }
        Ok(Self(found))
    }

    /// Checks the `changed` rows, or all rows.
    pub(crate) fn check(
        &self,
        sql: &Connection,
        changed: Option<&ChangedRows>,
    ) -> Result<(), Error> {
        self.0.iter().try_for_each(|stored| {
            stored
                .check(sql, changed)
                .map_err(|error| error.context(format!("table {:?}", stored.table)))
        })
    }
}

impl StoredDate {
    fn check(&self, sql: &Connection, changed: Option<&ChangedRows>) -> Result<(), Error> {
        let rows = changed.and_then(|changed| changed.of(&self.table));
        let Some((rowid, rows)) = self.rowid.zip(rows) else {
            cached(sql, &self.query)?.exists([])?;
            return Ok(());
        };

        for row in rows {
            cached(sql, &format!("{} WHERE {rowid} = ?", self.query))?.exists([row])?;
        }
        Ok(())
    }
}

impl ChangedRows {
    pub(crate) fn add(&mut self, table: &str, rowid: i64) {
        let rows = self.0.entry(table.to_owned()).or_default();
        if rows.len() < ROWS_MAX {
            rows.push(rowid);
        }
    }

    /// `None` if there are too many.
    fn of(&self, table: &str) -> Option<&[i64]> {
        let rows = self.0.get(table).map(Vec::as_slice).unwrap_or_default();
        (rows.len() < ROWS_MAX).then_some(rows)
    }
}
