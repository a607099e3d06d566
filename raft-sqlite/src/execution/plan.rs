//! Plans and applies the migrations that a database lacks.
//!
//! Members may run different releases, so they cannot each choose from their own scripts. The
//! proposer makes a [`Plan`] with the full SQL, and puts it into the log. A plan takes effect only
//! on the history that it was made for.

use std::slice;

use raft_core::typed::Records;
use rusqlite::Connection;

use super::runner::Runner;
use super::transaction::Transaction;
use super::{baseline, doubts, migration};
use crate::error::{Error, Rejection};
use crate::extensions::Programs;
use crate::functions::moment::Moment;
use crate::migrations::Script;
use crate::migrations::history::{self, History};
use crate::migrations::identity::{self, Comparison, Unrecorded};
use crate::options::Options;
use crate::stamp::{Migration, Plan};

/// The result of a plan.
pub(super) enum Applied<'a> {
    /// A different member has migrated the database first, or a restore has replaced it.
    Nothing,
    All,
    /// The earlier scripts have succeeded, and the later ones have not run.
    Until(&'a Script, Rejection),
}

type Step<'a> = Box<dyn Fn(&mut Runner) -> Result<(), Error> + 'a>;

/// Matches the program's scripts with the database's history. A rejection says why it is unknown
/// whether a script must run.
pub(crate) fn compare<'a>(
    sql: &Connection,
    history: &History,
    options: &'a Options,
) -> Result<Comparison<'a>, Error> {
    let migrations = &options.migrations;

    identity::compare(migrations.scripts(), history, &|doubt| match migrations
        .declared(doubt.former_number, doubt.script.number)
    {
        Some(verdict) => Ok(Some(verdict)),
        None => doubts::resolve(sql, options, doubt),
    })
}

/// As many of the missing migrations as fit into `bytes_max`, but at least one. A rejection says
/// why the database cannot be migrated.
pub(crate) fn make(
    sql: &Connection,
    history: &History,
    options: &Options,
    bytes_max: usize,
    moment: &dyn Fn() -> Result<Moment, Error>,
) -> Result<Plan, Error> {
    let unrecorded = compare(sql, history, options)?.unrecorded;
    let mut plan = Plan {
        basis: history::fingerprint(sql, history)?,
        ..Plan::default()
    };
    if unrecorded.is_empty() {
        return Ok(plan);
    }

    let adopted = baseline::to_adopt(sql, options, history)?;
    let mut bytes = 0;
    for Unrecorded {
        script,
        is_renumbered,
    } in unrecorded
    {
        if is_renumbered || adopted.contains(&script.number) {
            let record = script.without_sql();
            bytes += record.bytes_max();
            plan.adopted.push(record);
            continue;
        }

        if bytes > 0 && bytes + script.bytes_max() > bytes_max {
            break;
        }
        bytes += script.bytes_max();
        plan.migrations.push(Migration {
            moment: moment()?,
            script: script.clone(),
        });
    }
    Ok(plan)
}

/// Applies the plan in one transaction, and commits that with the `records`.
pub(super) fn apply<'a>(
    runner: &mut Runner,
    plan: &'a Plan,
    programs: Programs<'_>,
    records: Records,
) -> Result<Applied<'a>, Error> {
    let history = history::read(&runner.sql)?;
    let is_current = history::fingerprint(&runner.sql, &history)? == plan.basis;

    let mut transaction = Transaction::begin(runner)?;
    let applied = if is_current {
        run(&mut transaction, plan, programs)?
    } else {
        Applied::Nothing
    };
    transaction.commit(records)?;
    Ok(applied)
}

/// Applies the missing migrations within the current attempt, where no node proposes them.
pub(crate) fn apply_missing(runner: &mut Runner, moment: Moment) -> Result<(), Error> {
    let history = history::read(&runner.sql)?;
    let now = || Ok(moment);
    let plan = make(&runner.sql, &history, &runner.options, usize::MAX, &now)?;

    migration::adopt(runner, &plan.adopted)?;
    for next in &plan.migrations {
        migration::apply(runner, slice::from_ref(next))
            .map_err(|error| error.context(&next.script))?;
    }
    Ok(())
}

fn run<'a>(
    transaction: &mut Transaction<'_, Step<'a>>,
    plan: &'a Plan,
    programs: Programs<'_>,
) -> Result<Applied<'a>, Error> {
    for Migration { script, .. } in &plan.migrations {
        programs.check_script(script, &script.sql)?;
    }

    if let Some(first) = plan.adopted.first() {
        let adopt: Step<'a> = Box::new(|runner| migration::adopt(runner, &plan.adopted));
        if let Err(reason) = transaction.run(adopt)? {
            return Ok(Applied::Until(first, reason));
        }
    }

    // Loading and checking the schema costs far more than a typical script, so that happens only
    // once if all of them succeed.
    if plan.migrations.len() > 1 {
        match transaction.run(step(&plan.migrations))? {
            Ok(()) => return Ok(Applied::All),
            Err(reason) => programs.check_rejection(&"a migration", &reason)?,
        }
    }

    for next in &plan.migrations {
        if let Err(reason) = transaction.run(step(slice::from_ref(next)))? {
            programs.check_rejection(&next.script, &reason)?;
            return Ok(Applied::Until(&next.script, reason));
        }
    }
    Ok(Applied::All)
}

fn step(migrations: &[Migration]) -> Step<'_> {
    Box::new(move |runner| migration::apply(runner, migrations))
}
