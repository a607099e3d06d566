//! The schema after each migration. Before a database adopts migrations without running them, it is
//! compared with these.
//!
//! Real databases have further tables and indexes, and other spellings. So only the names that some
//! migration creates count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use rusqlite::Connection;

use crate::error::Error;

/// The schemas of an empty database after 0, 1 and more migrations. Here, a *count* is such a
/// number of migrations.
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    /// For each part, the counts at which it appears and disappears in turn.
    changes: BTreeMap<Part, Vec<usize>>,
    /// The counts at which a table or a column does so.
    table_changes: BTreeSet<usize>,
    /// The last count. A further migration does not exist, or fails on an empty database.
    pub(crate) count_max: usize,
}

/// A table, a column or a different object of a schema. Its name is in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Table(String),
    Column(String),
    /// An index, a trigger or a view.
    Other {
        kind: String,
        name: String,
    },
}

/// A way in which a database differs from the schema at its claimed count.
pub(crate) enum Difference<'a> {
    Lacks(&'a Part),
    /// A migration within the count drops the part.
    Keeps(&'a Part),
    /// The part appears only at this later count.
    HasEarly(&'a Part, usize),
}

impl Schemas {
    /// Adds the schema that `sql` has after the next migration.
    pub(crate) fn add(&mut self, sql: &Connection) -> Result<(), Error> {
        let parts = parts_of(sql)?;
        for part in &parts {
            self.changes.entry(part.clone()).or_default();
        }

        self.count_max += 1;
        for (part, changes) in &mut self.changes {
            if parts.contains(part) == exists_after(changes) {
                continue;
            }
            changes.push(self.count_max);
            if part.holds_data() {
                self.table_changes.insert(self.count_max);
            }
        }
        Ok(())
    }

    /// Compares the parts of a database with those after `count` migrations. There is no difference
    /// from an unknown schema.
    pub(crate) fn differences(&self, found: &BTreeSet<Part>, count: usize) -> Vec<Difference<'_>> {
        if count > self.count_max {
            return Vec::new();
        }

        // People add and drop indexes by hand. So other parts count only for the migrations that
        // tables and columns cannot tell apart.
        let before = self.table_changes.range(..=count).next_back();
        let after = self.table_changes.range(count + 1..).next();
        let alike = before.map_or(0, |at| at + 1)..after.map_or(usize::MAX, |at| *at);

        let mut differences = Vec::new();
        for (part, changes) in &self.changes {
            let (past, future) = changes.split_at(changes.partition_point(|at| *at <= count));
            if found.contains(part) == exists_after(past) {
                continue;
            }

            let (difference, at) = match future.first() {
                _ if exists_after(past) => (Difference::Lacks(part), past.last()),
                Some(at) => (Difference::HasEarly(part, *at), Some(at)),
                None => (Difference::Keeps(part), past.last()),
            };
            if part.holds_data() || at.is_some_and(|at| alike.contains(at)) {
                differences.push(difference);
            }
        }
        differences
    }

    /// The counts without any difference. There are several if a migration changes only rows.
    pub(crate) fn matches(&self, found: &BTreeSet<Part>) -> Vec<usize> {
        (0..=self.count_max)
            .filter(|count| self.differences(found, *count).is_empty())
            .collect()
    }
}

impl Part {
    fn holds_data(&self) -> bool {
        matches!(self, Self::Table(_) | Self::Column(_))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table(name) => write!(f, "the table {name}"),
            Self::Column(name) => write!(f, "the column {name}"),
            Self::Other { kind, name } => write!(f, "the {kind} {name}"),
        }
    }
}

impl fmt::Display for Difference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lacks(part) => write!(f, "lacks {part}"),
            Self::Keeps(part) => write!(f, "still has {part}"),
            Self::HasEarly(part, _) => write!(f, "already has {part}"),
        }
    }
}

pub(crate) fn parts_of(sql: &Connection) -> Result<BTreeSet<Part>, Error> {
    const OBJECTS: &str = "SELECT type, name FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND name NOT GLOB '_raft*'";

    let mut parts = BTreeSet::new();
    for object in sql.prepare(OBJECTS)?.query_map([], |row| row.try_into())? {
        let (kind, name): (String, String) = object?;
        let name = name.to_ascii_lowercase();
        if kind != "table" {
            parts.insert(Part::Other { kind, name });
            continue;
        }

        sql.pragma(None, "table_xinfo", &name, |column| {
            let column = column.get::<_, String>("name")?.to_ascii_lowercase();
            parts.insert(Part::Column(format!("{name}.{column}")));
            Ok(())
        })?;
        parts.insert(Part::Table(name));
    }
    Ok(parts)
}

fn exists_after(changes: &[usize]) -> bool {
    changes.len() % 2 == 1
}
