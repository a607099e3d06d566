//! Runs the statements of migration scripts.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::{Batch, Connection, OptionalExtension as _, Statement};

use super::diesel::ManageUpdatedAt;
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
    /// It turns the actions of foreign keys on or off for the statements that change rows. So `DROP TABLE` never cascades.
    Followed,
}

/// The role of a statement for foreign keys.
enum Role {
    SetsKeys { are_on: bool },
    ChangesRows,
    Other,
}

/// Leaves the check of the foreign keys to the caller.
pub(super) fn run(
    runner: &mut Runner,
    scripts: &[&str],
    moment: Moment,
    key_pragma: KeyPragma,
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
            run_script(sql, script, &diesel, key_pragma)?;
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
) -> Result<(), Error> {
    let mut statements = Batch::new(sql, script);
    let mut has_keys = false;

    // Returns `false` at the end of the script.
    let mut run_next = || -> Result<bool, Error> {
        let Some(mut statement) = statements.next()? else {
            return Ok(false);
        };

        match role_of(&statement) {
            Role::SetsKeys { are_on } => has_keys = are_on && key_pragma == KeyPragma::Followed,
            Role::ChangesRows if has_keys => {
                // SQLite prepares the statement again after this.
                set_keys(sql, true)?;
                run_statement(&mut statement)?;
                set_keys(sql, false)?;
            }
            Role::ChangesRows | Role::Other => run_statement(&mut statement)?,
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

    let is_key_pragma = first.eq_ignore_ascii_case("pragma")
        && words
            .next()
            .is_some_and(|name| name.eq_ignore_ascii_case("foreign_keys"));
    match words.next() {
        Some(value) if is_key_pragma => Role::SetsKeys {
            are_on: is_among(value, &["on", "true", "yes"])
                || value.parse().is_ok_and(|number: u8| number > 0),
        },
        _ => Role::Other,
    }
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
