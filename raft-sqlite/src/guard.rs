//! Keeps the user's SQL from everything that would make the replicas differ.

use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use crate::error::Error;
use crate::options::Options;

/// The hooks of one connection. They stay installed, because a new authorizer would expire all prepared statements.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guard(Arc<Mutex<Option<Observed>>>);

/// The notable actions of the user's SQL. This exists only while that SQL runs.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) has_defined_table: bool,
    pub(crate) has_largest_rowid: bool,
    denial: Option<&'static str>,
    /// The previous action has set a root page in the schema.
    is_moving_root: bool,
}

/// The pragmas that depend only on the replicated state.
const PRAGMAS: [&str; 7] = [
    "application_id",
    "foreign_key_list",
    "index_info",
    "index_xinfo",
    "table_info",
    "table_xinfo",
    "user_version",
];

impl Guard {
    pub(crate) fn install(sql: &mut Connection, options: &Options) -> Result<Self, Error> {
        let installed = Self::default();

        let guard = installed.clone();
        let forbid = options.forbid;
        sql.authorizer(Some(move |context: AuthContext<'_>| {
            match &mut *guard.lock() {
                Some(observed) => {
                    observed.authorize(&context, forbidden(&context).or_else(|| forbid(&context)))
                }
                None => Authorization::Allow,
            }
        }))?;

        let guard = installed.clone();
        sql.update_hook(Some(move |_, _: &str, _: &str, rowid| {
            if rowid == i64::MAX
                && let Some(observed) = &mut *guard.lock()
            {
                observed.has_largest_rowid = true;
            }
        }))?;

        // A command that continues after a rollback would commit by itself, without the records.
        let guard = installed.clone();
        sql.commit_hook(Some(move || guard.lock().is_some()))?;
        Ok(installed)
    }

    /// Runs the user's SQL under the rules.
    pub(crate) fn run<T>(
        &self,
        user: impl FnOnce() -> Result<T, Error>,
    ) -> (Result<T, Error>, Observed) {
        *self.lock() = Some(Observed::default());
        let result = user();
        let observed = self.lock().take().unwrap_or_default();
        let result = match (result, observed.denial) {
            (Err(Error::Rejected(rejection)), Some(reason)) => {
                Err(Error::rejected(format!("{rejection}: {reason}")))
            }
            (result, _) => result,
        };
        (result, observed)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Observed>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observed {
    fn authorize(
        &mut self,
        context: &AuthContext<'_>,
        denial: Option<&'static str>,
    ) -> Authorization {
        if denial.is_some() {
            self.denial = denial;
            return Authorization::Deny;
        }
        let is_moving_root = mem::take(&mut self.is_moving_root);
        match context.action {
            AuthAction::CreateTable { .. } | AuthAction::AlterTable { .. } => {
                self.has_defined_table = true;
            }
            AuthAction::Update {
                table_name: "sqlite_master",
                column_name: "rootpage",
            } => self.is_moving_root = true,
            // Page numbers differ between nodes, so they read as NULL. But with `auto_vacuum`, SQLite's own `DROP` needs them.
            AuthAction::Read {
                table_name: "sqlite_master",
                column_name: "rootpage",
            } if !is_moving_root => return Authorization::Ignore,
            _ => {}
        }
        Authorization::Allow
    }
}

fn forbidden(context: &AuthContext<'_>) -> Option<&'static str> {
    let reason = match context.action {
        AuthAction::Read { table_name, .. }
        | AuthAction::Insert { table_name }
        | AuthAction::Update { table_name, .. }
        | AuthAction::Delete { table_name }
        | AuthAction::AlterTable { table_name, .. }
        | AuthAction::CreateIndex { table_name, .. }
        | AuthAction::CreateTrigger { table_name, .. }
            if table_name.eq_ignore_ascii_case("_raft") =>
        {
            "the table _raft belongs to the library"
        }
        AuthAction::Savepoint { savepoint_name, .. }
            if savepoint_name.eq_ignore_ascii_case("_raft") =>
        {
            "the savepoint _raft belongs to the library"
        }
        // However a temporary object is spelled, its creation inserts into that schema.
        AuthAction::Insert { .. } if context.database_name == Some("temp") => {
            "temporary objects are lost when a node restarts"
        }
        AuthAction::Read { table_name, .. } if table_name.eq_ignore_ascii_case("dbstat") => {
            "the page layout differs between nodes"
        }
        AuthAction::Pragma { pragma_name, .. }
            if !PRAGMAS.contains(&pragma_name.to_ascii_lowercase().as_str()) =>
        {
            "this pragma concerns only one node"
        }
        AuthAction::Transaction { .. } => "the statement is in a transaction already",
        AuthAction::Attach { .. } => "other files are not replicated",
        AuthAction::Analyze { .. } => "statistics could give nodes different query plans",
        AuthAction::CreateVtable { .. } => "virtual tables keep state in one node's connection",
        _ => return None,
    };
    Some(reason)
}
