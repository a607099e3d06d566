//! The schema after each migration, by which a database shows how many of them it has.
//!
//! Real databases have further tables and indexes, and other spellings. So only the parts that some migration creates count, and
//! the nearest schema wins.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::Connection;

use crate::error::Error;
use crate::schema::calls;

/// The schemas of an empty database after 0, 1 and more migrations.
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    /// For each part, the numbers of migrations after which it exists, in order.
    parts: BTreeMap<Part, Vec<usize>>,
    known: usize,
}

/// All texts are in lower case.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// A table or a column. A database without it does not have the migration.
    Required(String),
    /// An index, a trigger or a view.
    Optional(String),
    /// The definition of an object, which shows its types and constraints.
    Text(String),
}

/// The result of comparing a database with the schemas.
pub(crate) struct Fit {
    /// The numbers of migrations that it may have, in order. There are several if a migration changes only rows.
    pub(crate) counts: Vec<usize>,
    /// The first table or column that it lacks for the declared number.
    pub(crate) lacked: Option<String>,
}

impl Schemas {
    /// Adds the schema that `sql` has now as the next one.
    pub(crate) fn add(&mut self, sql: &Connection) -> Result<(), Error> {
        for part in parts_of(sql)? {
            self.parts.entry(part).or_default().push(self.known);
        }
        self.known += 1;
        Ok(())
    }

    /// `None` if the schema after the `declared` number of migrations is unknown.
    pub(crate) fn fit(&self, sql: &Connection, declared: usize) -> Result<Option<Fit>, Error> {
        if declared >= self.known {
            return Ok(None);
        }

        let found = parts_of(sql)?;
        let differences = |count: usize| {
            let found = &found;
            self.parts
                .iter()
                .filter(move |(part, counts)| {
                    found.contains(*part) != counts.binary_search(&count).is_ok()
                })
                .map(|(part, _)| part)
        };
        let distance = |count: usize| differences(count).map(Part::weight).sum::<usize>();
        let lacked = |count: usize| {
            differences(count).find_map(|part| match part {
                Part::Required(name) if !found.contains(part) => Some(name.clone()),
                _ => None,
            })
        };

        // The declared number is a statement of the user. Any other one needs exactly its tables and columns.
        let is_possible = |count: usize| {
            if count == declared {
                lacked(count).is_none()
            } else {
                !differences(count).any(|part| matches!(part, Part::Required(_)))
            }
        };

        let least = (0..self.known).map(distance).min();
        let counts = (0..self.known)
            .filter(|count| Some(distance(*count)) == least && is_possible(*count))
            .collect();
        Ok(Some(Fit {
            counts,
            lacked: lacked(declared),
        }))
    }
}

impl Part {
    /// An object with a different spelling is nearer than a missing one.
    fn weight(&self) -> usize {
        match self {
            Self::Required(_) | Self::Optional(_) => 2,
            Self::Text(_) => 1,
        }
    }
}

fn parts_of(sql: &Connection) -> Result<BTreeSet<Part>, Error> {
    const OBJECTS: &str = "SELECT type, name, sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND name NOT GLOB '_raft*'";

    let mut parts = BTreeSet::new();
    for object in sql.prepare(OBJECTS)?.query_map([], |row| row.try_into())? {
        let (kind, name, definition): (String, String, String) = object?;
        let name = name.to_ascii_lowercase();
        let text: String = calls::tokens(&definition).map(|(_, token)| token).collect();
        parts.insert(Part::Text(text.to_ascii_lowercase()));

        if kind != "table" {
            parts.insert(Part::Optional(name));
            continue;
        }

        parts.insert(Part::Required(format!("the table {name}")));
        sql.pragma(None, "table_xinfo", &name, |column| {
            let column = column.get::<_, String>("name")?.to_ascii_lowercase();
            parts.insert(Part::Required(format!("the column {name}.{column}")));
            Ok(())
        })?;
    }
    Ok(parts)
}
