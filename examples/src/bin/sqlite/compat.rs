//! Keeps the logs and backups of command version 0 readable, and lets its members stay in the cluster during a rolling upgrade.
//!
//! | command version | real parameters | `$blob` and `$text` | a result that is not UTF-8 |
//! |---|---|---|---|
//! | 0 | may change in the last digit | no | rejects the transaction |
//! | 1 | exact | yes | is `$text` |
//!
//! Version 0 keeps these faults, because other members have applied the same entries with them.

use raft_sqlite::Error;
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::rusqlite::hooks::{AuthAction, AuthContext};
use raft_sqlite::rusqlite::types::ValueRef;
use serde_json::Value;

use super::json::{self, Parameter, Statement};
use super::sandbox;

/// Begins a command of version 1. Version 0 has no mark, and no JSON begins like this.
pub(super) const VERSION_1: &str = "\0v1\0";

pub(super) const BACKUP_KIND: &str = "sqlite::Database";

/// Existing databases may violate them.
pub(super) const FOREIGN_KEYS: bool = false;

/// Stored commands were applied under this rule of the sandbox, so their replay needs it too.
pub(super) fn forbid(context: &AuthContext<'_>) -> Option<&'static str> {
    matches!(
        context.action,
        AuthAction::CreateTable {
            table_name: "sqlite_sequence"
        }
    )
    .then_some("use INTEGER PRIMARY KEY without AUTOINCREMENT")
}

/// Whether version 0 would store the parameters of this request unchanged.
pub(super) fn supports(request: &str) -> bool {
    let Ok(exact) = json::read_statements(request) else {
        return !request.starts_with(VERSION_1);
    };
    Connection::open_in_memory()
        .is_ok_and(|sql| read_statements(&sql, request).is_ok_and(|read| read == exact))
}

/// Runs a command of version 0.
pub(super) fn run(sql: &mut Connection, request: &str) -> Result<String, Error> {
    sandbox::limited(sql, |sql| {
        let statements = read_statements(sql, request)?;
        sandbox::run(sql, &statements, &write_value)
    })
}

fn read_statements(sql: &Connection, request: &str) -> Result<Vec<Statement>, Error> {
    let items: Vec<Value> = serde_json::from_str(request).map_err(Error::rejected)?;
    let mut convert = sql.prepare("SELECT value FROM json_each(?)")?;
    let mut statements = Vec::new();
    for item in items {
        let values =
            convert.query_map([item.to_string()], |row| row.get(0).map(Parameter::Plain))?;
        statements.push(Statement::of(values.collect::<Result<_, _>>()?)?);
    }
    Ok(statements)
}

fn write_value(value: ValueRef<'_>) -> Result<String, Error> {
    if let ValueRef::Text(bytes) = value {
        str::from_utf8(bytes).map_err(Error::rejected)?;
    }
    json::write_value(value)
}
