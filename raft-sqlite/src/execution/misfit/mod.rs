//! Stops a member whose SQL does not fit the schema of a different release (a *misfit*).
//!
//! A release may have edited the SQL of a command together with the schema. During a rolling
//! upgrade, the command then fails on some members and succeeds on others. Returning that error
//! would make the replicas diverge, so the member waits for a suitable program instead. It does so
//! only if all three conditions hold; otherwise the error is the same on every member:
//!
//! | fact | module |
//! |---|---|
//! | SQLite has complained about a part of the schema. | `complaints` |
//! | The program's migrations and the database's differ in that part. | `causes` |
//! | The statement is the program's, and has not come with the command. | `probes` |
//!
//! No result depends on these rules. They only decide whether a member continues.

mod causes;
mod complaints;
mod probes;

use raft_core::internal::program::{not_understood, variant_name};

use self::causes::Cause;
use self::complaints::Complaint;
use self::probes::Probe;
use super::entry::Entry;
use super::runner::Runner;
use super::transaction::Transaction;
use crate::command::Command;
use crate::error::{Error, Rejection};
use crate::migrations::Script;
use crate::migrations::gap::Gap;
use crate::stamp::Requirement;

/// Fails if the result of the transaction's latest work may differ on a member with a different
/// release.
pub(super) fn check<C: Command, W: Fn(&mut Runner) -> Result<C::Response, Error>>(
    transaction: &mut Transaction<'_, W>,
    entry: &Entry<C>,
    result: &Result<C::Response, Rejection>,
) -> Result<(), Error> {
    let gap = transaction.runner().gap()?;
    if gap.is_empty() {
        return Ok(());
    }

    let text = complaints::text_of(result, &entry.last_error.take());
    for complaint in complaints::find(&text) {
        for cause in open_causes(transaction.runner(), &gap, &complaint, entry)? {
            let probe: &mut Probe<'_> = &mut |work| transaction.probe(work);
            if is_of_program(entry, &complaint, &cause, probe)? {
                return Err(wait(entry, &complaint, &cause, &gap));
            }
        }
    }
    Ok(())
}

/// The causes of the complaint, except those that the program has accepted with
/// `Migrations::accept_failure`.
fn open_causes<C: Command>(
    runner: &Runner,
    gap: &Gap,
    complaint: &Complaint<'_>,
    entry: &Entry<C>,
) -> Result<Vec<Cause>, Error> {
    let last_of_proposer = match entry.stamp.as_ref().map(|stamp| &stamp.requirement) {
        None if runner.options.simulate_stamps => return Ok(Vec::new()), // All members have one program.
        Some(Requirement::Unmet(_)) => return Ok(Vec::new()), // The error is that of a migration.
        Some(Requirement::Migration(last)) => Some(*last),
        Some(Requirement::Nothing) | None => None,
    };

    let had = |script: &Script| match last_of_proposer {
        // Its commands have created the tables of the baseline.
        None => script.is_baseline,
        // Any other command has followed all scripts of its proposer.
        Some(last) => !entry.command.needs_migrations() && script.number <= last,
    };

    let migrations = &runner.options.migrations;
    let mut causes = causes::find(gap, &runner.sql, &runner.options, complaint, &had)?;
    causes.retain(|cause| !migrations.accepts_failure(gap.last_applied, &cause.fact.to_string()));
    Ok(causes)
}

/// Whether the program's own statement relies on the other schema.
fn is_of_program<C: Command>(
    entry: &Entry<C>,
    complaint: &Complaint<'_>,
    cause: &Cause,
    probe: &mut Probe<'_>,
) -> Result<bool, Error> {
    if complaint.is_of_null() && !probes::omits_column(entry, &cause.fact, probe)? {
        return Ok(false);
    }

    let word = complaint.word_of_statement(&cause.fact);
    Ok(!probes::comes_from_command(entry, word, probe)?)
}

/// The error that makes this member wait. SQLite does not reveal the failed statement, so the
/// message names the command and the error instead.
fn wait<C: Command>(
    entry: &Entry<C>,
    complaint: &Complaint<'_>,
    cause: &Cause,
    gap: &Gap,
) -> Error {
    let command = variant_name(&entry.command).unwrap_or_else(|| "its command".to_owned());
    let text = format!(
        "entry {}: a statement of this program fails in {command} with `{:.300}`, because the database {}. A different release may have applied \
         the entry, so start a program whose SQL fits that schema, and never edit the SQL of a released command. Only if the entry has \
         failed on every member, add `.accept_failure({}, {:?})` to the migrations",
        entry.meta.id,
        complaint.line,
        cause.description,
        gap.last_applied,
        cause.fact.to_string(),
    );
    Error::Failed(not_understood(text).into())
}
