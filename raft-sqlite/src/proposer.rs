//! The part of a database that its node asks before it proposes a command: for missing migrations, and for the stamp.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::internal::stamps::{self, NextPreparation, STAMP_VERSION, Stamper};
use raft_core::node::ProposeError;
use raft_core::{Node, StateMachineError};

use crate::error::{Error, Rejection};
use crate::execution::Effect;
use crate::functions::moment::Moment;
use crate::migrations::{Migrations, Script, history};
use crate::reader::Reader;
use crate::stamp::{self, CommandStamp, Migration, Requirement};

pub(crate) struct Proposer {
    pub(crate) migrations: Migrations,
    reader: Reader,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Whether the database has all migrations, or cannot get them. `None` if that has to be read.
    verdict: Option<Result<(), Rejection>>,
    /// The checksum of a migration that has failed on the current data, and the reason. It would fail again.
    failure: Option<(String, Rejection)>,
    /// Counts the resets, so that a read from before one gives no verdict.
    generation: u64,
    /// `None` without a service, and after the database is dropped.
    reporter: Option<FailureReporter>,
}

/// Shows in the status why a database cannot be migrated. `None` ends the failure.
type FailureReporter = Box<dyn Fn(Option<String>) + Send + Sync>;

/// Gives the database of `node` its missing [`Migrations`], and waits until this replica has applied them.
///
/// Commands and `Query` do this by themselves. Call it after the read barrier if you read through a [`Reader`]. It returns at
/// once if the database is known to be up to date. While a member runs release 0.1.3, it omits a
/// [baseline](Migrations::baseline).
///
/// # Errors
/// A [`ProposeError`] if the group has not committed them `within` that time; the call is safe to repeat. A [`Rejection`] if a
/// migration has failed or was edited.
pub async fn migrate(node: &Node, within: Duration) -> Result<Result<(), Rejection>, ProposeError> {
    let Some(proposer) = Proposer::of(node) else {
        return Ok(Ok(()));
    };

    loop {
        if let Some(verdict) = proposer.verdict() {
            return Ok(verdict);
        }
        match stamps::prepare(node, within).await {
            Err(ProposeError::TooNew { known, .. })
                if known < Some(STAMP_VERSION) && proposer.is_optional() =>
            {
                return Ok(Ok(()));
            }
            prepared => prepared?,
        }
    }
}

impl Proposer {
    pub(crate) fn new(migrations: Migrations, reader: Reader) -> Self {
        Self {
            migrations,
            reader,
            state: Mutex::default(),
        }
    }

    pub(crate) fn of(node: &Node) -> Option<&Self> {
        let stamper: &dyn Any = stamps::stamper_of(node)?;
        stamper.downcast_ref()
    }

    /// Withdraws the failure that the former reporter has shown.
    pub(crate) fn set_reporter(&self, reporter: Option<FailureReporter>) {
        let mut state = self.state();
        state.report(None);
        state.reporter = reporter;
    }

    /// Call it after the commit of each batch.
    pub(crate) fn on_batch(&self, effect: Effect) {
        let mut state = self.state();
        match effect {
            Effect::Changed if state.failure.is_some() => state.reset(None),
            Effect::Migrated => {
                state.report(None);
                state.reset(None);
            }
            Effect::MigrationFailed { script, reason } => {
                // A program without this script keeps serving, and would never learn that the script was withdrawn.
                if self.migrations.scripts().contains(&script) {
                    state.report(Some(&script.failure(&reason)));
                }
                state.reset(Some((script.checksum, reason)));
            }
            Effect::Changed | Effect::Unchanged => {} // Commands cannot change the history.
        }
    }

    pub(crate) fn on_restore(&self) {
        let mut state = self.state();
        state.report(None);
        state.reset(None);
    }

    fn verdict(&self) -> Option<Result<(), Rejection>> {
        if self.migrations.scripts().is_empty() {
            return Some(Ok(()));
        }
        self.state().verdict.clone()
    }

    async fn next_migration(&self) -> Result<Option<&Script>, Error> {
        while !self.is_prepared() {
            let generation = self.state().generation;
            let history = match self.reader.read(|sql| history::read(sql)).await {
                // The next entry reports the corruption, so that the replica is repaired. It is harmless for intact members.
                Err(Error::Corrupt(_)) => return Ok(self.migrations.scripts().first()),
                history => history?,
            };

            let mut state = self.state();
            if state.generation == generation {
                match self.first_missing(&history, &state) {
                    Ok(Some(script)) => return Ok(Some(script)),
                    settled => {
                        state.report(settled.as_ref().err());
                        state.verdict = Some(settled.map(drop));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The database may have further migrations, from a newer program.
    fn first_missing(
        &self,
        history: &BTreeMap<i64, String>,
        state: &State,
    ) -> Result<Option<&Script>, Rejection> {
        let scripts = self.migrations.scripts();

        let is_edited = |script: &&Script| {
            history
                .get(&script.number)
                .is_some_and(|stored| *stored != script.checksum)
        };
        if let Some(edited) = scripts.iter().find(is_edited) {
            let reason = format!(
                "{edited} was edited after this database had applied it: undo the edit, and add a new migration"
            );
            tracing::error!("{reason}");
            return Err(Rejection::new(reason));
        }

        let missing = scripts
            .iter()
            .find(|script| !history.contains_key(&script.number));
        match (missing, &state.failure) {
            (Some(script), Some((checksum, reason))) if *checksum == script.checksum => {
                Err(script.failure(reason))
            }
            _ => Ok(missing),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stamper for Proposer {
    fn stamp(&self) -> Result<Vec<u8>, StateMachineError> {
        let requirement = match (self.verdict(), self.migrations.scripts().last()) {
            (Some(Err(reason)), _) => Requirement::Unmet(reason),
            (_, Some(last)) => Requirement::Migration(last.number),
            (_, None) => Requirement::Nothing,
        };
        Ok(stamp::encode(&CommandStamp {
            moment: Moment::now()?,
            requirement,
        })?)
    }

    fn is_prepared(&self) -> bool {
        self.verdict().is_some()
    }

    fn next_preparation(&self) -> NextPreparation<'_> {
        Box::pin(async {
            let Some(script) = self.next_migration().await? else {
                return Ok(None);
            };
            Ok(Some(stamp::encode(&Migration {
                moment: Moment::now()?,
                script: script.clone(),
            })?))
        })
    }

    fn is_optional(&self) -> bool {
        self.migrations
            .scripts()
            .iter()
            .all(|script| script.is_baseline)
    }
}

impl State {
    fn reset(&mut self, failure: Option<(String, Rejection)>) {
        self.verdict = None;
        self.failure = failure;
        self.generation += 1;
    }

    fn report(&self, reason: Option<&Rejection>) {
        if let Some(reporter) = &self.reporter {
            reporter(reason.map(Rejection::to_string));
        }
    }
}
