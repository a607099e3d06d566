//! The rules for commands without a stamp. Logs may still hold such entries, and their results must
//! not change.

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext};

use crate::error::Error;
use crate::statements::{is_among, reject_table};

/// The response if the schema uses a function or a feature that only stamped commands have.
pub(crate) const SCHEMA_NEEDS_STAMP: &str = "the schema needs release 0.1.4, and a member may lack it: start or upgrade every member, and try again";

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

/// The reason why an action is forbidden. The rules of stamped commands and of reads fall back on
/// these.
pub(crate) fn forbidden(context: &AuthContext<'_>) -> Option<&'static str> {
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
        AuthAction::Pragma { pragma_name, .. } if !is_among(pragma_name, &PRAGMAS) => {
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

/// Rejects a schema with a deferred foreign key.
pub(crate) fn no_deferred_keys(sql: &Connection) -> Result<(), Error> {
    const DEFERRED: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%DEFERRABLE%INITIALLY%DEFERRED%'";
    reject_table(
        sql,
        DEFERRED,
        "deferred foreign keys are not supported: remove INITIALLY DEFERRED",
    )
}
