//! An in-memory database without rows, on which scripts can be tried to see what they do to a
//! schema.

use std::path::Path;
use std::slice;

use rusqlite::Connection;

use super::migration;
use super::runner::Runner;
use crate::connection::{self, Dialect};
use crate::error::Error;
use crate::functions::moment::Moment;
use crate::migrations::Script;
use crate::migrations::timeline::Timeline;
use crate::options::Options;
use crate::records;
use crate::schema::facts;
use crate::stamp::Migration;

pub(super) struct Scratch(Runner);

impl Scratch {
    pub(super) fn empty(options: &Options) -> Result<Self, Error> {
        Self::with_statements(&[], options)
    }

    pub(super) fn with_schema_of(source: &Connection, options: &Options) -> Result<Self, Error> {
        // A virtual table creates its shadow tables itself. Indexes and triggers need their tables
        // and views.
        const STATEMENTS: &str = "SELECT sql FROM sqlite_schema
            WHERE sql NOT NULL AND name NOT GLOB 'sqlite_*' AND name NOT IN ('_raft', '_raft_migrations')
                AND name NOT IN (SELECT name FROM pragma_table_list WHERE type = 'shadow')
            ORDER BY type IN ('index', 'trigger'), rowid";

        let mut select = source.prepare(STATEMENTS)?;
        let statements = select.query_map([], |row| row.get(0))?;
        let statements: Vec<String> = statements.collect::<Result<_, _>>()?;
        Self::with_statements(&statements, options)
    }

    fn with_statements(statements: &[String], options: &Options) -> Result<Self, Error> {
        let sql = connection::for_writes(Path::new(":memory:"), options, Dialect::Stamped)?;
        records::create(&sql)?;
        for statement in statements {
            sql.execute_batch(statement)?;
        }

        Runner::new(sql, options, Dialect::Stamped).map(Self)
    }

    /// Returns whether the script has succeeded. Otherwise it has changed nothing. It may run more
    /// than once.
    pub(super) fn run(&mut self, script: &Script) -> Result<bool, Error> {
        let next = Migration {
            moment: Moment::now()?,
            script: script.clone(),
        };

        self.0.begin()?;
        let outcome = self
            .0
            .attempt(&|runner| migration::apply(runner, slice::from_ref(&next)))?;
        if outcome.is_err() {
            self.0.roll_back()?;
            return Ok(false);
        }

        self.sql()
            .execute_batch("DELETE FROM _raft_migrations; COMMIT")?;
        Ok(true)
    }

    pub(super) fn sql(&self) -> &Connection {
        &self.0.sql
    }
}

/// What each script does to the schema. Computed once for all databases of the program.
pub(super) fn timeline(options: &Options) -> Result<&Timeline, Error> {
    if let Some(timeline) = options.migrations.timeline.get() {
        return Ok(timeline);
    }

    let mut scratch = Scratch::empty(options)?;
    let mut timeline = Timeline::default();
    for script in options.migrations.scripts() {
        if !scratch.run(script)? {
            timeline.unknown_from = Some(script.number);
            break;
        }
        timeline.add(script.number, &facts::read(scratch.sql())?);
    }
    Ok(options.migrations.timeline.get_or_init(|| timeline))
}
