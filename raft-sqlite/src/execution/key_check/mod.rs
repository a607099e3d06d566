//! Checks that a migration adds no foreign-key violation, without reading the tables that it cannot
//! affect.
//!
//! The verdict must equal that of counting the violations of all tables before and after the
//! scripts, because every member, and every replay of the log, must accept or reject the same
//! migration. But a child table's violations change only when a statement affects it or one of its
//! parents. So it is first counted just before such a statement, and never if there is none.

mod children;
#[cfg(test)]
mod tests;
mod violations;

use std::collections::BTreeSet;

use rusqlite::Connection;

use self::children::Children;
use self::violations::Violations;
use super::runner::Runner;
use crate::error::Error;
use crate::extensions::Extensions;
use crate::guard::Guard;
use crate::guard::changes::{Changes, Index};

pub(super) struct KeyCheck {
    guard: Guard,
    /// The violations before the migration, of the tables that are not in `unaffected`.
    before: Violations,
    /// The tables that have the same violations as at the beginning, and have not been counted.
    unaffected: Children,
}

/// The tables whose violations a statement may change.
#[derive(Clone, Copy)]
pub(super) enum Reach {
    NoTable,
    /// The tables that the guard saw while the statement was prepared, and their children.
    ObservedTables,
    AnyTable,
}

impl KeyCheck {
    pub(super) fn begin(runner: &Runner) -> Result<Self, Error> {
        // The guard sees what a function or a module writes only while the statement runs, which is
        // too late.
        let unaffected = match Extensions::of(&runner.options)?.may_write() {
            true => Children::new(),
            false => children::predictable(&runner.sql)?,
        };

        Ok(Self {
            guard: runner.guard.clone(),
            before: Violations::count(&runner.sql, &|table| unaffected.contains_key(table))?,
            unaffected,
        })
    }

    /// Must be called for each statement, after its preparation and before it runs.
    pub(super) fn before_statement(&mut self, sql: &Connection, reach: Reach) -> Result<(), Error> {
        self.guard.pause(|changes| {
            let affected = match reach {
                Reach::NoTable => Vec::new(),
                Reach::ObservedTables => affected_by(sql, changes, &self.unaffected)?,
                Reach::AnyTable => self.unaffected.keys().cloned().collect(),
            };

            for child in affected {
                self.before.count_in(sql, &child)?;
                self.unaffected.remove(&child);
            }
            Ok(())
        })
    }

    /// Rejects the violations that the statements have added.
    pub(super) fn finish(self, sql: &Connection) -> Result<(), Error> {
        let after = Violations::count(sql, &|table| self.unaffected.contains_key(table))?;
        after.check_against(&self.before)
    }
}

fn affected_by(
    sql: &Connection,
    changes: &Changes,
    children: &Children,
) -> Result<Vec<String>, Error> {
    let mut losing_keys = BTreeSet::new();
    for index in &changes.dropped_indexes {
        if is_unique(sql, index)? {
            losing_keys.insert(&index.table);
        }
    }

    let affected = children.iter().filter(|(child, keys)| {
        changes.tables.contains(*child)
            || keys.iter().any(|key| {
                // A new index may take the place of the one that the key uses. For one column both
                // have the same entries, but SQLite also takes an index on `(a, a)` for a key to
                // `(a, b)`.
                changes.tables.contains(&key.parent)
                    || (key.named_columns > 0 && losing_keys.contains(&key.parent))
                    || (key.named_columns > 1 && changes.indexed_tables.contains(&key.parent))
            })
    });
    Ok(affected.map(|(child, _)| child.clone()).collect())
}

fn is_unique(sql: &Connection, index: &Index) -> Result<bool, Error> {
    let mut is_unique = false;

    sql.pragma(Some("main"), "index_list", &index.table, |listed| {
        let name = listed.get_ref("name")?.as_bytes()?;
        if name.eq_ignore_ascii_case(index.name.as_bytes()) {
            is_unique = listed.get("unique")?;
        }
        Ok(())
    })?;
    Ok(is_unique)
}
