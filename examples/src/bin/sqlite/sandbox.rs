//! Runs SQL that clients have written, within limits that are the same on every node.
//!
//! `raft-sqlite` rejects the SQL that would differ between nodes. An application that writes its own SQL needs no sandbox.

use raft_sqlite::Error;
use raft_sqlite::rusqlite::hooks::{AuthAction, AuthContext};
use raft_sqlite::rusqlite::limits::Limit;
use raft_sqlite::rusqlite::types::ValueRef;
use raft_sqlite::rusqlite::{
    self, Connection, ErrorCode, MAIN_DB, StatementStatus, params_from_iter,
};

use super::json::Statement;

/// A runaway statement would block every node, at every start. A limit of time would differ between the nodes.
const STEPS_MAX: i32 = 10_000_000;
const VALUE_BYTES_MAX: i32 = 1 << 20;
const ROWS_MAX: usize = 10_000;
/// `Connection::prepare` recurses at each semicolon.
const SEMICOLONS_MAX: usize = 99;
/// Longer statements seldom repeat, and would fill the cache.
const CACHED_BYTES_MAX: usize = 1_024;
/// A short text may compile to megabytes, as with nested views.
const COMPILED_BYTES_MAX: i32 = 64 << 10;

/// Converts a value of a result to JSON.
type WriteValue<'a> = &'a dyn Fn(ValueRef<'_>) -> Result<String, Error>;

/// The reason why clients may not do this, if any.
pub(super) fn forbid(context: &AuthContext<'_>) -> Option<&'static str> {
    match context.action {
        AuthAction::Pragma { .. } => Some("pragmas are not supported"),
        AuthAction::Savepoint { .. } => Some("a request is one transaction, without savepoints"),
        _ => None,
    }
}

/// Limits the steps and the values of the statements that `client` runs.
pub(super) fn limited(
    sql: &mut Connection,
    client: impl FnOnce(&Connection) -> Result<String, Error>,
) -> Result<String, Error> {
    let usual_length = sql.set_limit(Limit::SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX)?;
    sql.progress_handler(STEPS_MAX, Some(|| true))?;
    let result = client(sql);
    sql.progress_handler(0, None::<fn() -> bool>)?;
    sql.set_limit(Limit::SQLITE_LIMIT_LENGTH, usual_length)?;
    result
}

/// Returns a JSON list with the rows of each statement.
pub(super) fn run(
    sql: &Connection,
    statements: &[Statement],
    write: WriteValue<'_>,
) -> Result<String, Error> {
    let mut results = Vec::new();
    for (number, statement) in (1..).zip(statements) {
        let name =
            |error: Error| error.context(format!("statement {number} ({:.60})", statement.text));
        results.push(run_one(sql, statement, write).map_err(name)?);
    }
    Ok(list(&results))
}

fn run_one(
    sql: &Connection,
    statement: &Statement,
    write: WriteValue<'_>,
) -> Result<String, Error> {
    if statement.text.matches(';').count() > SEMICOLONS_MAX {
        return Err(Error::rejected(format!(
            "it has more than {SEMICOLONS_MAX} semicolons: send one SQL statement, with its text values as parameters"
        )));
    }

    // Commands are compiled each time, so that their results cannot depend on a node's cache.
    if statement.text.len() > CACHED_BYTES_MAX || !sql.is_readonly(MAIN_DB)? {
        return rows_of(&mut sql.prepare(&statement.text)?, statement, write);
    }

    let mut cached = sql.prepare_cached(&statement.text)?;
    // The steps of earlier runs would count towards the limit.
    cached.reset_status(StatementStatus::VmStep);
    let rows = rows_of(&mut cached, statement, write);

    if cached.get_status(StatementStatus::MemUsed) > COMPILED_BYTES_MAX {
        cached.discard();
    }
    rows
}

fn rows_of(
    prepared: &mut rusqlite::Statement<'_>,
    statement: &Statement,
    write: WriteValue<'_>,
) -> Result<String, Error> {
    let mut rows = prepared.query(params_from_iter(&statement.parameters))?;
    let mut written = Vec::new();
    while let Some(row) = rows.next().map_err(explain)? {
        if written.len() == ROWS_MAX {
            return Err(Error::rejected(
                "it returns more than 10,000 rows: add a LIMIT",
            ));
        }
        // A connection learns of a changed schema only at the first row.
        let columns = 0..row.as_ref().column_count();
        let values = columns.map(|column| write(row.get_ref(column)?));
        written.push(list(&values.collect::<Result<Vec<_>, _>>()?));
    }
    Ok(list(&written))
}

fn explain(error: rusqlite::Error) -> Error {
    match error.sqlite_error_code() {
        Some(ErrorCode::OperationInterrupted) => Error::rejected(format!(
            "interrupted after {STEPS_MAX} steps: split it, or add an index"
        )),
        _ => error.into(),
    }
}

fn list(items: &[String]) -> String {
    let mut list = items.join(",");
    list.reserve_exact(2);
    list.insert(0, '[');
    list + "]"
}
