//! Applies one command. It first checks that the database has the migration that the command's
//! stamp requires, and then runs the user's `apply` with the stamp's date and seed.

use std::cell::Cell;

use raft_core::EntryMeta;

use super::plan;
use super::runner::Runner;
use crate::command::Command;
use crate::connection::Dialect;
use crate::error::Error;
use crate::functions::moment::Moment;
use crate::guard::rules::Origin;
use crate::old_rules::unstamped;
use crate::stamp::{CommandStamp, Requirement};
use crate::statements::last_error;

/// A committed command, with the rest of its entry.
pub(super) struct Entry<C> {
    pub(super) command: C,
    pub(super) meta: EntryMeta,
    pub(super) stamp: Option<CommandStamp>,
    /// SQLite's last error in the latest run, even if `apply` has ignored it. Set only if the
    /// database has the schema of a different release.
    pub(super) last_error: Cell<String>,
}

/// Applies `command` with the rest of `entry`.
pub(super) fn apply_command<C: Command>(
    runner: &mut Runner,
    command: &C,
    entry: &Entry<C>,
) -> Result<C::Response, Error> {
    let stamp = entry.stamp.as_ref();
    let (origin, requirement) = match (stamp, runner.dialect) {
        (Some(stamp), _) => (Origin::Command, &stamp.requirement),
        (None, _) if runner.options.simulate_stamps => {
            return simulate(runner, command, entry.meta);
        }
        (None, Dialect::Unstamped) => (Origin::UnstampedCommand, &Requirement::Nothing),
        (None, Dialect::Stamped) => return Err(Error::rejected(unstamped::SCHEMA_NEEDS_STAMP)),
    };

    let mut former_schema = None;
    match requirement {
        Requirement::Nothing => {
            former_schema = runner.options.migrations.former_schema(&runner.sql)?;
        }
        _ if !command.needs_migrations() => {} // It may correct the rows on which a migration fails.
        Requirement::Migration(number) => runner.require_migration(*number)?,
        Requirement::Unmet(reason) => return Err(reason.clone().into()),
    }

    let is_other_release = !runner.gap()?.is_empty();
    runner.guarded(origin, stamp.map(|stamp| stamp.moment), |sql| {
        if let Some(schema) = former_schema {
            sql.execute_batch(&schema)?;
        }

        let changes_before = sql.total_changes();
        let result = command.apply(sql, entry.meta);

        // A command that has done its work may have ignored an optional statement on purpose.
        if is_other_release && (result.is_err() || sql.total_changes() == changes_before) {
            entry.last_error.set(last_error(sql));
        }
        result
    })
}

/// For tests without a proposing node: invents the stamp, and applies the missing migrations.
fn simulate<C: Command>(
    runner: &mut Runner,
    command: &C,
    entry: EntryMeta,
) -> Result<C::Response, Error> {
    let moment = Moment::simulated(entry);

    if command.needs_migrations() && !runner.options.migrations.scripts().is_empty() {
        plan::apply_missing(runner, moment)?;
    }
    runner.guarded(Origin::Command, Some(moment), |sql| {
        command.apply(sql, entry)
    })
}
