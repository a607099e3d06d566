//! Adopts a database that has tables but no history of migrations, because commands or a different
//! tool created them.
//!
//! Running the first migrations on it would fail or destroy data. So those are only recorded as
//! applied: the ones in the other tool's table, or else the program's *baseline*. The claim is
//! checked against the schema first.

use std::collections::BTreeSet;

use rusqlite::Connection;

use super::fit;
use crate::error::Error;
use crate::migrations::history::{self, History};
use crate::migrations::tools::{self, Listed, Unknown};
use crate::options::Options;
use crate::schema::tables;

/// Writes the history of an imported file, from its migration tool's table or else from the
/// baseline. Rejects a file whose schema contradicts that history.
pub(crate) fn record_import(sql: &Connection, options: &Options) -> Result<(), Error> {
    let scripts = options.migrations.scripts();
    if scripts.is_empty() || tables::is_empty(sql)? || history::exists(sql)? {
        return Ok(());
    }

    let listed = tools::listed(sql, scripts)?;
    let numbers = if listed.numbers.is_empty() {
        checked_baseline(sql, options)?
    } else {
        checked_list(sql, options, listed)?
    };

    sql.execute_batch("BEGIN")?;
    // Even an empty history shows that no later baseline concerns this database.
    history::create(sql)?;
    for script in scripts
        .iter()
        .filter(|script| numbers.contains(&script.number))
    {
        history::add(sql, script, false)?;
    }
    Ok(sql.execute_batch("COMMIT")?)
}

/// The numbers of the scripts whose effect a database already has, although its history may lack
/// them. That happens if commands have created its tables, or if a program without migrations has
/// imported it.
pub(super) fn to_adopt(
    sql: &Connection,
    options: &Options,
    history: &History,
) -> Result<BTreeSet<i64>, Error> {
    if tables::is_empty(sql)? || history::began_with_import(sql)? {
        return Ok(BTreeSet::new());
    }

    let declared = options.migrations.in_baseline();
    let listed = tools::listed(sql, options.migrations.scripts())?;
    let mut numbers = if declared > 0 && !history::exists(sql)? {
        without_history(sql, options, &listed)?
    } else if is_interrupted(sql, options, history)? {
        leading(options, declared)
    } else {
        BTreeSet::new()
    };

    // Such an import may have been ahead of its program.
    numbers.extend(listed.named);
    Ok(numbers)
}

fn checked_list(
    sql: &Connection,
    options: &Options,
    listed: Listed,
) -> Result<BTreeSet<i64>, Error> {
    if let Some(Unknown { table, migration }) = listed.unknown {
        return Err(Error::rejected(format!(
            "its table {table} lists the migration {migration:.100}, which this program lacks: import it with a program that has that \
             script, or correct that row if the script was renamed or withdrawn"
        )));
    }

    if let Some(fact) = fit::contradiction(sql, options, &listed.numbers)? {
        return Err(Error::rejected(format!(
            "the file {fact}, which contradicts the table of its migration tool: correct the file, or drop that table and \
             declare the file's last migration with `Migrations::baseline`"
        )));
    }
    Ok(listed.numbers)
}

fn checked_baseline(sql: &Connection, options: &Options) -> Result<BTreeSet<i64>, Error> {
    let declared = options.migrations.in_baseline();
    let numbers = leading(options, declared);
    let Some(fact) = fit::contradiction(sql, options, &numbers)? else {
        return Ok(numbers);
    };

    let advice = match *fit::matching_counts(sql, options)? {
        [] => "no other number fits either, so correct the file".to_owned(),
        [count] => format!("import it with a program that has {}", call(options, count)),
        [first, .., last] => format!(
            "its schema fits from {} to {}, so import it with a program that names the last migration which it has",
            call(options, first),
            call(options, last)
        ),
    };
    Err(Error::rejected(format!(
        "this program has {}, which does not fit the file, because it {fact}: {advice}",
        call(options, declared)
    )))
}

/// The scripts to adopt for a database without a history. No source is certain: the baseline may
/// have changed since the database got its tables, and commands may have changed them since a tool
/// created them.
fn without_history(
    sql: &Connection,
    options: &Options,
    listed: &Listed,
) -> Result<BTreeSet<i64>, Error> {
    let has_whole_list = !listed.numbers.is_empty() && listed.unknown.is_none();
    if has_whole_list && fit::contradiction(sql, options, &listed.numbers)?.is_none() {
        return Ok(listed.numbers.clone());
    }

    let declared = leading(options, options.migrations.in_baseline());
    let Some(fact) = fit::contradiction(sql, options, &declared)? else {
        return Ok(declared);
    };

    match *fit::matching_counts(sql, options)? {
        // A correct program gets here if its commands have dropped a table, so trust its baseline.
        [] => {
            tracing::warn!(
                file = sql.path(),
                "the database adopts the baseline, but it {fact}"
            );
            Ok(declared)
        }
        [count] => Ok(leading(options, count)),
        [first, .., last] => Err(Error::rejected(format!(
            "the database has no history of migrations, and does not fit the baseline, because it {fact}: its schema fits from {} \
             to {}, so send it one request with a program that names the last migration which it has",
            call(options, first),
            call(options, last)
        ))),
    }
}

/// Whether a baseline was only partly recorded. Stamp format 1 records it with one entry for each
/// script, and may have stopped halfway.
fn is_interrupted(sql: &Connection, options: &Options, history: &History) -> Result<bool, Error> {
    let declared = options.migrations.in_baseline();
    let recorded = leading(options, history.len());
    let is_beginning = (1..declared).contains(&history.len())
        && history.keys().eq(&recorded)
        && history.values().all(|record| !record.has_run);
    if !is_beginning {
        return Ok(false);
    }

    Ok(fit::matching_counts(sql, options)?.contains(&declared)
        && fit::contradiction(sql, options, &recorded)?.is_some())
}

/// The numbers of the first `count` scripts.
fn leading(options: &Options, count: usize) -> BTreeSet<i64> {
    let scripts = options.migrations.scripts().iter();
    scripts.take(count).map(|script| script.number).collect()
}

/// The call that declares a baseline of `count` scripts.
fn call(options: &Options, count: usize) -> String {
    match leading(options, count).last() {
        Some(number) => format!("`Migrations::baseline({number})`"),
        None => "no baseline".to_owned(),
    }
}
