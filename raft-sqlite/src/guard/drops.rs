//! Rejects a `DROP TABLE` that changes other tables through their foreign keys. A command that
//! rebuilds a table would otherwise silently delete the rows that refer to it.
//!
//! SQLite has no hook for the end of a statement. But the authorizer names the tables that a `DROP`
//! may write to. Until it names one of them for a later statement, each change of that table
//! belongs to the `DROP`.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::Connection;
use rusqlite::hooks::AuthAction;

use crate::error::Error;
use crate::schema::tables;

#[derive(Debug, Default)]
pub(crate) struct Drops {
    /// The table whose `DROP` is being prepared.
    preparing: Option<String>,
    /// The dropped table, for each table that its `DROP` may write to.
    parents: BTreeMap<String, String>,
    watched: BTreeSet<String>,
    changed: BTreeSet<String>,
}

impl Drops {
    pub(super) fn on_action(&mut self, action: &AuthAction<'_>) {
        let written = match *action {
            AuthAction::DropTable { table_name } => {
                self.preparing = Some(table_name.to_owned());
                return;
            }
            // SQLite removes the table from the schema after it has handled the foreign keys.
            AuthAction::Delete {
                table_name: "sqlite_master",
            } => {
                self.preparing = None;
                return;
            }
            AuthAction::Insert { table_name }
            | AuthAction::Update { table_name, .. }
            | AuthAction::Delete { table_name } => table_name,
            _ => return,
        };

        match &self.preparing {
            Some(_) if written.starts_with("sqlite_") => {} // As when a trigger connects a virtual table.
            Some(parent) if parent != written => {
                self.parents.insert(written.to_owned(), parent.clone());
                self.watched.insert(written.to_owned());
            }
            Some(_) | None => {
                self.watched.remove(written);
            }
        }
    }

    pub(super) fn on_change(&mut self, table: &str) {
        if let Some(table) = self.watched.take(table) {
            self.changed.insert(table);
        }
    }

    /// Whether a dropped table had foreign keys with actions.
    pub(crate) fn may_cascade(&self) -> bool {
        !self.parents.is_empty()
    }

    pub(crate) fn check(&self, sql: &Connection) -> Result<(), Error> {
        for (child, parent) in &self.parents {
            // SQLite reports no changes of a table without a rowid.
            if self.changed.contains(child) || tables::describe(sql, child)?.rowid.is_none() {
                return Err(Error::rejected(format!(
                    "dropping the table {parent:?} would change the rows of {child:?} that refer to it: rebuild a table in a \
                     migration, or drop {child:?} first"
                )));
            }
        }
        Ok(())
    }
}
