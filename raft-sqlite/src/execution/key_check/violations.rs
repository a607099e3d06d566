//! Counts the violations of foreign keys, so that a migration fails only for those that it adds.
//!
//! SQLite does not enforce foreign keys by default, so an imported file often has some. A rebuild
//! changes rowids and types, so the rows themselves cannot be compared.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::Connection;

use crate::error::{Error, Rejection};

/// All names are in lower case.
#[derive(Default)]
pub(super) struct Violations {
    tables: BTreeSet<String>,
    rows: BTreeMap<Reference, u64>,
    /// The tables that cannot be checked, because they refer to columns that are not a key.
    mismatches: BTreeMap<String, Rejection>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Reference {
    child: String,
    parent: String,
}

impl Violations {
    /// Counts in each table whose name `is_skipped` does not accept.
    pub(super) fn count(
        sql: &Connection,
        is_skipped: &dyn Fn(&str) -> bool,
    ) -> Result<Self, Error> {
        const TABLES: &str = "SELECT name, sql FROM sqlite_schema WHERE type = 'table'";

        let mut violations = Self::default();
        for table in sql.prepare(TABLES)?.query_map([], |row| row.try_into())? {
            let (name, definition): (String, String) = table?;
            let name = name.to_ascii_lowercase();

            if definition.to_ascii_lowercase().contains("references") && !is_skipped(&name) {
                violations.count_in(sql, &name)?;
            }
            violations.tables.insert(name);
        }
        Ok(violations)
    }

    /// Rejects the violations that the database did not have `before`.
    pub(super) fn check_against(&self, before: &Self) -> Result<(), Error> {
        // A table that has vanished may have become one that is new.
        let may_be_same = |former: &String, name: &String| {
            former == name || (!self.tables.contains(former) && !before.tables.contains(name))
        };
        let had_mismatch = |child: &String| {
            let mut tables = before.mismatches.keys();
            tables.any(|former| may_be_same(former, child))
        };

        if let Some((_, reason)) = self
            .mismatches
            .iter()
            .find(|(table, _)| !had_mismatch(table))
        {
            return Err(reason.clone().into());
        }

        for (Reference { child, parent }, rows) in &self.rows {
            let former_rows: u64 = before
                .rows
                .iter()
                .filter(|(known, _)| {
                    may_be_same(&known.child, child) && may_be_same(&known.parent, parent)
                })
                .map(|(_, rows)| rows)
                .sum();

            if *rows > former_rows && !had_mismatch(child) {
                return Err(Error::rejected(format!(
                    "FOREIGN KEY constraint failed: a row of {child:?} refers to a missing row of {parent:?}; ON DELETE and ON \
                     UPDATE actions run only after `PRAGMA foreign_keys = ON`, so the script must have that, or delete or update \
                     such rows itself"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn count_in(&mut self, sql: &Connection, child: &str) -> Result<(), Error> {
        // Within a script, a temporary table may have the same name.
        let checked = sql.pragma(Some("main"), "foreign_key_check", child, |violation| {
            let reference = Reference {
                child: child.to_owned(),
                parent: violation.get::<_, String>("parent")?.to_ascii_lowercase(),
            };
            *self.rows.entry(reference).or_default() += 1;
            Ok(())
        });

        match checked.map_err(Error::from) {
            Err(Error::Rejected(reason)) if reason.to_string().contains("foreign key mismatch") => {
                self.mismatches.insert(child.to_owned(), reason);
                Ok(())
            }
            other => other,
        }
    }
}
