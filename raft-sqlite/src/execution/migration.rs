//! Runs migration scripts in the current transaction, checks their foreign keys, and records them
//! in the history. `plan` chooses which scripts run.

use super::key_check::KeyCheck;
use super::runner::Runner;
use super::script::{self, KeyPragma};
use crate::error::Error;
use crate::functions::moment::Moment;
use crate::migrations::{Script, history};
use crate::old_rules::first_format;
use crate::stamp::Migration;

/// Runs the scripts as one, with the date and the seed of the first.
pub(super) fn apply(runner: &mut Runner, migrations: &[Migration]) -> Result<(), Error> {
    let Some(first) = migrations.first() else {
        return Ok(());
    };
    let scripts: Vec<_> = migrations
        .iter()
        .map(|migration| migration.script.sql.as_str())
        .collect();

    runner.needs_whole_rollback = true;
    run_checked(runner, &scripts, first.moment)?;

    for Migration { script, .. } in migrations {
        history::add(&runner.sql, script, true)?;
    }
    runner.refresh()
}

/// Runs the scripts, and rejects them if they add a violation of a foreign key.
pub(super) fn run_checked(
    runner: &mut Runner,
    scripts: &[&str],
    moment: Moment,
) -> Result<(), Error> {
    if !runner.options.foreign_keys {
        return script::run(runner, scripts, moment, KeyPragma::Followed, None);
    }

    let mut check = KeyCheck::begin(runner)?;
    script::run(
        runner,
        scripts,
        moment,
        KeyPragma::Followed,
        Some(&mut check),
    )?;
    check.finish(&runner.sql)
}

/// Records scripts whose effect the database has already.
pub(super) fn adopt(runner: &mut Runner, scripts: &[Script]) -> Result<(), Error> {
    if scripts.is_empty() {
        return Ok(());
    }

    runner.needs_whole_rollback = true;
    for script in scripts {
        history::add(&runner.sql, script, false)?;
    }
    runner.refresh()
}

/// Applies an entry of stamp format 1. Does nothing if the database has the migration, because
/// several members may propose it.
pub(super) fn apply_first_format(runner: &mut Runner, migration: &Migration) -> Result<(), Error> {
    let Migration { moment, script } = migration;
    if history::contains(&runner.sql, script.number)? {
        return Ok(());
    }

    runner.needs_whole_rollback = true;
    let has_effect_already = first_format::has_effect_already(&runner.sql, script)?;
    if !has_effect_already {
        script::run(runner, &[&script.sql], *moment, KeyPragma::Ignored, None)?;
        if runner.options.foreign_keys {
            first_format::check_foreign_keys(&runner.sql)?;
        }
    }

    history::add(&runner.sql, script, !has_effect_already)?;
    runner.refresh()
}
