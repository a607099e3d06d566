//! Describes a schema as a set of [`Fact`]s, such as "this column exists" or "these columns are
//! unique". A statement relies on such facts, so comparing them shows whether a migration can
//! explain an error.

use std::collections::BTreeSet;
use std::fmt;

use rusqlite::Connection;

use crate::error::Error;

/// One property of a schema. Its names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fact {
    pub(crate) kind: Kind,
    /// The table or the view that it is about. Empty if it is about a whole object.
    pub(crate) table: String,
    pub(crate) name: String,
}

/// The meaning of a fact's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A table, a view, an index or a trigger.
    Object,
    Column,
    /// A table, a view with a trigger, or a column that is not generated.
    Writable,
    /// The index of a column in the result of `SELECT *`.
    Position,
    /// The number of values in an `INSERT` that names no columns.
    Width,
    /// The columns of a primary key or of a unique index.
    UniqueKey,
}

impl Fact {
    pub(crate) fn object(name: &str) -> Self {
        Self::new(Kind::Object, "", name)
    }

    fn new(kind: Kind, table: &str, name: impl fmt::Display) -> Self {
        Self {
            kind,
            table: table.to_ascii_lowercase(),
            name: name.to_string().to_ascii_lowercase(),
        }
    }
}

/// Programs contain this text, as an argument of `Migrations::accept_failure`.
impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.table.is_empty() {
            write!(f, "{}", self.name)
        } else {
            write!(f, "{}.{}", self.table, self.name)
        }
    }
}

pub(crate) fn read(sql: &Connection) -> Result<BTreeSet<Fact>, Error> {
    const OBJECTS: &str = "SELECT type, name, tbl_name FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND name NOT GLOB '_raft*'";

    let mut facts = BTreeSet::new();
    for object in sql.prepare(OBJECTS)?.query_map([], |row| row.try_into())? {
        let (kind, name, table): (String, String, String) = object?;
        facts.insert(Fact::object(&name));

        if kind == "table" || kind == "trigger" {
            facts.insert(Fact::new(Kind::Writable, "", &table));
        }
        if kind == "table" || kind == "view" {
            match of_table(sql, &name) {
                Ok(more) => facts.extend(more),
                Err(Error::Rejected(_)) => {} // A view of a missing table has no columns.
                Err(error) => return Err(error),
            }
        }
    }
    Ok(facts)
}

fn of_table(sql: &Connection, table: &str) -> Result<Vec<Fact>, Error> {
    let mut facts = Vec::new();
    let mut primary_key = BTreeSet::new();
    let mut width = 0;

    sql.pragma(None, "table_xinfo", table, |column| {
        let name: String = column.get("name")?;
        let position: i64 = column.get("cid")?;
        facts.push(Fact::new(Kind::Column, table, &name));
        facts.push(Fact::new(Kind::Position, table, position));

        if !column.get::<_, bool>("hidden")? {
            facts.push(Fact::new(Kind::Writable, table, &name));
            width += 1;
        }
        if column.get("pk")? {
            primary_key.insert(name);
        }
        Ok(())
    })?;
    facts.push(Fact::new(Kind::Width, table, width));

    let mut keys = unique_indexes(sql, table)?;
    keys.push(primary_key);
    for columns in keys.into_iter().filter(|columns| !columns.is_empty()) {
        let columns = Vec::from_iter(columns).join(",");
        facts.push(Fact::new(Kind::UniqueKey, table, columns));
    }
    Ok(facts)
}

/// The columns of each one. An expression has no name.
fn unique_indexes(sql: &Connection, table: &str) -> rusqlite::Result<Vec<BTreeSet<String>>> {
    let mut indexes = Vec::new();

    sql.pragma(None, "index_list", table, |index| {
        if !index.get::<_, bool>("unique")? {
            return Ok(());
        }

        let mut columns = BTreeSet::new();
        sql.pragma(
            None,
            "index_info",
            index.get::<_, String>("name")?,
            |column| {
                let name: Option<String> = column.get("name")?;
                columns.insert(name.unwrap_or_default());
                Ok(())
            },
        )?;
        indexes.push(columns);
        Ok(())
    })?;
    Ok(indexes)
}
