//! Applies the script of a migration.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::{Batch, Connection, OptionalExtension as _};

use super::diesel::ManageUpdatedAt;
use super::runner::Runner;
use crate::error::Error;
use crate::functions::moment::Moment;
use crate::guard::rules::{MIGRATION_SETTINGS, Origin};
use crate::migrations::{Script, history};
use crate::schema::tables;
use crate::statements::pragma;

/// Does nothing if the database has the migration, because several members may propose it.
pub(crate) fn apply(runner: &mut Runner, script: &Script, moment: Moment) -> Result<(), Error> {
    if history::contains(&runner.sql, script.number)? {
        return Ok(());
    }

    runner.needs_whole_rollback = true;
    let has_effect_already = script.is_baseline
        && !tables::is_empty(&runner.sql)?
        && !history::has_run_any(&runner.sql)?;
    if !has_effect_already {
        run_without_foreign_keys(runner, &script.sql, moment)?;
        if runner.options.foreign_keys {
            check_foreign_keys(&runner.sql)?;
        }
    }

    history::add(&runner.sql, script, !has_effect_already)?;
    runner.refresh()
}

fn run_without_foreign_keys(
    runner: &mut Runner,
    script: &str,
    moment: Moment,
) -> Result<(), Error> {
    let settings: Vec<i64> = MIGRATION_SETTINGS
        .iter()
        .map(|name| pragma(&runner.sql, name))
        .collect::<Result<_, _>>()?;
    // Unlike the pragma, this works within a transaction.
    runner
        .sql
        .set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false)?;

    let diesel = ManageUpdatedAt::register(&runner.sql)?;
    let result = runner.guarded(Origin::Migration, Some(moment), |sql| {
        run_script(sql, script, &diesel)?;
        drop_local_objects(sql)
    });

    ManageUpdatedAt::remove(&runner.sql)?;
    runner.sql.set_db_config(
        DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY,
        runner.options.foreign_keys,
    )?;
    for (name, value) in MIGRATION_SETTINGS.into_iter().zip(settings) {
        runner.sql.pragma_update(None, name, value)?;
    }
    result
}

fn run_script(sql: &Connection, script: &str, diesel: &ManageUpdatedAt) -> Result<(), Error> {
    let mut statements = Batch::new(sql, script);
    let mut number = 1;
    while run_next(&mut statements).map_err(|error| error.context(format!("statement {number}")))? {
        diesel
            .create_triggers(sql)
            .map_err(|error| error.context(format!("statement {number}")))?;
        number += 1;
    }
    Ok(())
}

/// Returns `false` at the end of the script.
fn run_next(statements: &mut Batch<'_, '_>) -> Result<bool, Error> {
    let Some(mut statement) = statements.next()? else {
        return Ok(false);
    };

    match statement.query([])?.map(|_| Ok(())).count() {
        Ok(_) => Ok(true),
        // Each commit frees pages anyway. The authorizer is not asked about this statement.
        Err(rusqlite::Error::SqliteFailure(_, Some(text)))
            if text == "cannot VACUUM from within a transaction" =>
        {
            Ok(true)
        }
        Err(error) => Err(error.into()),
    }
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

fn check_foreign_keys(sql: &Connection) -> Result<(), Error> {
    const FIRST: &str =
        "SELECT \"table\", parent FROM pragma_foreign_key_check ORDER BY 1, 2 LIMIT 1";

    let violation: Option<(String, String)> =
        sql.query_row(FIRST, [], |row| row.try_into()).optional()?;
    match violation {
        Some((child, parent)) => Err(Error::rejected(format!(
            "FOREIGN KEY constraint failed: a row of {child:?} refers to a missing row of {parent:?}; ON DELETE and ON UPDATE \
             actions do not run in a migration, so the script must delete or update such rows itself"
        ))),
        None => Ok(()),
    }
}
