//! Decides which migrations a database has already, if commands or a different tool have created its tables.

use std::path::Path;
use std::slice;

use rusqlite::Connection;

use super::migration;
use super::runner::Runner;
use crate::connection::{self, Dialect};
use crate::error::Error;
use crate::functions::moment::Moment;
use crate::migrations::history::{self, History};
use crate::migrations::schemas::{Fit, Schemas};
use crate::migrations::{Script, tools};
use crate::options::Options;
use crate::records;
use crate::schema::tables;
use crate::stamp::Migration;

/// The number of leading scripts that the database must record, and must not run.
pub(super) fn to_adopt(
    sql: &Connection,
    options: &Options,
    history: &History,
) -> Result<usize, Error> {
    let declared = options.migrations.in_baseline();
    let scripts = options.migrations.scripts().iter();
    let recorded = scripts
        .take_while(|script| history.contains_key(&script.number))
        .count();
    if recorded >= declared || tables::is_empty(sql)? || history::has_run_any(sql)? {
        return Ok(0);
    }

    let counts = fit(sql, options)?.map(|fit| fit.counts).unwrap_or_default();
    if history.is_empty() {
        // The baseline may have changed for a later import, before the first request to this database.
        return Ok(nearest(&counts, declared).unwrap_or(declared));
    }

    // A baseline is recorded once. But the first format takes an entry for each script, and may have been interrupted.
    let is_interrupted = counts.contains(&declared) && !counts.contains(&recorded);
    Ok(if is_interrupted { declared } else { 0 })
}

/// Rejects the import of `file`, which `sql` has opened, if it has more or fewer migrations than the baseline.
pub(crate) fn check_import(sql: &Connection, file: &Path, options: &Options) -> Result<(), Error> {
    let scripts = options.migrations.scripts();
    if scripts.is_empty() || tables::is_empty(sql)? || !history::read(sql)?.is_empty() {
        return Ok(());
    }
    let Some(Fit { counts, lacked }) = fit(sql, options)? else {
        return Ok(());
    };

    let declared = options.migrations.in_baseline();
    let repeated = nearest(&counts, declared).and_then(|count| scripts.get(declared..count));
    if let Some(repeated) = repeated
        && change_nothing(file, options, repeated)?
    {
        return Ok(());
    }

    let baseline = |count: usize| match count.checked_sub(1).and_then(|last| scripts.get(last)) {
        Some(script) => format!("`Migrations::baseline({})`", script.number),
        None => "no baseline".to_owned(),
    };
    let advice = match counts.as_slice() {
        [] => "no other number fits either, so correct the file".to_owned(),
        [count] => format!("import it with a program that has {}", baseline(*count)),
        [first, .., last] => format!(
            "its schema fits from {} to {}, so import it with a program that names the last migration which it has",
            baseline(*first),
            baseline(*last)
        ),
    };
    let detail = lacked.map(|part| format!(", because it lacks {part}"));
    Err(Error::rejected(format!(
        "this program has {}, which does not fit the file{}: {advice}",
        baseline(declared),
        detail.unwrap_or_default()
    )))
}

/// `None` if the baseline cannot run on an empty database, so that there is nothing to compare.
fn fit(sql: &Connection, options: &Options) -> Result<Option<Fit>, Error> {
    let migrations = &options.migrations;
    let Some(mut fit) = schemas(options)?.fit(sql, migrations.in_baseline())? else {
        return Ok(None);
    };

    // Only the tool's own history shows a migration that has changed nothing but rows.
    let last = tools::last_number(sql)?;
    let scripts = migrations.scripts();
    if let Some(position) = scripts.iter().position(|it| Some(it.number) == last)
        && (fit.counts.is_empty() || fit.counts.contains(&(position + 1)))
    {
        fit.counts = vec![position + 1];
    }
    Ok(Some(fit))
}

fn nearest(counts: &[usize], declared: usize) -> Option<usize> {
    let counts = counts.iter().copied();
    counts.min_by_key(|count| count.abs_diff(declared))
}

/// Runs the migrations on an empty database in memory, once for all databases of the program.
fn schemas(options: &Options) -> Result<&Schemas, Error> {
    if let Some(schemas) = options.migrations.schemas.get() {
        return Ok(schemas);
    }

    let sql = connection::for_writes(Path::new(":memory:"), options, Dialect::Stamped)?;
    records::create(&sql)?;
    let mut runner = Runner::new(sql, options, Dialect::Stamped)?;
    runner.begin()?;

    let mut schemas = Schemas::default();
    schemas.add(&runner.sql)?;
    for script in options.migrations.scripts() {
        let next = Migration {
            moment: Moment::now()?,
            script: script.clone(),
        };
        let outcome = runner.attempt(&|runner| migration::apply(runner, slice::from_ref(&next)))?;
        if outcome.is_err() {
            break;
        }
        schemas.add(&runner.sql)?;
    }
    Ok(options.migrations.schemas.get_or_init(|| schemas))
}

/// Whether the scripts may run again, as `CREATE TABLE IF NOT EXISTS` may. They then succeed on a read-only connection.
fn change_nothing(file: &Path, options: &Options, scripts: &[Script]) -> Result<bool, Error> {
    let sql = connection::for_reads(file, options)?;
    Ok(scripts
        .iter()
        .all(|script| sql.execute_batch(&script.sql).is_ok()))
}
