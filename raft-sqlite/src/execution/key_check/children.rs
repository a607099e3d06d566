//! Finds the tables whose foreign-key check can be deferred until a statement affects them.
//!
//! That is safe only if every write to the table and its parents is visible to the guard, and if
//! counting its violations cannot fail. Tables that involve FTS5, virtual columns or a missing
//! parent do not qualify, and are always checked.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::Connection;

use crate::error::Error;
use crate::schema::calls;
use crate::schema::tables::{self, VIRTUAL_COLUMN};

/// The foreign keys of each table. All names are in lower case.
pub(super) type Children = BTreeMap<String, Vec<ForeignKey>>;

pub(super) struct ForeignKey {
    pub(super) parent: String,
    /// The number of the parent's columns that it names. With none, it always uses the primary key.
    pub(super) named_columns: usize,
}

/// A table that only statements write to.
struct Table {
    may_have_keys: bool,
    /// The columns that are computed when they are read. That may fail, and a new column may change
    /// their meaning.
    virtual_columns: BTreeSet<String>,
}

/// The endings of the tables that FTS5 writes to while a statement runs.
const SHADOW_SUFFIXES: [&str; 5] = ["_config", "_content", "_data", "_docsize", "_idx"];

pub(super) fn predictable(sql: &Connection) -> Result<Children, Error> {
    const TABLES: &str =
        "SELECT name, sql, ifnull(rootpage, 0) = 0 FROM sqlite_schema WHERE type = 'table'";

    let mut tables = BTreeMap::new();
    let mut shadows = Vec::new();
    for table in sql.prepare(TABLES)?.query_map([], |row| row.try_into())? {
        let (name, definition, is_virtual): (String, String, bool) = table?;
        let name = name.to_ascii_lowercase();

        if is_virtual {
            shadows.extend(SHADOW_SUFFIXES.map(|suffix| format!("{name}{suffix}")));
        } else {
            let table = Table::read(sql, &name, &definition)?;
            tables.insert(name, table);
        }
    }

    let mut children = Children::new();
    for shadow in &shadows {
        // Such a trigger may write to any table. SQLite loads it only from an import that has it
        // before the virtual table.
        if has_trigger(sql, shadow)? {
            return Ok(children);
        }
        tables.remove(shadow);
    }

    for (name, table) in tables.iter().filter(|(_, table)| table.may_have_keys) {
        if can_be_checked(sql, name)
            && let Some(keys) = predictable_keys(sql, name, table, &tables)?
        {
            children.insert(name.clone(), keys);
        }
    }
    Ok(children)
}

impl Table {
    fn read(sql: &Connection, name: &str, definition: &str) -> Result<Self, Error> {
        let definition = definition.to_ascii_lowercase();
        let mut virtual_columns = BTreeSet::new();

        if calls::tokens(&definition).any(|(_, token)| token.ends_with("as")) {
            sql.pragma(None, "table_xinfo", name, |column| {
                if column.get::<_, u8>("hidden")? == VIRTUAL_COLUMN {
                    virtual_columns.insert(column.get::<_, String>("name")?.to_ascii_lowercase());
                }
                Ok(())
            })?;
        }

        Ok(Self {
            may_have_keys: definition.contains("references"),
            virtual_columns,
        })
    }

    fn stores(&self, column: &str) -> bool {
        !self.virtual_columns.contains(&column.to_ascii_lowercase())
    }
}

fn has_trigger(sql: &Connection, table: &str) -> Result<bool, Error> {
    const ANY: &str = "SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = ?";
    Ok(sql.prepare(ANY)?.exists([table])?)
}

/// SQLite finds a missing collation, and a reference to columns that are not a key, before it reads
/// a row.
fn can_be_checked(sql: &Connection, child: &str) -> bool {
    let check = format!("PRAGMA foreign_key_check({})", tables::quote(child));
    sql.prepare(&check).is_ok()
}

/// `None` if a key has a virtual column, or a parent that is not among the `tables`. Any table may
/// get the name of a missing one.
fn predictable_keys(
    sql: &Connection,
    name: &str,
    child: &Table,
    tables: &BTreeMap<String, Table>,
) -> Result<Option<Vec<ForeignKey>>, Error> {
    let mut keys = BTreeMap::<i64, ForeignKey>::new();
    let mut is_predictable = true;

    sql.pragma(None, "foreign_key_list", name, |column| {
        let parent = column.get::<_, String>("table")?.to_ascii_lowercase();
        let from: String = column.get("from")?;
        let to: Option<String> = column.get("to")?;

        is_predictable &= child.stores(&from)
            && tables
                .get(&parent)
                .is_some_and(|parent| to.as_ref().is_none_or(|to| parent.stores(to)));

        let key = keys.entry(column.get("id")?).or_insert(ForeignKey {
            parent,
            named_columns: 0,
        });
        key.named_columns += usize::from(to.is_some());
        Ok(())
    })?;
    Ok(is_predictable.then(|| keys.into_values().collect()))
}
