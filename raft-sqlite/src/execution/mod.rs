//! Applies committed entries to the database: batches of commands, and migrations.
//!
//! Every member must get the same result, whatever its release, its batch boundaries and its
//! connection's history. `transaction` runs a batch, `runner` one command in it, and `plan` the
//! migrations. `misfit` stops a member whose program does not fit the schema.

pub(crate) mod baseline;
mod deferred_keys;
mod diesel;
mod doubts;
mod entry;
mod fit;
mod key_check;
mod migration;
mod misfit;
pub(crate) mod plan;
pub(crate) mod runner;
mod scratch;
mod script;
pub(crate) mod spill;
mod transaction;

use std::cell::Cell;
use std::ops::Deref;
use std::rc::Rc;

use raft_core::internal::stamps::Stamps;
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use self::entry::{Entry, apply_command};
use self::plan::Applied;
use self::runner::Runner;
use self::transaction::Transaction;
use crate::command::Command;
use crate::connection::Dialect;
use crate::error::{Error, Rejection};
use crate::extensions::{Extension, Programs};
use crate::migrations::Script;
use crate::options::Options;
use crate::schema::tables;
use crate::stamp::{self, FIRST_FORMAT, Migration, Plan, SECOND_FORMAT};

/// A connection that applies commands. Between two batches it is an ordinary connection, and may be
/// replaced by a new one.
#[derive(Debug)]
pub(crate) struct Executor(Runner);

/// The effect of a batch on the user's data.
#[derive(Debug)]
pub(crate) enum Effect {
    Unchanged,
    Changed,
    Migrated,
    MigrationFailed(MigrationFailure),
}

/// A migration that has failed. With this program, it would fail again on the same data, in the
/// same or an earlier format.
#[derive(Clone, Debug)]
pub(crate) struct MigrationFailure {
    /// Without its SQL.
    pub(crate) script: Script,
    /// It names the script.
    pub(crate) reason: Rejection,
    pub(crate) format: u16,
    /// Whether the proposer had the extensions of this program. Otherwise the failure says nothing
    /// about this one.
    pub(crate) had_same_extensions: bool,
}

impl Executor {
    /// `sql` has the dialect of stamped commands.
    pub(crate) fn new(sql: Connection, options: &Options) -> Result<Self, Error> {
        Runner::new(sql, options, Dialect::Stamped).map(Self)
    }

    /// Applies the batch, and commits it with its records. `connect` opens the same database with a
    /// different dialect.
    pub(crate) fn apply<C, M>(
        &mut self,
        mut batch: Batch<'_, M>,
        connect: impl Fn(Dialect) -> Result<Connection, Error>,
    ) -> Result<Effect, Error>
    where
        C: Command,
        M: DurableStateMachine<Command = C, Response = Result<C::Response, Rejection>>,
    {
        let stamps = batch.take_stamps();
        let dialect = match stamps {
            Stamps::Absent if batch.is_empty() || self.0.options.simulate_stamps => self.0.dialect,
            Stamps::Absent => Dialect::Unstamped,
            _ => Dialect::Stamped,
        };

        let first_stamp = match &stamps {
            Stamps::Preparation(bytes) => Some(bytes),
            Stamps::OfEntries(stamps) => stamps.values().next(),
            _ => None,
        };
        let programs = first_stamp
            .and_then(|bytes| stamp::program(bytes))
            .map(|proposer| Programs::new(&self.0.options, proposer))
            .transpose()?;
        let hidden = match programs {
            Some(programs) => programs.surplus(),
            None if batch.is_empty() && first_stamp.is_none() => self.0.hidden.clone(),
            None => Vec::new(),
        };
        self.switch_to(dialect, hidden, connect)?;

        if let Stamps::Preparation(bytes) = &stamps {
            let records = batch
                .run(|_, _| Err("a migration shares its batch with a command".into()))
                .map_err(unboxed)?;
            return match programs {
                Some(programs) => self.migrate(&stamp::decode(bytes)?, programs, records),
                None => self.migrate_first_format(&stamp::decode(bytes)?, records),
            };
        }
        let stamps = match &stamps {
            Stamps::OfEntries(stamps) => Some(stamps),
            _ => None,
        };

        let mut transaction = Transaction::begin(&mut self.0)?;
        let records = batch.run(|meta, command| {
            let stamp = stamps
                .and_then(|stamps| stamps.get(&meta.id))
                .map(|bytes| stamp::decode(bytes))
                .transpose()?;
            let entry = Rc::new(Entry {
                command,
                meta,
                stamp,
                last_error: Cell::default(),
            });

            // The transaction keeps the work, because it may have to run that again.
            let kept = Rc::clone(&entry);
            let work = move |runner: &mut Runner| apply_command(runner, &kept.command, &kept);

            let response = transaction.run(work)?;
            if let (Err(rejection), Some(programs)) = (&response, programs) {
                programs.check_rejection(&format_args!("entry {}", meta.id), rejection)?;
            }
            misfit::check(&mut transaction, &entry, &response)?;
            Ok(response)
        });

        let effect = if transaction.has_changes() {
            Effect::Changed
        } else {
            Effect::Unchanged
        };
        transaction.commit(records.map_err(unboxed)?)?;
        Ok(effect)
    }

    fn migrate(
        &mut self,
        plan: &Plan,
        programs: Programs<'_>,
        records: Records,
    ) -> Result<Effect, Error> {
        let applied = spill::during(&mut self.0, |runner| {
            plan::apply(runner, plan, programs, records)
        })?;

        Ok(match applied {
            Applied::Nothing => Effect::Unchanged,
            Applied::All => Effect::Migrated,
            Applied::Until(script, reason) => Effect::MigrationFailed(MigrationFailure {
                format: SECOND_FORMAT,
                had_same_extensions: programs.are_same(),
                ..self.log_failure(script, &reason)
            }),
        })
    }

    fn migrate_first_format(
        &mut self,
        migration: &Migration,
        records: Records,
    ) -> Result<Effect, Error> {
        let mut transaction = Transaction::begin(&mut self.0)?;
        let result = transaction
            .run(|runner: &mut Runner| migration::apply_first_format(runner, migration))?;
        transaction.commit(records)?;

        Ok(match result {
            Ok(()) => Effect::Migrated,
            Err(reason) => Effect::MigrationFailed(self.log_failure(&migration.script, &reason)),
        })
    }

    /// Returns the failure as one of the first format.
    fn log_failure(&self, script: &Script, reason: &Rejection) -> MigrationFailure {
        let reason = script.failure(reason);
        tracing::error!(file = self.path(), "{reason}");

        MigrationFailure {
            script: script.without_sql(),
            reason,
            format: FIRST_FORMAT,
            had_same_extensions: true,
        }
    }

    /// Keeps the stamped dialect if the schema needs that.
    fn switch_to(
        &mut self,
        mut dialect: Dialect,
        hidden: Vec<Extension>,
        connect: impl Fn(Dialect) -> Result<Connection, Error>,
    ) -> Result<(), Error> {
        let is_older = dialect == Dialect::Unstamped;
        if is_older && dialect != self.0.dialect && tables::has_virtual(self)? {
            dialect = Dialect::Stamped;
        }
        if dialect == self.0.dialect && hidden == self.0.hidden {
            return Ok(());
        }

        // SQLite cannot close a file while a second connection has locked it, so the old one goes
        // first.
        self.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        self.0.sql = Connection::open_in_memory()?;

        let open = |dialect| Runner::new(connect(dialect)?, &self.0.options, dialect);
        self.0 = match open(dialect) {
            // An index calls a date function.
            Err(Error::Corrupt(cause))
                if is_older && cause.to_string().contains("non-deterministic") =>
            {
                open(Dialect::Stamped)?
            }
            opened => opened?,
        };
        self.0.hide(hidden)
    }
}

impl Deref for Executor {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.0.sql
    }
}

fn unboxed(error: DurableError) -> Error {
    error.downcast().map_or_else(Error::Failed, |own| *own)
}
