//! Notes which tables a migration's statements may change, while SQLite prepares them. The
//! foreign-key check reads only those tables and their children.

use std::collections::BTreeSet;

use rusqlite::hooks::AuthAction;

/// All names are in lower case, and may be those of temporary objects.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The tables that are written, altered or dropped, also by triggers.
    pub(crate) tables: BTreeSet<String>,
    /// The tables that get an index.
    pub(crate) indexed_tables: BTreeSet<String>,
    pub(crate) dropped_indexes: Vec<Index>,
}

#[derive(Debug)]
pub(crate) struct Index {
    pub(crate) table: String,
    pub(crate) name: String,
}

impl Changes {
    pub(super) fn on_action(&mut self, action: &AuthAction<'_>) {
        match *action {
            AuthAction::Insert { table_name }
            | AuthAction::Update { table_name, .. }
            | AuthAction::Delete { table_name }
            | AuthAction::AlterTable { table_name, .. }
            | AuthAction::DropTable { table_name } => {
                self.tables.insert(table_name.to_ascii_lowercase());
            }
            AuthAction::CreateIndex { table_name, .. } => {
                self.indexed_tables.insert(table_name.to_ascii_lowercase());
            }
            AuthAction::DropIndex {
                index_name,
                table_name,
            } => self.dropped_indexes.push(Index {
                table: table_name.to_ascii_lowercase(),
                name: index_name.to_ascii_lowercase(),
            }),
            _ => {} // The other actions change no table that exists.
        }
    }
}
