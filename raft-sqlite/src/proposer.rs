//! Prepares commands on the node that proposes them.
//!
//! Before a command enters the log, the database must have this program's migrations, and the
//! command needs a [stamp](crate::stamp). The node asks the [`Proposer`] for both. It remembers
//! that the database is up to date, or why it cannot be migrated, so that most commands need no
//! read.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::internal::stamps::{self, NextPreparation, STAMP_VERSION, Stamper};
use raft_core::node::ProposeError;
use raft_core::sessions::machine_command;
use raft_core::{Node, StateMachineError, codec};
use rusqlite::Connection;

use crate::command::Command;
use crate::error::{Error, Rejection};
use crate::execution::{Effect, MigrationFailure, plan};
use crate::extensions::Extensions;
use crate::functions::moment::Moment;
use crate::migrations::{Script, history};
use crate::options::Options;
use crate::reader::Reader;
use crate::stamp::{self, CommandStamp, FIRST_FORMAT, Migration, Plan, Requirement};

pub(crate) struct Proposer {
    pub(crate) options: Arc<Options>,
    reader: Reader,
    latest_format: u16,
    /// Whether a payload has a command that must wait for the migrations.
    needs_migrations: fn(&[u8]) -> bool,
    state: Mutex<MigrationStatus>,
}

#[derive(Default)]
struct MigrationStatus {
    /// Whether the last survey is still valid: the database has all migrations, or `obstacle` says
    /// why not.
    is_settled: bool,
    /// The reason why the database lacked a migration when it was last settled.
    obstacle: Option<Box<Obstacle>>,
    /// A migration of this program that has failed on the current data.
    failure: Option<Box<MigrationFailure>>,
    /// Counts the resets, so that a survey from before a reset is discarded.
    generation: u64,
    /// `None` without a service, and after the database is dropped.
    reporters: Option<Reporters>,
}

struct Obstacle {
    reason: Rejection,
    /// The latest format in which it holds.
    format: u16,
}

/// Callbacks that show a database's migration state in the service's status. `None` clears a
/// report.
pub(crate) struct Reporters {
    /// The reason why it cannot be migrated.
    pub(crate) failure: Box<dyn Fn(Option<String>) + Send + Sync>,
    /// A migration that it has applied with a different text.
    pub(crate) edit: Box<dyn Fn(Option<String>) + Send + Sync>,
    /// That it has all migrations.
    pub(crate) success: Box<dyn Fn() + Send + Sync>,
}

/// The migration state of the database, from one read.
#[derive(Default)]
struct Survey {
    /// The first script that the history lacks. The first format proposes it as it is, so a
    /// renumbered one has no SQL.
    missing: Option<Script>,
    /// Names the scripts that the database has applied with a different text.
    edited: Option<String>,
    /// The reason why it is unknown which scripts must run.
    conflict: Option<Rejection>,
    /// Empty unless it was asked for, and a migration is missing.
    plan: Plan,
}

/// Applies the missing [`Migrations`](crate::Migrations) to the database of `node` through the log,
/// and waits until this replica has them.
///
/// Commands and `Query` do this by themselves. Call it after the read barrier if you read through a
/// [`Reader`]. It returns at once if the database is known to be up to date. As long as commands
/// get no [stamp](crate::Command#determinism), it does not record a
/// [baseline](crate::Migrations::baseline).
///
/// # Errors
/// A [`ProposeError`] if the group has not committed them `within` that time; the call is safe to
/// repeat. A [`Rejection`] if a migration has failed.
pub async fn migrate(node: &Node, within: Duration) -> Result<Result<(), Rejection>, ProposeError> {
    let Some(proposer) = Proposer::of(node) else {
        return Ok(Ok(()));
    };

    match stamps::prepare(node, within).await {
        Err(ProposeError::TooNew { known, .. })
            if known < Some(STAMP_VERSION) && proposer.is_optional() =>
        {
            Ok(Ok(()))
        }
        prepared => prepared.map(|()| proposer.obstacle().map_or(Ok(()), Err)),
    }
}

impl Proposer {
    pub(crate) fn new<C: Command>(options: Arc<Options>, reader: Reader) -> Self {
        Self {
            options,
            reader,
            latest_format: stamp::latest_format(C::LATEST_VERSION),
            needs_migrations: needs_migrations::<C>,
            state: Mutex::default(),
        }
    }

    pub(crate) fn of(node: &Node) -> Option<&Self> {
        let stamper: &dyn Any = stamps::stamper_of(node)?;
        stamper.downcast_ref()
    }

    /// Withdraws the facts that the former reporters have shown.
    pub(crate) fn set_reporters(&self, reporters: Option<Reporters>) {
        let mut state = self.state.lock();
        state.report_failure(None);
        state.report_edit(None);
        state.reporters = reporters;
    }

    /// Call it after the commit of each batch.
    pub(crate) fn on_batch(&self, effect: Effect) {
        let mut state = self.state.lock();
        match effect {
            Effect::Changed if state.is_blocked() => state.reset(None),
            Effect::Migrated => {
                state.report_failure(None);
                state.reset(None);
            }
            Effect::MigrationFailed(failure) if self.would_have(&failure) => {
                state.report_failure(Some(&failure.reason));
                state.reset(Some(Box::new(failure)));
            }
            // This program keeps serving, and would never learn that the other one was withdrawn.
            Effect::MigrationFailed(_) => {
                let own = state.failure.take();
                state.reset(own);
            }
            Effect::Changed | Effect::Unchanged => {} // Commands cannot change the history.
        }
    }

    pub(crate) fn on_restore(&self) {
        let mut state = self.state.lock();
        state.report_failure(None);
        state.report_edit(None);
        state.reset(None);
    }

    fn would_have(&self, failure: &MigrationFailure) -> bool {
        let mut scripts = self.scripts().iter();
        failure.had_same_extensions && scripts.any(|script| script.is_same_as(&failure.script))
    }

    fn obstacle(&self) -> Option<Rejection> {
        let state = self.state.lock();
        Some(state.obstacle.as_ref()?.reason.clone())
    }

    /// A migration that has failed by the rules of an earlier format is tried again.
    fn is_prepared_for(&self, format: u16) -> bool {
        let state = self.state.lock();
        let obstacle = state.obstacle.as_ref();
        self.scripts().is_empty()
            || (state.is_settled && obstacle.is_none_or(|obstacle| obstacle.format >= format))
    }

    async fn next_entry(&self, format: u16, bytes_max: usize) -> Result<Option<Vec<u8>>, Error> {
        /// For the envelope, and the fields of a plan around its scripts.
        const HEADER_BYTES_MAX: usize = 64;

        let program = self.program_in(format)?;
        let room =
            program.map(|program| bytes_max.saturating_sub(HEADER_BYTES_MAX + program.len()));

        while !self.is_prepared_for(format) {
            let generation = self.state.lock().generation;
            let options = Arc::clone(&self.options);
            let read = move |sql: &Connection| Survey::of(sql, &options, room);

            let (missing, plan) = match self.reader.inspect(read).await {
                Ok(survey) => (self.settle(&survey, generation, format), survey.plan),
                // The next entry reports the corruption, so that the replica is repaired. It is
                // harmless for intact members.
                Err(Error::Corrupt(_)) => (self.scripts().first().cloned(), Plan::default()),
                Err(error) => return Err(error),
            };

            match missing {
                Some(_) if program.is_some() => return stamp::encode(program, &plan).map(Some),
                Some(script) => {
                    let migration = Migration {
                        moment: Moment::now()?,
                        script,
                    };
                    return stamp::encode(None, &migration).map(Some);
                }
                None => {} // The database is settled, or has changed during the read.
            }
        }
        Ok(None)
    }

    /// Records the result of a survey. If a missing migration may succeed, returns that instead.
    /// The database may also have further migrations, from a newer program.
    fn settle(&self, survey: &Survey, generation: u64, format: u16) -> Option<Script> {
        let mut state = self.state.lock();
        if state.generation != generation {
            return None;
        }

        state.report_edit(survey.edited.as_deref());

        let obstacle = match (&survey.missing, &state.failure) {
            (Some(missing), Some(failure))
                if failure.format >= format && missing.is_same_as(&failure.script) =>
            {
                Some(Obstacle {
                    reason: failure.reason.clone(),
                    format: failure.format,
                })
            }
            (Some(missing), _) => return Some(missing.clone()),
            (None, _) => survey.conflict.clone().map(|reason| Obstacle {
                reason,
                format: self.latest_format,
            }),
        };

        let reason = obstacle.as_ref().map(|obstacle| &obstacle.reason);
        let former = state.obstacle.as_ref().map(|obstacle| &obstacle.reason);
        if let Some(conflict) = survey.conflict.as_ref().filter(|_| reason != former) {
            tracing::error!(database = ?self.reader, "{conflict}");
        }

        if let Some(reporters) = state.reporters.as_ref().filter(|_| reason.is_none()) {
            (reporters.success)();
        }

        state.report_failure(reason);
        state.obstacle = obstacle.map(Box::new);
        state.is_settled = true;
        None
    }

    /// The description of this program's extensions, if the format has one.
    fn program_in(&self, format: u16) -> Result<Option<&'static [u8]>, Error> {
        if format == FIRST_FORMAT {
            return Ok(None);
        }
        Ok(Some(&Extensions::of(&self.options)?.description))
    }

    fn scripts(&self) -> &[Script] {
        self.options.migrations.scripts()
    }
}

impl Stamper for Proposer {
    fn stamp(&self) -> Result<Vec<u8>, StateMachineError> {
        self.stamp_in(FIRST_FORMAT)
    }

    fn is_prepared(&self) -> bool {
        self.is_prepared_for(self.latest_format)
    }

    fn next_preparation(&self) -> NextPreparation<'_> {
        self.next_preparation_in(FIRST_FORMAT, usize::MAX)
    }

    fn is_optional(&self) -> bool {
        self.scripts().iter().all(|script| script.is_baseline)
    }

    fn latest_format(&self) -> u16 {
        self.latest_format
    }

    fn stamp_in(&self, format: u16) -> Result<Vec<u8>, StateMachineError> {
        let requirement = match self.scripts().last() {
            Some(last) => Requirement::Migration(last.number),
            None => Requirement::Nothing,
        };
        let stamp = CommandStamp {
            moment: Moment::now()?,
            requirement,
        };
        Ok(stamp::encode(self.program_in(format)?, &stamp)?)
    }

    fn next_preparation_in(&self, format: u16, bytes_max: usize) -> NextPreparation<'_> {
        Box::pin(async move { Ok(self.next_entry(format, bytes_max).await?) })
    }

    fn objection(&self, payload: &[u8]) -> Option<String> {
        let reason = self.obstacle()?;
        (self.needs_migrations)(payload).then(|| reason.to_string())
    }
}

impl MigrationStatus {
    /// Whether a migration is known to be impossible on the current data.
    fn is_blocked(&self) -> bool {
        self.failure.is_some() || (self.is_settled && self.obstacle.is_some())
    }

    fn reset(&mut self, failure: Option<Box<MigrationFailure>>) {
        self.is_settled = false;
        self.failure = failure;
        self.generation += 1;
    }

    fn report_failure(&self, reason: Option<&Rejection>) {
        if let Some(reporters) = &self.reporters {
            (reporters.failure)(reason.map(Rejection::to_string));
        }
    }

    fn report_edit(&self, edited: Option<&str>) {
        match (&self.reporters, edited) {
            (Some(reporters), _) => (reporters.edit)(edited.map(str::to_owned)),
            (None, Some(script)) => {
                tracing::warn!("{script} was edited after this database had applied it");
            }
            (None, None) => {}
        }
    }
}

impl Survey {
    /// Makes a plan if it gets the `room` for one.
    fn of(sql: &Connection, options: &Options, room: Option<usize>) -> Result<Self, Error> {
        match Self::without_conflict(sql, options, room) {
            Err(Error::Rejected(conflict)) => Ok(Self {
                conflict: Some(conflict),
                ..Self::default()
            }),
            result => result,
        }
    }

    fn without_conflict(
        sql: &Connection,
        options: &Options,
        room: Option<usize>,
    ) -> Result<Self, Error> {
        let history = history::read(sql)?;
        let comparison = plan::compare(sql, &history, options)?;
        let mut missing = comparison.unrecorded.first().map(|first| {
            if first.is_renumbered {
                first.script.without_sql()
            } else {
                first.script.clone()
            }
        });

        // In the first format, each member would record a script of the baseline without running
        // it.
        if let Some(script) = missing.as_mut().filter(|script| script.is_baseline) {
            script.is_baseline = !history::began_with_import(sql)?;
        }

        let plan = match room {
            Some(room) if missing.is_some() => {
                plan::make(sql, &history, options, room, &Moment::now)?
            }
            _ => Plan::default(),
        };
        Ok(Self {
            missing,
            edited: comparison.edits(),
            conflict: None,
            plan,
        })
    }
}

/// A payload that only opens or renews a session needs none. The node rejects one that cannot be
/// decoded.
fn needs_migrations<C: Command>(payload: &[u8]) -> bool {
    let Ok(Some(command)) = machine_command(&payload.to_vec().into()) else {
        return false;
    };
    codec::decode_large::<C>("command", &command).is_ok_and(|command| command.needs_migrations())
}
