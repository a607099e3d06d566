//! Checks that a database is intact, and that it can be replicated.

use std::collections::BTreeSet;

use rusqlite::{Connection, ffi};

use crate::error::Error;
use crate::guard::rules::{MODULES, OTHER_MODULE};
use crate::options::Options;
use crate::schema::{features, tables};
use crate::statements::{is_among, reject_table};

pub(crate) const LARGEST_ROWID: &str =
    "the largest rowid, 2^63 - 1, is not allowed, because later ones would be random";

/// Reads every page, and compares each index with its table.
///
/// Errors that valid SQL can cause are not corruption, because all members would then be corrupt at
/// once. Those are a value that violates a constraint, a schema expression that fails, and a
/// full-text index that does not match its content. SQLite checks all pages before it evaluates any
/// of them.
pub(crate) fn integrity(sql: &Connection) -> Result<(), Error> {
    without_check_constraints(sql, || run_integrity_check(sql, "PRAGMA integrity_check"))
}

/// A quick check, for a file whose full [`integrity`] check runs in a different step or on a
/// different member. Reads every page, but does not compare the indexes with their tables, which
/// takes nearly all the time.
///
/// It also finds a function or a collation of the schema that this program lacks. It fails only if
/// the whole check does.
pub(crate) fn structure(sql: &Connection) -> Result<(), Error> {
    let checked = without_check_constraints(sql, || {
        sql.prepare("PRAGMA integrity_check")?;
        run_integrity_check(sql, "PRAGMA quick_check")
    });

    // The whole check ends at an expression that fails, so it may have accepted what follows.
    checked.or_else(|_| integrity(sql))
}

fn without_check_constraints(
    sql: &Connection,
    check: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    sql.execute_batch("PRAGMA ignore_check_constraints = ON")?;
    let checked = check();
    sql.execute_batch("PRAGMA ignore_check_constraints = OFF")?;
    checked
}

/// Fails if `ALTER TABLE` has changed the meaning of an index. That happens if the index has a text
/// in double quotes, and the table gets a column of that name.
pub(crate) fn altered_indexes(sql: &Connection, altered: &BTreeSet<String>) -> Result<(), Error> {
    // The column -2 is an expression, and `hidden` marks a generated column.
    const COMPUTED: &str = "SELECT DISTINCT tbl_name FROM sqlite_schema AS own,
            pragma_index_list(own.name) AS list, pragma_index_info(list.name) AS part
        WHERE own.type = 'table'
        AND (list.partial OR part.cid = -2 OR part.cid IN (SELECT cid FROM pragma_table_xinfo(own.name) WHERE hidden))";

    if altered.is_empty() {
        return Ok(());
    }
    let mut has_renamed = false;
    for table in altered {
        has_renamed |= !sql.table_exists(None, table.as_str())?;
    }

    let computed: Vec<String> = sql
        .prepare(COMPUTED)?
        .query_map([], |row| row.get(0))?
        .collect::<Result<_, _>>()?;
    computed
        .iter()
        .filter(|table| has_renamed || altered.contains(*table))
        .try_for_each(|table| {
            run_integrity_check(
                sql,
                &format!("PRAGMA integrity_check({})", tables::quote(table)),
            )
        })
}

fn run_integrity_check(sql: &Connection, pragma: &str) -> Result<(), Error> {
    const HARMLESS: [&str; 4] = [
        " value in ",
        "CHECK constraint failed",
        "FTS5 table",
        "fts5: ",
    ];

    let mut check = sql.prepare(pragma)?;
    for finding in check.query_map([], |row| row.get::<_, String>(0))? {
        match finding.map_err(Error::from) {
            Ok(text) if text == "ok" || HARMLESS.iter().any(|part| text.contains(part)) => {}
            Ok(text) => {
                let first = text.lines().find(|line| !line.starts_with("***"));
                let detail = format!("the integrity check has failed: {}", first.unwrap_or(&text));
                let code = ffi::Error::new(ffi::SQLITE_CORRUPT);
                return Err(rusqlite::Error::SqliteFailure(code, Some(detail)).into());
            }
            Err(Error::Rejected(_)) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Rejects a database with something that no command could have created.
pub(crate) fn replicable(sql: &Connection, options: &Options) -> Result<(), Error> {
    const VIRTUAL: &str =
        "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND ifnull(rootpage, 0) = 0";
    for table in sql.prepare(VIRTUAL)?.query_map([], |row| row.try_into())? {
        let (name, definition): (String, String) = table?;
        if !is_among(features::module_of(&definition), &MODULES) {
            return Err(Error::rejected(format!(
                "table {name:?}: {OTHER_MODULE}: drop it"
            )));
        }
    }

    for table in tables::list(sql)? {
        let name = table.name;
        let Some(rowid) = table.rowid else { continue };
        let mut largest = sql.prepare(&format!("SELECT 1 FROM {name} WHERE {rowid} = ?"))?;
        if largest.exists([i64::MAX])? {
            return Err(Error::rejected(format!("table {name}: {LARGEST_ROWID}")));
        }
    }
    sequences(sql)?;
    foreign_keys(sql, options)
}

/// Rejects a random name. `CREATE TABLE .. AS` calls repeated columns `id:1` to `id:4`, and draws
/// the further numbers.
pub(crate) fn column_names(sql: &Connection, created: &BTreeSet<String>) -> Result<(), Error> {
    for table in created {
        let mut names = Vec::new();
        sql.pragma(None, "table_info", table, |column| {
            names.push(column.get::<_, String>("name")?.to_ascii_lowercase());
            Ok(())
        })?;

        let is_random = |(stem, number): (&str, &str)| {
            number.parse().is_ok_and(|number: u32| number > 99)
                && names.contains(&format!("{stem}:4"))
        };
        if names
            .iter()
            .filter_map(|name| name.rsplit_once(':'))
            .any(is_random)
        {
            return Err(Error::rejected(format!(
                "table {table:?}: a sixth column of the same name gets a random one: name it with AS"
            )));
        }
    }
    Ok(())
}

/// Rejects an exhausted `AUTOINCREMENT`. The next insert would fail like a full disk, and so stop
/// every member.
pub(crate) fn sequences(sql: &Connection) -> Result<(), Error> {
    const EXHAUSTED: &str =
        "SELECT name FROM sqlite_sequence WHERE CAST(seq AS INTEGER) = 0x7fffffffffffffff";
    if !sql.table_exists(None, "sqlite_sequence")? {
        return Ok(());
    }
    reject_table(
        sql,
        EXHAUSTED,
        "AUTOINCREMENT must stay below the largest rowid",
    )
}

/// Rejects the foreign keys that could fail a whole batch instead of one command.
pub(crate) fn foreign_keys(sql: &Connection, options: &Options) -> Result<(), Error> {
    const ON_RECORDS: &str =
        "SELECT name FROM sqlite_schema, pragma_foreign_key_list(name) AS parent
        WHERE type = 'table' AND lower(parent.\"table\") = '_raft'";
    if !options.foreign_keys {
        return Ok(());
    }
    reject_table(sql, ON_RECORDS, "a foreign key must not refer to _raft")
}
