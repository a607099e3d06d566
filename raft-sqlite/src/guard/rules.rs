//! The rules for which SQL may run. They depend on its [`Origin`], because a read, a command and a
//! migration may each do different things.

use rusqlite::hooks::{AuthAction, AuthContext, TransactionOperation};

use crate::old_rules::unstamped;
use crate::options::Options;
use crate::statements::is_among;

/// The source of some SQL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    Read,
    /// A command without a stamp. Its rules never change.
    UnstampedCommand,
    Command,
    Migration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Allow,
    /// The statement succeeds, and does nothing.
    Skip,
    Deny(&'static str),
}

/// The library's rules, together with the application's.
pub(super) struct Rules {
    forbid: fn(&AuthContext<'_>) -> Option<&'static str>,
    forbid_unstamped: fn(&AuthContext<'_>) -> Option<&'static str>,
}

/// The settings that a migration may change until its end.
pub(crate) const MIGRATION_SETTINGS: [&str; 2] = ["legacy_alter_table", "recursive_triggers"];

/// The pragmas of migration scripts whose subjects the library manages.
const MANAGED_PRAGMAS: &[&str] = &[
    "analysis_limit",
    "auto_vacuum",
    "busy_timeout",
    "cache_size",
    "defer_foreign_keys",
    "encoding",
    "foreign_keys",
    "incremental_vacuum",
    "integrity_check",
    "journal_mode",
    "journal_size_limit",
    "locking_mode",
    "mmap_size",
    "optimize",
    "page_size",
    "quick_check",
    "secure_delete",
    "synchronous",
    "temp_store",
    "trusted_schema",
    "wal_autocheckpoint",
    "wal_checkpoint",
];

/// The modules of virtual tables whose content depends only on the statements.
pub(crate) const MODULES: [&str; 2] = ["fts5", "fts5vocab"];
pub(crate) const OTHER_MODULE: &str = "virtual tables other than FTS5 are not supported";

impl Rules {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            forbid: options.forbid,
            forbid_unstamped: options.forbid_unstamped,
        }
    }

    pub(super) fn judge(
        &self,
        context: &AuthContext<'_>,
        origin: Origin,
        has_altered_table: bool,
    ) -> Verdict {
        if let Some(verdict) = for_sqlite_itself(context, origin, has_altered_table) {
            return verdict;
        }

        let denial = match origin {
            Origin::UnstampedCommand => unstamped::forbidden(context)
                .or_else(|| (self.forbid)(context))
                .or_else(|| (self.forbid_unstamped)(context)),
            Origin::Read | Origin::Command => forbidden(context).or_else(|| (self.forbid)(context)),
            Origin::Migration => return for_migration(context),
        };
        denial.map_or(Verdict::Allow, Verdict::Deny)
    }
}

/// The verdict on a pragma that SQLite runs within a different statement.
fn for_sqlite_itself(
    context: &AuthContext<'_>,
    origin: Origin,
    has_altered_table: bool,
) -> Option<Verdict> {
    let AuthAction::Pragma { pragma_name, .. } = context.action else {
        return None;
    };

    match (pragma_name, origin) {
        (_, Origin::UnstampedCommand) => None,
        // FTS5 asks whether a different connection has written. The number differs between nodes,
        // and a writer needs none.
        ("data_version", Origin::Read) => context.database_name.map(|_| Verdict::Allow),
        ("data_version", _) => context.database_name.map(|_| Verdict::Skip),
        // `ALTER TABLE` tests the existing rows against a new constraint.
        ("quick_check", _) if has_altered_table => Some(Verdict::Allow),
        _ => None,
    }
}

fn for_migration(context: &AuthContext<'_>) -> Verdict {
    match context.action {
        AuthAction::Transaction {
            operation: TransactionOperation::Rollback,
        } => Verdict::Deny("a migration is one transaction, so use a savepoint to undo a part"),
        AuthAction::Transaction { .. } | AuthAction::Analyze { .. } => Verdict::Skip,
        AuthAction::Pragma { pragma_name, .. } if is_among(pragma_name, MANAGED_PRAGMAS) => {
            Verdict::Skip
        }
        AuthAction::Pragma { pragma_name, .. } if is_among(pragma_name, &MIGRATION_SETTINGS) => {
            Verdict::Allow
        }
        // That table cannot be dropped, and would hide the real one from later commands.
        AuthAction::CreateTable {
            table_name: "sqlite_sequence",
        } if context.database_name == Some("temp") => {
            Verdict::Deny("a temporary table cannot have AUTOINCREMENT")
        }
        AuthAction::Insert { .. } if context.database_name == Some("temp") => Verdict::Allow,
        _ => forbidden(context).map_or(Verdict::Allow, Verdict::Deny),
    }
}

fn forbidden(context: &AuthContext<'_>) -> Option<&'static str> {
    match context.action {
        AuthAction::Insert { table_name }
        | AuthAction::Update { table_name, .. }
        | AuthAction::Delete { table_name }
        | AuthAction::AlterTable { table_name, .. }
        | AuthAction::CreateTable { table_name }
        | AuthAction::CreateIndex { table_name, .. }
        | AuthAction::CreateTrigger { table_name, .. }
            if table_name.eq_ignore_ascii_case("_raft_migrations") =>
        {
            Some("the table _raft_migrations belongs to the library")
        }
        AuthAction::Pragma { pragma_name, .. }
            if context.database_name == Some("temp")
                && is_among(pragma_name, &["application_id", "user_version"]) =>
        {
            Some("the temporary database is lost when a node restarts")
        }
        AuthAction::CreateVtable { module_name, .. } => {
            (!is_among(module_name, &MODULES)).then_some(OTHER_MODULE)
        }
        AuthAction::Pragma { pragma_name, .. }
            if is_among(pragma_name, &["foreign_key_check", "index_list"]) =>
        {
            None
        }
        AuthAction::Pragma { pragma_name, .. }
            if is_among(pragma_name, &["foreign_keys", "defer_foreign_keys"]) =>
        {
            Some(
                "this pragma concerns only one node: rebuild tables in a migration, where foreign keys are off",
            )
        }
        _ => unstamped::forbidden(context),
    }
}
