//! The transaction of one batch of commands.
//!
//! A rejected command must not affect the others, even if SQLite rolls back the whole transaction;
//! they are then run again. And valid SQL can fail like a corrupt file or a full disk, so such an
//! error is examined before it stops the node.

use raft_core::typed::Records;
use rusqlite::ErrorCode;

use super::runner::{Outcome, Runner};
use crate::error::{Error, Rejection};
use crate::{check, records};

/// `W` applies one command or migration.
pub(super) struct Transaction<'a, W> {
    runner: &'a mut Runner,
    /// The work that has succeeded. It runs again if SQLite rolls back the whole transaction, as
    /// after an interrupt or an `OR ROLLBACK`.
    accepted: Vec<W>,
    /// Whether the latest work is the last of those.
    has_accepted_latest: bool,
    /// Whether all changed pages stay in memory until the commit.
    avoids_disk: bool,
}

const INCONSISTENT: &str = "the statements would make an index or the schema inconsistent: if the schema has a text in double \
    quotes, create that object again with single quotes";
const EXHAUSTED: &str =
    "AUTOINCREMENT must stay below the largest rowid, and a full-text index below 2,000 segments";

impl<'a, T, W: Fn(&mut Runner) -> Result<T, Error>> Transaction<'a, W> {
    pub(super) fn begin(runner: &'a mut Runner) -> Result<Self, Error> {
        runner.begin()?;
        Ok(Self {
            runner,
            accepted: Vec::new(),
            has_accepted_latest: false,
            avoids_disk: false,
        })
    }

    pub(super) fn run(&mut self, work: W) -> Outcome<T> {
        let mut outcome = self.attempt(&work);
        if matches!(outcome, Ok(Err(_))) && self.runner.may_reject_wrongly()? {
            self.runner.refresh()?;
            outcome = self.attempt(&work);
        }

        let response = outcome.or_else(|error| self.examine(&work, error))?;
        self.has_accepted_latest = response.is_ok();
        if response.is_ok() {
            self.accepted.push(work);
        }
        Ok(response)
    }

    /// Runs `probe` in place of the latest work, and leaves no trace of it.
    pub(super) fn probe<P>(&mut self, probe: impl FnOnce(&mut Runner) -> P) -> Result<P, Error> {
        let latest = self.accepted.pop_if(|_| self.has_accepted_latest);
        self.runner.roll_back()?;
        self.begin_again()?;

        let found = probe(self.runner);

        self.accepted.extend(latest);
        self.runner.roll_back()?;
        self.begin_again()?;
        Ok(found)
    }

    pub(super) fn runner(&mut self) -> &mut Runner {
        self.runner
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.accepted.is_empty()
    }

    pub(super) fn commit(self, records: Records) -> Result<(), Error> {
        records::write(&self.runner.sql, records)?;
        self.runner.execute("COMMIT")?;

        if self.avoids_disk {
            self.runner.sql.execute_batch("PRAGMA cache_spill = ON")?;
        }
        Ok(())
    }

    fn attempt(&mut self, work: &W) -> Outcome<T> {
        let response = self.runner.attempt(work)?;
        if self.runner.sql.is_autocommit() {
            self.begin_again()?;
        }
        Ok(response)
    }

    /// Valid SQL can fail like a corrupt file or a full disk, and must not stop every member. So
    /// this rules out the node's fault, and tries again. If the error returns, it is the command's.
    fn examine(&mut self, work: &W, error: Error) -> Outcome<T> {
        let code = error.sqlite_code();
        let reason = match code {
            Some(ErrorCode::DatabaseCorrupt) => {
                self.runner.roll_back()?;
                check::integrity(&self.runner.sql)?;
                INCONSISTENT
            }
            Some(ErrorCode::DiskFull) if self.runner.may_exhaust_numbers()? => {
                self.runner.roll_back()?;
                self.runner
                    .sql
                    .execute_batch("PRAGMA cache_spill = OFF; PRAGMA temp_store = MEMORY")?;
                self.avoids_disk = true;
                EXHAUSTED
            }
            _ => return Err(error),
        };

        self.begin_again()?;
        match self.attempt(work) {
            Err(again) if again.sqlite_code() == code => {
                self.runner.roll_back()?;
                self.begin_again()?;
                Ok(Err(Rejection::new(reason)))
            }
            outcome => outcome,
        }
    }

    fn begin_again(&mut self) -> Result<(), Error> {
        self.runner.begin()?;

        for work in &self.accepted {
            if let Err(rejection) = self.runner.attempt(work)? {
                let detail = format!(
                    "a command is not deterministic: it has succeeded, and then failed: {rejection}"
                );
                return Err(Error::Failed(detail.into()));
            }
            if self.runner.may_reject_wrongly()? {
                self.runner.refresh()?;
            }
        }
        Ok(())
    }
}
