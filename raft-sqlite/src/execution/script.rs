//! Runs a migration script statement by statement.
//!
//! Scripts from other tools switch foreign keys on and off, which SQLite ignores inside a
//! transaction. So this module emulates `PRAGMA foreign_keys`. After each script it resets the
//! settings and drops temporary objects, so that nothing stays on the connection.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::{Batch, Connection, OptionalExtension as _, Statement};

use super::diesel::ManageUpdatedAt;
use super::key_check::{KeyCheck, Reach};
use super::runner::Runner;
use crate::error::Error;
use crate::functions::moment::Moment;
use crate::guard::rules::{MIGRATION_SETTINGS, Origin};
use crate::schema::{calls, tables};
use crate::statements::{is_among, pragma};

/// The effect of `PRAGMA foreign_keys` in a script. Each script begins with foreign keys off.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyPragma {
    /// None, as in stamp format 1.
    Ignored,
    /// It turns the actions of foreign keys on or off for the statements that change rows. So
    /// `DROP TABLE` never cascades.
    Followed,
}

/// The role of a statement for foreign keys.
enum Role {
    SetsKeys {
        are_on: bool,
    },
    ChangesRows,
    /// It adds a column without a reference, or an index that is not unique. No foreign key can
    /// depend on either.
    AddsNoKey,
    Other,
}

/// Runs the scripts. It reports each statement to `key_check`, and the caller gets the verdict from
/// that.
pub(super) fn run(
    runner: &mut Runner,
    scripts: &[&str],
    moment: Moment,
    key_pragma: KeyPragma,
    mut key_check: Option<&mut KeyCheck>,
) -> Result<(), Error> {
    let settings: Vec<i64> = MIGRATION_SETTINGS
        .iter()
        .map(|name| pragma(&runner.sql, name))
        .collect::<Result<_, _>>()?;
    let reset_settings = |sql: &Connection| {
        let mut all = MIGRATION_SETTINGS.into_iter().zip(&settings);
        all.try_for_each(|(name, value)| sql.pragma_update(None, name, value))
    };

    set_keys(&runner.sql, false)?;
    // A violation then fails no statement, and turning this off forgets it.
    runner.sql.execute_batch("PRAGMA defer_foreign_keys = ON")?;
    let diesel = ManageUpdatedAt::register(&runner.sql)?;

    let result = runner.guarded(Origin::Migration, Some(moment), |sql| {
        for script in scripts {
            reset_settings(sql)?;
            run_script(sql, script, &diesel, key_pragma, key_check.as_deref_mut())?;
            drop_local_objects(sql)?;
        }
        Ok(())
    });

    ManageUpdatedAt::remove(&runner.sql)?;
    runner
        .sql
        .execute_batch("PRAGMA defer_foreign_keys = OFF")?;
    set_keys(&runner.sql, runner.options.foreign_keys)?;
    reset_settings(&runner.sql)?;
    result
}

fn run_script(
    sql: &Connection,
    script: &str,
    diesel: &ManageUpdatedAt,
    key_pragma: KeyPragma,
    mut key_check: Option<&mut KeyCheck>,
) -> Result<(), Error> {
    let mut statements = Batch::new(sql, script);
    let mut has_keys = false;

    // Returns `false` at the end of the script.
    let mut run_next = || -> Result<bool, Error> {
        let Some(mut statement) = statements.next()? else {
            return Ok(false);
        };

        let role = role_of(&statement);
        if let Some(check) = &mut key_check {
            let reach = match role {
                Role::SetsKeys { .. } | Role::AddsNoKey => Reach::NoTable,
                // The guard has not seen the actions of the foreign keys yet.
                Role::ChangesRows if has_keys => Reach::AnyTable,
                Role::ChangesRows | Role::Other => Reach::ObservedTables,
            };
            check.before_statement(sql, reach)?;
        }

        match role {
            Role::SetsKeys { are_on } => has_keys = are_on && key_pragma == KeyPragma::Followed,
            Role::ChangesRows if has_keys => {
                // SQLite prepares the statement again after this.
                set_keys(sql, true)?;
                run_statement(&mut statement)?;
                set_keys(sql, false)?;
            }
            Role::ChangesRows | Role::AddsNoKey | Role::Other => run_statement(&mut statement)?,
        }

        diesel.create_triggers(sql)?;
        Ok(true)
    };

    let mut number = 1;
    while run_next().map_err(|error| error.context(format!("statement {number}")))? {
        number += 1;
    }
    Ok(())
}

fn run_statement(statement: &mut Statement<'_>) -> Result<(), Error> {
    match statement.query([])?.map(|_| Ok(())).count() {
        Ok(_) => Ok(()),
        // Each commit frees pages anyway. The authorizer is not asked about this statement.
        Err(rusqlite::Error::SqliteFailure(_, Some(text)))
            if text == "cannot VACUUM from within a transaction" =>
        {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

fn role_of(statement: &Statement<'_>) -> Role {
    const WRITES: [&str; 5] = ["delete", "insert", "replace", "update", "with"];

    let text = statement.expanded_sql().unwrap_or_default();
    let mut words = calls::tokens(&text)
        .map(|(_, token)| token.trim_matches(['"', '\'', '`', '[', ']', '\u{feff}']))
        .filter(|word| !is_among(word, &["", ";", "main", ".", "=", "(", "+"]));

    let first = words.next().unwrap_or_default();
    if is_among(first, &WRITES) {
        return Role::ChangesRows;
    }

    let second = words.next().unwrap_or_default();
    let begins_with =
        |verb, subject| first.eq_ignore_ascii_case(verb) && second.eq_ignore_ascii_case(subject);
    if begins_with("create", "index")
        || (begins_with("alter", "table") && adds_without_reference(&text))
    {
        return Role::AddsNoKey;
    }

    let is_key_pragma = begins_with("pragma", "foreign_keys");
    match words.next() {
        Some(value) if is_key_pragma => Role::SetsKeys {
            are_on: is_among(value, &["on", "true", "yes"])
                || value.parse().is_ok_and(|number: u8| number > 0),
        },
        _ => Role::Other,
    }
}

/// `ADD` is reserved, so without quotes it is never a name.
fn adds_without_reference(alter_table: &str) -> bool {
    let text = alter_table.to_ascii_lowercase();
    calls::tokens(&text).any(|(_, token)| token == "add") && !text.contains("references")
}

/// Unlike the pragma, this works within a transaction.
fn set_keys(sql: &Connection, are_on: bool) -> Result<(), Error> {
    sql.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, are_on)?;
    Ok(())
}

/// Drops the temporary objects, and the empty tables of a skipped `ANALYZE`.
fn drop_local_objects(sql: &Connection) -> Result<(), Error> {
    const FIRST: &str = "SELECT type, name FROM sqlite_temp_schema ORDER BY rowid";

    while let Some((kind, name)) = sql
        .query_row(FIRST, [], |row| <(String, String)>::try_from(row))
        .optional()?
    {
        sql.execute_batch(&format!("DROP {kind} temp.{}", tables::quote(&name)))?;
    }
    Ok(sql.execute_batch("DROP TABLE IF EXISTS sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4")?)
}
