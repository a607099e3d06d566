//! Detects the schema features that need extra checks after each command: FTS5, deferred foreign
//! keys and `AUTOINCREMENT`. A database without them skips those checks.

use std::collections::BTreeSet;

use rusqlite::Connection;

use super::calls;
use crate::error::Error;

#[derive(Clone, Debug, Default)]
pub(crate) struct Features {
    pub(crate) full_text: FullTextTables,
    /// Also true if a comment or a name looks like a deferred foreign key.
    pub(crate) may_defer_keys: bool,
    /// Whether a table has ever had an `AUTOINCREMENT`.
    pub(crate) has_sequences: bool,
}

/// The names of FTS5's virtual tables, in lower case.
#[derive(Clone, Debug, Default)]
pub(crate) struct FullTextTables {
    pub(crate) indexes: BTreeSet<String>,
    pub(crate) vocabularies: BTreeSet<String>,
}

impl Features {
    pub(crate) fn read(sql: &Connection) -> Result<Self, Error> {
        const NOTABLE: &str =
            "SELECT name, sql, ifnull(rootpage, 0) = 0 AS is_virtual FROM sqlite_schema
            WHERE type = 'table' AND (is_virtual OR instr(upper(sql), 'DEFERRED'))";

        let mut features = Self {
            has_sequences: sql.table_exists(None, "sqlite_sequence")?,
            ..Self::default()
        };
        let mut select = sql.prepare(NOTABLE)?;
        let mut rows = select.query([])?;

        while let Some(row) = rows.next()? {
            if row.get("is_virtual")? {
                let name: String = row.get("name")?;
                let definition: String = row.get("sql")?;
                features.full_text.add(&name, module_of(&definition));
            } else {
                features.may_defer_keys = true;
            }
        }
        Ok(features)
    }
}

impl FullTextTables {
    pub(crate) fn add(&mut self, table: &str, module: &str) {
        let names = if module.eq_ignore_ascii_case("fts5vocab") {
            &mut self.vocabularies
        } else {
            &mut self.indexes
        };
        names.insert(table.to_ascii_lowercase());
    }
}

/// The module in the definition of a virtual table.
pub(crate) fn module_of(definition: &str) -> &str {
    calls::tokens(definition)
        .map(|(_, token)| token)
        .skip_while(|token| !token.eq_ignore_ascii_case("using"))
        .nth(1)
        .unwrap_or_default()
        .trim_matches(['"', '\'', '`', '[', ']'])
}
