//! Rejects SQL that would make the replicas diverge.
//!
//! The guard installs SQLite's authorizer and hooks on a connection. While the user's SQL runs, it
//! denies what `rules` forbids, and records what has happened for the checks that follow. The
//! library's own SQL is not restricted.

pub(crate) mod changes;
mod drops;
mod full_text;
pub(crate) mod rules;

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use self::changes::Changes;
use self::drops::Drops;
use self::full_text::{FullText, HIDDEN_COLUMN};
use self::rules::{Origin, Rules, Verdict};
use crate::error::Error;
use crate::functions::moment;
use crate::options::Options;
use crate::schema::features::FullTextTables;
use crate::schema::stored_dates::ChangedRows;

/// The hooks of one connection. They stay installed, because a new authorizer would expire all
/// prepared statements.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guard(Arc<Mutex<Option<Observed>>>);

/// What the user's SQL has done so far. This exists only while that SQL runs.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    origin: Origin,
    /// Whether it has prepared a statement that can change the schema.
    pub(crate) has_ddl: bool,
    pub(crate) has_defined_table: bool,
    pub(crate) has_created_index: bool,
    pub(crate) has_created_virtual_table: bool,
    pub(crate) created_tables: BTreeSet<String>,
    /// The names that these tables had at the time.
    pub(crate) altered_tables: BTreeSet<String>,
    /// Only of a migration, and since the latest pause.
    changes: Changes,
    pub(crate) drops: Drops,
    pub(crate) full_text: FullText,
    /// The rows that it has written since it has first used `'now'`.
    pub(crate) dated_rows: ChangedRows,
    pub(crate) has_largest_rowid: bool,
    denial: Option<&'static str>,
    /// The modules that must seem to be missing, in lower case.
    hidden_modules: Vec<String>,
    /// The hidden module that the SQL has tried to read.
    missing_module: Option<String>,
    /// The previous action has set a root page in the schema.
    is_moving_root: bool,
}

impl Guard {
    pub(crate) fn install(sql: &mut Connection, options: &Options) -> Result<Self, Error> {
        let installed = Self::default();

        let guard = installed.clone();
        let rules = Rules::new(options);
        sql.authorizer(Some(move |context: AuthContext<'_>| {
            match &mut *guard.lock() {
                Some(observed) => observed.authorize(&context, &rules),
                None => Authorization::Allow,
            }
        }))?;

        let guard = installed.clone();
        sql.update_hook(Some(move |_, _: &str, table: &str, rowid| {
            if let Some(observed) = &mut *guard.lock() {
                observed.on_change(table, rowid);
            }
        }))?;

        // A command that continues after a rollback would commit by itself, without the records.
        let guard = installed.clone();
        sql.commit_hook(Some(move || guard.lock().is_some()))?;
        Ok(installed)
    }

    /// Runs the user's read under the rules.
    pub(crate) fn run<T>(
        &self,
        read: impl FnOnce() -> Result<T, Error>,
    ) -> (Result<T, Error>, Observed) {
        self.run_as(Origin::Read, FullTextTables::default(), Vec::new(), read)
    }

    /// Runs the user's SQL under the rules for its origin. It cannot read the hidden columns of
    /// `full_text`, or the `hidden_modules`.
    pub(crate) fn run_as<T>(
        &self,
        origin: Origin,
        full_text: FullTextTables,
        hidden_modules: Vec<String>,
        user: impl FnOnce() -> Result<T, Error>,
    ) -> (Result<T, Error>, Observed) {
        *self.lock() = Some(Observed {
            origin,
            full_text: FullText::new(full_text),
            hidden_modules,
            ..Observed::default()
        });
        let result = user();
        let observed = self.lock().take().unwrap_or_default();
        let result = match (result, &observed.missing_module, observed.denial) {
            (Err(Error::Rejected(_)), Some(module), _) => {
                Err(Error::rejected(format!("no such table: {module}")))
            }
            (Err(Error::Rejected(rejection)), None, Some(reason)) => {
                Err(Error::rejected(format!("{rejection}: {reason}")))
            }
            (result, ..) => result,
        };
        (result, observed)
    }

    /// Runs the library's own SQL between two statements of a migration. `own` gets the changes
    /// that have been prepared since the previous pause.
    pub(crate) fn pause<T>(&self, own: impl FnOnce(&Changes) -> T) -> T {
        let mut observed = self.lock().take();
        let changes = observed
            .as_mut()
            .map(|observed| mem::take(&mut observed.changes));

        let result = own(&changes.unwrap_or_default());
        *self.lock() = observed;
        result
    }

    fn lock(&self) -> MutexGuard<'_, Option<Observed>> {
        self.0.lock()
    }
}

impl Observed {
    fn authorize(&mut self, context: &AuthContext<'_>, rules: &Rules) -> Authorization {
        match rules.judge(context, self.origin, !self.altered_tables.is_empty()) {
            Verdict::Allow => self.on_action(&context.action),
            Verdict::Skip => return Authorization::Ignore,
            Verdict::Deny(reason) => {
                self.denial = Some(reason);
                return Authorization::Deny;
            }
        }

        if let AuthAction::Read { table_name, .. } = context.action
            && self
                .hidden_modules
                .iter()
                .any(|module| module.eq_ignore_ascii_case(table_name))
        {
            self.missing_module = Some(table_name.to_owned());
            return Authorization::Deny;
        }

        if !self.full_text.allows(&context.action) {
            self.denial = Some(HIDDEN_COLUMN);
            return Authorization::Deny;
        }

        // Page numbers differ between nodes, so they read as NULL. But with `auto_vacuum`, SQLite's
        // own `DROP` needs them.
        let sets_root = matches!(
            context.action,
            AuthAction::Update {
                table_name: "sqlite_master",
                column_name: "rootpage"
            }
        );
        let is_moving_root = mem::replace(&mut self.is_moving_root, sets_root);
        match context.action {
            AuthAction::Read {
                table_name: "sqlite_master",
                column_name: "rootpage",
            } if !is_moving_root => Authorization::Ignore,
            _ => Authorization::Allow,
        }
    }

    fn on_action(&mut self, action: &AuthAction<'_>) {
        self.drops.on_action(action);
        if self.origin == Origin::Migration {
            self.changes.on_action(action);
        }

        match *action {
            // Every `CREATE` and `DROP` has one of these.
            AuthAction::Insert {
                table_name: "sqlite_master",
            }
            | AuthAction::Delete {
                table_name: "sqlite_master",
            } => self.has_ddl = true,
            AuthAction::CreateTable { table_name } => {
                self.has_defined_table = true;
                self.created_tables.insert(table_name.to_owned());
            }
            AuthAction::CreateIndex { .. } => self.has_created_index = true,
            AuthAction::CreateVtable { .. } => self.has_created_virtual_table = true,
            AuthAction::AlterTable { table_name, .. } => {
                self.has_ddl = true;
                self.has_defined_table = true;
                self.altered_tables.insert(table_name.to_owned());
            }
            _ => {} // No check depends on the other actions.
        }
    }

    fn on_change(&mut self, table: &str, rowid: i64) {
        self.has_largest_rowid |= rowid == i64::MAX;
        self.drops.on_change(table);

        if moment::has_replaced_now() {
            self.dated_rows.add(table, rowid);
        }
    }
}
