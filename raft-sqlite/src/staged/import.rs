//! Rejects the import of a database to which commands could not write, for example because a
//! trigger calls a missing function. Otherwise the import would succeed, and every later write to
//! that table would fail.

use rusqlite::Connection;

use crate::connection::Dialect;
use crate::error::Error;
use crate::execution::runner::Runner;
use crate::execution::{plan, spill};
use crate::functions::dates;
use crate::functions::moment::Moment;
use crate::guard::rules::Origin;
use crate::options::Options;
use crate::schema::calls::{self, Call};
use crate::schema::tables;
use crate::statements::is_among;

/// Tries the migrations, and prepares each kind of write to each table. Nothing is committed.
pub(super) fn check_writable(sql: Connection, options: &Options) -> Result<(), Error> {
    // A migration may rewrite whole tables, whose former pages must not stay in memory.
    sql.execute_batch("PRAGMA journal_mode = DELETE")?;

    let mut runner = Runner::new(sql, options, Dialect::Stamped)?;
    spill::during(&mut runner, |runner| {
        runner.begin()?;
        try_writes(runner)?;
        Ok(runner.sql.execute_batch("ROLLBACK")?)
    })
}

fn try_writes(runner: &mut Runner) -> Result<(), Error> {
    const ADVICE: &str = "if the file has a migration already, list that in the table of its tool, or without such a table declare it with `Migrations::baseline`";

    let moment = Moment::now()?;
    runner
        .attempt(&|runner| plan::apply_missing(runner, moment))?
        .map_err(|reason| Error::rejected(format!("{:.500}: {ADVICE}", reason.to_string())))?;

    check_calls(&runner.sql)?;
    for table in writable_tables(&runner.sql)? {
        let writes = writes_to(&runner.sql, &table)?;
        runner
            .guarded(Origin::Command, None, |sql| {
                Ok(writes
                    .iter()
                    .try_for_each(|write| sql.prepare(write).map(drop))?)
            })
            .map_err(|error| {
                error.context(format!("commands could not write to the table {table:?}"))
            })?;
    }
    Ok(())
}

fn writable_tables(sql: &Connection) -> Result<Vec<String>, Error> {
    const TABLES: &str = "SELECT name FROM pragma_table_list JOIN sqlite_schema AS own USING (name)
        WHERE schema = 'main' AND own.type = 'table' AND pragma_table_list.type != 'shadow'
        AND name NOT GLOB 'sqlite_*' AND name NOT IN ('_raft', '_raft_migrations') AND sql NOT LIKE '%USING%fts5vocab%'
        ORDER BY name";
    Ok(sql
        .prepare(TABLES)?
        .query_map([], |row| row.get(0))?
        .collect::<Result<_, _>>()?)
}

/// Statements that together need every default, constraint and trigger of the table.
fn writes_to(sql: &Connection, table: &str) -> Result<[String; 3], Error> {
    let mut assignments = Vec::new();
    sql.pragma(None, "table_info", table, |column| {
        assignments.push(format!(
            "{} = NULL",
            tables::quote(&column.get::<_, String>("name")?)
        ));
        Ok(())
    })?;

    let table = tables::quote(table);
    Ok([
        format!("INSERT INTO {table} DEFAULT VALUES"),
        format!("UPDATE {table} SET {}", assignments.join(", ")),
        format!("DELETE FROM {table}"),
    ])
}

/// Finds the calls that fail only when they are evaluated.
fn check_calls(sql: &Connection) -> Result<(), Error> {
    const DEFINITIONS: &str =
        "SELECT type, name, sql FROM sqlite_schema WHERE type IN ('table', 'trigger')";

    for definition in sql
        .prepare(DEFINITIONS)?
        .query_map([], |row| row.try_into())?
    {
        let (kind, name, statement): (String, String, String) = definition?;
        for call in calls::find(&statement) {
            if let Some(reason) = objection(&call) {
                return Err(Error::rejected(format!(
                    "{kind} {name:?} calls {}: {reason}",
                    call.text
                )));
            }
        }
    }
    Ok(())
}

fn objection(call: &Call<'_>) -> Option<&'static str> {
    const OF_NODE: [&str; 5] = [
        "sqlite_compileoption_get",
        "sqlite_compileoption_used",
        "sqlite_source_id",
        "sqlite_version",
        "total_changes",
    ];

    if is_among(&call.name, &OF_NODE) {
        return Some("its result differs between nodes");
    }
    if !is_among(&call.name, &dates::NAMES) {
        return None;
    }

    let compact: String = calls::tokens(call.text).map(|(_, token)| token).collect();
    let compact = compact
        .to_ascii_lowercase()
        .replace('"', "'")
        .replace("'now','utc'", "");
    (compact.contains(",'localtime'") || compact.contains(",'utc'")).then_some(dates::TIME_ZONE)
}
