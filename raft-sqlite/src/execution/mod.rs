//! Applies batches of commands in transactions.

use std::ops::Deref;

use raft_core::EntryMeta;
use raft_core::typed::{Batch, DurableStateMachine};
use rusqlite::Connection;

use crate::command::Command;
use crate::error::{Error, Rejection};
use crate::guard::{Guard, Observed};
use crate::options::Options;
use crate::{check, records};

/// A connection that applies commands. Between two batches it is an ordinary connection, and may be replaced by a new one.
#[derive(Debug)]
pub(crate) struct Executor {
    sql: Connection,
    guard: Guard,
    options: Options,
}

impl Executor {
    pub(crate) fn new(mut sql: Connection, options: &Options) -> Result<Self, Error> {
        Ok(Self {
            guard: Guard::install(&mut sql, options)?,
            sql,
            options: options.clone(),
        })
    }

    /// Applies the commands, and commits them with their records.
    pub(crate) fn apply<C, M>(&mut self, batch: Batch<'_, M>) -> Result<(), Error>
    where
        C: Command,
        M: DurableStateMachine<Command = C, Response = Result<C::Response, Rejection>>,
    {
        self.begin()?;

        let mut accepted = Vec::new();
        let records = batch
            .run(|entry, command| Ok(self.apply_one(entry, command, &mut accepted)?))
            .map_err(|error| {
                error
                    .downcast::<Error>()
                    .map_or_else(Error::Failed, |own| *own)
            })?;

        records::write(&self.sql, records)?;
        Ok(self.sql.execute_batch("COMMIT")?)
    }

    /// Applies a command. `accepted` has the earlier ones of its batch.
    fn apply_one<C: Command>(
        &mut self,
        entry: EntryMeta,
        command: C,
        accepted: &mut Vec<(EntryMeta, C)>,
    ) -> Result<Result<C::Response, Rejection>, Error> {
        let response = self.run(|sql| command.apply(sql, entry))?;
        if response.is_ok() {
            accepted.push((entry, command));
        } else if !self.is_in_transaction() {
            // An interrupt or an `OR ROLLBACK` has undone the whole batch.
            self.begin()?;
            for (entry, command) in accepted {
                if let Err(rejection) = self.run(|sql| command.apply(sql, *entry))? {
                    return Err(Error::Failed(format!(
                        "the command of entry {} is not deterministic: it has succeeded, and then failed: {rejection}",
                        entry.id
                    ).into()));
                }
            }
        }
        Ok(response)
    }

    fn begin(&self) -> Result<(), Error> {
        Ok(self.sql.execute_batch("BEGIN IMMEDIATE")?)
    }

    fn is_in_transaction(&self) -> bool {
        !self.sql.is_autocommit()
    }

    /// Runs one command, and undoes it if it is rejected. A rejection may also end the transaction.
    fn run<T>(
        &mut self,
        command: impl FnOnce(&mut Connection) -> Result<T, Error>,
    ) -> Result<Result<T, Rejection>, Error> {
        self.sql.execute_batch("SAVEPOINT _raft")?;
        let (result, observed) = self.guard.run(|| command(&mut self.sql));
        let result = match observed.has_largest_rowid {
            // Whatever the command has done since then depends on chance.
            true => Err(Error::rejected(check::LARGEST_ROWID)),
            false => result.and_then(|response| self.accept(&observed).map(|()| response)),
        };
        match result {
            Ok(response) => Ok(Ok(response)),
            Err(Error::Rejected(rejection)) => {
                self.undo()?;
                Ok(Err(rejection))
            }
            Err(error) => Err(error),
        }
    }

    /// Checks and keeps the effects of a command that has succeeded.
    fn accept(&self, observed: &Observed) -> Result<(), Error> {
        if observed.has_defined_table {
            check::foreign_keys(&self.sql, &self.options)?;
        }
        check::sequences(&self.sql)?;
        if !self.end_savepoint("RELEASE _raft")? {
            return Err(Error::rejected(
                "a statement has rolled the transaction back",
            ));
        }
        Ok(())
    }

    fn undo(&self) -> Result<(), Error> {
        if !self.end_savepoint("ROLLBACK TO _raft; RELEASE _raft")? && self.is_in_transaction() {
            // A savepoint of the command has begun this transaction.
            self.sql.execute_batch("ROLLBACK")?;
        }
        Ok(())
    }

    /// Returns `false` if the savepoint is gone, because SQLite has rolled back its transaction. A rollback hook cannot tell
    /// that: with one, rusqlite 0.44 crashes if the connection is closed within a transaction.
    fn end_savepoint(&self, statements: &str) -> Result<bool, Error> {
        match self.sql.execute_batch(statements).map_err(Error::from) {
            Ok(()) => Ok(true),
            Err(Error::Rejected(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Deref for Executor {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.sql
    }
}
