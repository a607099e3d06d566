//! Applies migrations, and adds them to the history.

use super::runner::Runner;
use super::script::{self, KeyPragma};
use super::violations::Violations;
use crate::error::Error;
use crate::migrations::{Script, history};
use crate::old_rules::first_format;
use crate::stamp::Migration;

/// Runs the scripts as if they were one, at the moment of the first.
pub(super) fn apply(runner: &mut Runner, migrations: &[Migration]) -> Result<(), Error> {
    let Some(first) = migrations.first() else {
        return Ok(());
    };
    let scripts: Vec<_> = migrations.iter().map(|it| it.script.sql.as_str()).collect();

    runner.needs_whole_rollback = true;
    let before = runner
        .options
        .foreign_keys
        .then(|| Violations::count(&runner.sql))
        .transpose()?;
    script::run(runner, &scripts, first.moment, KeyPragma::Followed)?;
    if let Some(before) = before {
        Violations::count(&runner.sql)?.check_against(&before)?;
    }

    for Migration { script, .. } in migrations {
        history::add(&runner.sql, script, true)?;
    }
    runner.refresh()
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

/// Applies an entry of stamp format 1. Does nothing if the database has the migration, because several members may propose it.
pub(super) fn apply_first_format(runner: &mut Runner, migration: &Migration) -> Result<(), Error> {
    let Migration { moment, script } = migration;
    if history::contains(&runner.sql, script.number)? {
        return Ok(());
    }

    runner.needs_whole_rollback = true;
    let has_effect_already = first_format::has_effect_already(&runner.sql, script)?;
    if !has_effect_already {
        script::run(runner, &[&script.sql], *moment, KeyPragma::Ignored)?;
        if runner.options.foreign_keys {
            first_format::check_foreign_keys(&runner.sql)?;
        }
    }

    history::add(&runner.sql, script, !has_effect_already)?;
    runner.refresh()
}
