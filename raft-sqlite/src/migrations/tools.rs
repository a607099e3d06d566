//! Reads the table in which a different migration tool, such as Prisma or Diesel, has listed its
//! applied migrations. An imported database then does not run those again.

use std::collections::BTreeSet;

use rusqlite::Connection;

use super::names::{number_of, title_of};
use super::script::Script;
use crate::error::Error;

/// The migrations that tools have applied. A tool's table counts only if it lists a script of the
/// program. Otherwise the program has its own numbers, about which that table says nothing.
#[derive(Default)]
pub(crate) struct Listed {
    /// Those of the program's scripts.
    pub(crate) numbers: BTreeSet<i64>,
    /// The numbers of the scripts that are listed with their names too.
    pub(crate) named: BTreeSet<i64>,
    /// The first migration that the program lacks.
    pub(crate) unknown: Option<Unknown>,
}

pub(crate) struct Unknown {
    pub(crate) table: &'static str,
    pub(crate) migration: String,
}

struct Tool {
    table: &'static str,
    /// An expression for `NUMBER` or `NUMBER_NAME`.
    migration: &'static str,
    is_applied: &'static str,
    rows: Rows,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rows {
    /// Each names one migration.
    Each,
    /// The only one names the last migration.
    Last,
    /// Each stands for the next script of a folder whose numbers begin at 0.
    Positions,
}

pub(crate) fn listed(sql: &Connection, scripts: &[Script]) -> Result<Listed, Error> {
    let mut listed = Listed::default();

    for tool in &TOOLS {
        if !sql.table_exists(None, tool.table)? {
            continue;
        }
        match tool.applied(sql) {
            Ok(applied) => listed.add(tool, &applied, scripts),
            Err(Error::Rejected(_)) => {} // The table has different columns.
            Err(error) => return Err(error),
        }
    }
    Ok(listed)
}

impl Listed {
    fn add(&mut self, tool: &Tool, applied: &[String], scripts: &[Script]) {
        let found: Vec<_> = applied
            .iter()
            .map(|migration| tool.find(migration, scripts))
            .collect();
        if found.iter().all(Option::is_none) {
            return;
        }

        for (migration, script) in applied.iter().zip(found) {
            let Some(script) = script else {
                self.unknown.get_or_insert_with(|| Unknown {
                    table: tool.table,
                    migration: migration.clone(),
                });
                continue;
            };

            self.numbers.insert(script.number);
            if has_title(migration) {
                self.named.insert(script.number);
            }
            if tool.rows == Rows::Last {
                let numbers = scripts.iter().map(|earlier| earlier.number);
                self.numbers
                    .extend(numbers.filter(|earlier| *earlier < script.number));
            }
        }
    }
}

impl Tool {
    fn applied(&self, sql: &Connection) -> Result<Vec<String>, Error> {
        let mut select = sql.prepare(&format!(
            "SELECT CAST({} AS TEXT) FROM {} WHERE {}",
            self.migration, self.table, self.is_applied
        ))?;
        let rows = select.query_map([], |row| row.get::<_, Option<String>>(0))?;
        Ok(rows
            .filter_map(Result::transpose)
            .collect::<Result<_, _>>()?)
    }

    fn find<'a>(&self, migration: &str, scripts: &'a [Script]) -> Option<&'a Script> {
        if self.rows == Rows::Positions {
            scripts.first().filter(|first| first.number == 0)?;
            return scripts.get(migration.parse::<usize>().ok()?);
        }

        let number = number_of(migration);
        let Some(script) = scripts.iter().find(|script| Some(script.number) == number) else {
            return scripts
                .iter()
                .find(|script| is_diesel_version(migration, script));
        };
        let is_renamed = has_title(migration) && title_of(&script.name) != title_of(migration);
        (!is_renamed).then_some(script)
    }
}

fn has_title(migration: &str) -> bool {
    !title_of(migration).is_empty()
}

/// Diesel takes all digits before the first underscore, which may be more or fewer than those of
/// the timestamp.
fn is_diesel_version(version: &str, script: &Script) -> bool {
    let parts = script.name.split_once('_');
    parts.is_some_and(|(start, _)| start.replace('-', "") == version)
}

const TOOLS: [Tool; 8] = [
    Tool {
        table: "_prisma_migrations",
        migration: "migration_name",
        is_applied: "finished_at NOT NULL AND rolled_back_at IS NULL",
        rows: Rows::Each,
    },
    Tool {
        table: "__drizzle_migrations",
        migration: "row_number() OVER () - 1",
        is_applied: "true",
        rows: Rows::Positions,
    },
    Tool {
        table: "__diesel_schema_migrations",
        migration: "version",
        is_applied: "true",
        rows: Rows::Each,
    },
    // sqlx lets a file be renamed, so its description does not identify a migration.
    Tool {
        table: "_sqlx_migrations",
        migration: "version",
        is_applied: "success",
        rows: Rows::Each,
    },
    // goose begins with the version 0, and may append a row when it undoes a migration.
    Tool {
        table: "goose_db_version",
        migration: "version_id",
        is_applied: "is_applied AND version_id > 0 AND rowid IN (SELECT max(rowid) FROM goose_db_version GROUP BY version_id)",
        rows: Rows::Each,
    },
    // dbmate.
    Tool {
        table: "schema_migrations",
        migration: "version",
        is_applied: "'dirty' NOT IN (SELECT name FROM pragma_table_info('schema_migrations'))",
        rows: Rows::Each,
    },
    // golang-migrate.
    Tool {
        table: "schema_migrations",
        migration: "version",
        is_applied: "NOT dirty",
        rows: Rows::Last,
    },
    Tool {
        table: "refinery_schema_history",
        migration: "version || '_' || name",
        is_applied: "true",
        rows: Rows::Each,
    },
];
