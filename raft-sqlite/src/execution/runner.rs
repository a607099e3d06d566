//! Runs one command or migration in a savepoint.
//!
//! Members have different connections: one has just restarted, and a different one has cached
//! statements and counters from earlier commands. The result must not depend on that. So the runner
//! resets such state, runs the user's SQL under the guard, and checks its effects.

use std::sync::Arc;

use rusqlite::Connection;

use super::deferred_keys;
use crate::connection::Dialect;
use crate::error::{Error, Rejection};
use crate::extensions::Extension;
use crate::functions::moment::{self, Moment};
use crate::guard::rules::Origin;
use crate::guard::{Guard, Observed};
use crate::migrations::gap::Gap;
use crate::migrations::history;
use crate::old_rules::unstamped;
use crate::options::Options;
use crate::schema::features::Features;
use crate::schema::stored_dates::StoredDates;
use crate::schema::tables;
use crate::statements::{cached, pragma};
use crate::{check, records};

/// The inner result is the same on every member. The outer error is this node's.
pub(crate) type Outcome<T> = Result<Result<T, Rejection>, Error>;

#[derive(Debug)]
pub(crate) struct Runner {
    pub(crate) sql: Connection,
    pub(super) options: Options,
    pub(super) dialect: Dialect,
    /// The extensions that were removed from the connection, because the proposer of its entries
    /// lacks them.
    pub(super) hidden: Vec<Extension>,
    pub(super) guard: Guard,
    /// The actions of the latest attempt.
    observed: Observed,
    /// Whether any attempt of the latest transaction has defined a table. A failure may have rolled
    /// that table back.
    has_defined_table: bool,
    /// Whether a rejection of the current attempt must end the transaction.
    pub(super) needs_whole_rollback: bool,
    /// The `schema_version` at which the schema was last read from the file, if that is known.
    loaded_version: Option<i64>,
    /// Read when it is first needed.
    stored_dates: Option<StoredDates>,
    /// Read when it is first needed.
    features: Option<Features>,
    /// The migration that was last found in the history, which commands cannot change.
    found_migration: Option<i64>,
    /// Read when it is first needed.
    gap: Option<Arc<Gap>>,
}

impl Runner {
    pub(crate) fn new(
        mut sql: Connection,
        options: &Options,
        dialect: Dialect,
    ) -> Result<Self, Error> {
        Ok(Self {
            guard: Guard::install(&mut sql, options)?,
            sql,
            options: options.clone(),
            dialect,
            hidden: Vec::new(),
            observed: Observed::default(),
            has_defined_table: false,
            needs_whole_rollback: false,
            loaded_version: None,
            stored_dates: None,
            features: None,
            found_migration: None,
            gap: None,
        })
    }

    /// Removes these extensions from the connection. Only a new connection has them again.
    pub(super) fn hide(&mut self, extensions: Vec<Extension>) -> Result<(), Error> {
        if extensions.is_empty() {
            return Ok(());
        }

        for extension in &extensions {
            extension.remove_from(&self.sql)?;
        }
        self.hidden = extensions;
        self.refresh()
    }

    pub(crate) fn begin(&mut self) -> Result<(), Error> {
        self.has_defined_table = false;
        self.execute("BEGIN IMMEDIATE")
    }

    /// Ends the transaction, unless SQLite has done so.
    pub(super) fn roll_back(&mut self) -> Result<(), Error> {
        if !self.sql.is_autocommit() {
            self.execute("ROLLBACK")?;
        }
        self.refresh()
    }

    /// Runs `work`, and undoes it if it is rejected. A rejection may also end the transaction.
    pub(crate) fn attempt<T>(
        &mut self,
        work: &impl Fn(&mut Self) -> Result<T, Error>,
    ) -> Outcome<T> {
        self.observed = Observed::default();
        self.needs_whole_rollback = false;
        self.execute("SAVEPOINT _raft")?;

        match work(self).and_then(|response| self.keep().map(|()| response)) {
            Ok(response) => Ok(Ok(response)),
            Err(Error::Rejected(rejection)) => {
                self.undo()?;
                Ok(Err(rejection))
            }
            Err(error) => Err(error),
        }
    }

    pub(super) fn require_migration(&mut self, number: i64) -> Result<(), Error> {
        if self.found_migration != Some(number) {
            history::require(&self.sql, number)?;
            self.found_migration = Some(number);
        }
        Ok(())
    }

    pub(super) fn gap(&mut self) -> Result<Arc<Gap>, Error> {
        let scripts = self.options.migrations.scripts();
        let gap = match &mut self.gap {
            Some(gap) => gap,
            unread @ None => unread.insert(Arc::new(Gap::read(&self.sql, scripts)?)),
        };
        Ok(Arc::clone(gap))
    }

    /// Runs the user's SQL, and checks its effects.
    pub(crate) fn guarded<T>(
        &mut self,
        origin: Origin,
        moment: Option<Moment>,
        user: impl FnOnce(&mut Connection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        match self.dialect {
            Dialect::Unstamped => records::reset_counters(&self.sql)?,
            Dialect::Stamped => records::clear_counters(&self.sql)?,
        }

        let features = self.features()?;
        let had_full_text = !features.full_text.indexes.is_empty();
        let hidden_modules = self.hidden_modules()?;
        let entered = moment.map(Moment::enter);
        let (result, observed) =
            self.guard
                .run_as(origin, features.full_text, hidden_modules, || {
                    user(&mut self.sql)
                });
        let has_replaced_now = moment::has_replaced_now();
        drop(entered);

        // A virtual table does not know the savepoints from before its creation.
        self.needs_whole_rollback |= observed.has_created_virtual_table;
        self.has_defined_table |= observed.has_defined_table;
        self.observed = observed;

        if self.observed.full_text.forbids_caching() {
            self.sql.flush_prepared_statement_cache();
        }
        if self.observed.has_largest_rowid {
            // Whatever the command has done since then depends on chance.
            return Err(Error::rejected(check::LARGEST_ROWID));
        }
        let response = result?;

        // The features are those from before the user's SQL.
        if had_full_text || self.observed.has_created_virtual_table {
            self.flush_full_text()?;
        }
        self.check_effects()?;
        if features.has_sequences || self.observed.has_defined_table {
            check::sequences(&self.sql)?;
        }
        if has_replaced_now {
            self.check_stored_dates()?;
        }

        let enforces_keys = self.options.foreign_keys && origin != Origin::Migration;
        let may_have_new_keys = origin == Origin::Command && self.observed.has_defined_table;
        if enforces_keys && (features.may_defer_keys || may_have_new_keys) {
            deferred_keys::check(&self.sql)?;
        }
        Ok(response)
    }

    /// Makes the connection like a new one: without cached statements, and without the state of
    /// virtual tables.
    pub(super) fn refresh(&mut self) -> Result<(), Error> {
        self.sql.flush_prepared_statement_cache();
        self.loaded_version = None;
        self.stored_dates = None;
        self.features = None;
        self.found_migration = None;
        self.gap = None;

        // The query loads the schema again, which must not happen under a command's limits.
        Ok(self
            .sql
            .execute_batch("PRAGMA writable_schema = RESET; SELECT 1 FROM _raft WHERE 0")?)
    }

    /// Whether a new connection might accept work that this one rejects. FTS5 keeps its statements,
    /// whose steps add up for a progress handler. And after a failed `DROP`, the changes of a
    /// cached statement look like those of the `DROP`.
    pub(super) fn may_reject_wrongly(&self) -> Result<bool, Error> {
        Ok(self.dialect == Dialect::Stamped
            && (self.observed.drops.may_cascade() || tables::has_virtual(&self.sql)?))
    }

    /// Whether an `AUTOINCREMENT` or a full-text index is the only reason besides the disk for the
    /// latest attempt to fail with `SQLITE_FULL`.
    pub(super) fn may_exhaust_numbers(&self) -> Result<bool, Error> {
        let has_quota = pragma(&self.sql, "max_page_count")? < i64::from(i32::MAX);
        Ok(!has_quota
            && (self.has_defined_table
                || self.sql.table_exists(None, "sqlite_sequence")?
                || tables::has_virtual(&self.sql)?))
    }

    pub(super) fn execute(&self, statement: &str) -> Result<(), Error> {
        cached(&self.sql, statement)?.execute([])?;
        Ok(())
    }

    fn features(&mut self) -> Result<Features, Error> {
        let features = match &mut self.features {
            Some(features) => features,
            unread @ None => unread.insert(Features::read(&self.sql)?),
        };
        Ok(features.clone())
    }

    /// A table of the same name takes the place of a module.
    fn hidden_modules(&self) -> Result<Vec<String>, Error> {
        let mut modules = Vec::new();
        for module in self.hidden.iter().filter_map(Extension::module) {
            if !self.sql.table_exists(None, module)? {
                modules.push(module.to_owned());
            }
        }
        Ok(modules)
    }

    /// FTS5 writes its pending changes at each savepoint. Otherwise its segments would depend on
    /// the batch.
    fn flush_full_text(&self) -> Result<(), Error> {
        self.execute("SAVEPOINT _raft")?;
        self.execute("RELEASE _raft")
    }

    fn check_effects(&mut self) -> Result<(), Error> {
        if self.observed.has_ddl {
            self.follow_schema()?;
        }

        if self.dialect == Dialect::Stamped {
            self.observed.drops.check(&self.sql)?;
            check::column_names(&self.sql, &self.observed.created_tables)?;
            check::altered_indexes(&self.sql, &self.observed.altered_tables)?;
        }
        if self.observed.has_defined_table {
            if self.dialect == Dialect::Unstamped && self.options.foreign_keys {
                unstamped::no_deferred_keys(&self.sql)?;
            }
            check::foreign_keys(&self.sql, &self.options)?;
        }
        Ok(())
    }

    fn follow_schema(&mut self) -> Result<(), Error> {
        // The guard must see such a statement each time.
        self.sql.flush_prepared_statement_cache();

        let version = pragma(&self.sql, "schema_version")?;
        if self.loaded_version != Some(version) {
            self.refresh()?;
            self.loaded_version = Some(version);
        }
        Ok(())
    }

    fn check_stored_dates(&mut self) -> Result<(), Error> {
        let stored = match &mut self.stored_dates {
            Some(stored) => stored,
            unread @ None => unread.insert(StoredDates::read(&self.sql)?),
        };

        let has_same_expressions =
            !self.observed.has_created_index && self.observed.altered_tables.is_empty();
        stored.check(
            &self.sql,
            has_same_expressions.then_some(&self.observed.dated_rows),
        )
    }

    fn keep(&self) -> Result<(), Error> {
        if !self.use_savepoint("RELEASE _raft")? {
            return Err(Error::rejected(
                "a statement has rolled the transaction back",
            ));
        }
        Ok(())
    }

    fn undo(&mut self) -> Result<(), Error> {
        if self.needs_whole_rollback || !self.use_savepoint("ROLLBACK TO _raft")? {
            return self.roll_back();
        }

        self.execute("RELEASE _raft")?;
        if self.observed.has_ddl {
            self.refresh()?;
        }
        Ok(())
    }

    /// Returns `false` if the savepoint is gone, because SQLite has rolled back its transaction. A
    /// rollback hook cannot tell that: with one, rusqlite 0.44 crashes if the connection is closed
    /// within a transaction.
    fn use_savepoint(&self, statement: &str) -> Result<bool, Error> {
        match self.execute(statement) {
            Ok(()) => Ok(true),
            Err(Error::Rejected(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
