//! Keeps commands from reading the hidden column of an FTS5 table, whose value counts the cursors
//! of one connection.
//!
//! That column has its table's name. A search needs it as the operand of `MATCH` or of a function
//! such as `bm25`. The authorizer sees a function before its arguments, which tells those uses from
//! the others.

use std::mem;

use rusqlite::hooks::AuthAction;

use crate::schema::features::FullTextTables;
use crate::statements::is_among;

pub(super) const HIDDEN_COLUMN: &str = "the hidden column of an FTS5 table differs between nodes: use it only before MATCH, \
    which can replace `=`, or as the first argument of bm25, highlight or snippet";

/// The functions that take a column of an FTS5 table, and do not return its value.
const FUNCTIONS: [&str; 5] = ["bm25", "fts5_get_locale", "highlight", "match", "snippet"];

#[derive(Debug, Default)]
pub(crate) struct FullText {
    tables: FullTextTables,
    /// The number of calls whose column is still to come.
    open_calls: usize,
    /// Whether the previous action has begun a `SELECT`.
    follows_select: bool,
    has_renamed_index: bool,
    has_call: bool,
    has_read_vocabulary: bool,
}

impl FullText {
    pub(super) fn new(tables: FullTextTables) -> Self {
        Self {
            tables,
            ..Self::default()
        }
    }

    /// Whether a statement may have affected the verdict on a later one. The guard must see both
    /// each time, so they cannot stay in the cache.
    pub(crate) fn forbids_caching(&self) -> bool {
        self.has_call || self.has_read_vocabulary
    }

    /// Must be given all actions, in their order.
    pub(super) fn allows(&mut self, action: &AuthAction<'_>) -> bool {
        let is_select = matches!(action, AuthAction::Select);
        let follows_select = mem::replace(&mut self.follows_select, is_select);

        match *action {
            AuthAction::Read {
                table_name,
                column_name,
            } if !self.tables.indexes.is_empty() => {
                return self.allows_read(table_name, column_name, follows_select);
            }
            AuthAction::Function { function_name } if is_among(function_name, &FUNCTIONS) => {
                self.open_calls += 1;
                self.has_call = true;
            }
            AuthAction::CreateVtable {
                table_name,
                module_name,
            } => self.tables.add(table_name, module_name),
            AuthAction::AlterTable { table_name, .. } => {
                self.has_renamed_index |= self
                    .tables
                    .indexes
                    .contains(&table_name.to_ascii_lowercase());
            }
            _ => {} // The other actions neither read the column nor name a new table.
        }
        true
    }

    fn allows_read(&mut self, table: &str, column: &str, follows_select: bool) -> bool {
        let table = table.to_ascii_lowercase();
        self.has_read_vocabulary |= self.tables.vocabularies.contains(&table);

        // The authorizer is not told a table's new name, but FTS5 reads its settings when it
        // connects under that name.
        if self.has_renamed_index
            && let Some(index) = table.strip_suffix("_config")
        {
            self.tables.indexes.insert(index.to_owned());
        }
        if !self.tables.indexes.contains(&table) {
            return true;
        }

        let is_argument = self.open_calls > 0;
        self.open_calls = self.open_calls.saturating_sub(1);

        // `fts5vocab` finds its index by selecting the column.
        let is_for_vocabulary = follows_select && self.has_read_vocabulary;
        is_argument || is_for_vocabulary || !column.eq_ignore_ascii_case(&table)
    }
}
