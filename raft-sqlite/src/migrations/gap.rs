//! The difference between this program's migrations and a database's. If there is any, the database
//! has the schema of a different release, and errors of commands need a closer look (see
//! `execution::misfit`).

use std::collections::BTreeSet;

use rusqlite::Connection;

use super::history;
use super::script::Script;
use crate::error::Error;

#[derive(Debug, Default)]
pub(crate) struct Gap {
    /// The numbers of the scripts that only the program has.
    pub(crate) pending: Vec<i64>,
    /// The number of the last migration that only the database has, at least with that text.
    pub(crate) foreign: Option<i64>,
    /// The number of the database's last migration, or 0.
    pub(crate) last_applied: i64,
}

impl Gap {
    /// It is empty for a program without migrations, whose schema is unknown.
    pub(crate) fn read(sql: &Connection, scripts: &[Script]) -> Result<Self, Error> {
        if scripts.is_empty() {
            return Ok(Self::default());
        }

        let history = history::read(sql)?;
        let checksums: BTreeSet<_> = scripts
            .iter()
            .map(|script| script.checksum.digits())
            .collect();
        let foreign = history
            .values()
            .rfind(|record| !checksums.contains(record.checksum.digits()));

        // The database may have the script's number for a different script, which the program has
        // moved.
        let is_pending = |script: &&Script| {
            history.get(&script.number).is_none_or(|record| {
                record.checksum != script.checksum && checksums.contains(record.checksum.digits())
            })
        };
        let pending = scripts.iter().filter(is_pending);

        Ok(Self {
            pending: pending.map(|script| script.number).collect(),
            foreign: foreign.map(|record| record.number),
            last_applied: history.keys().last().copied().unwrap_or_default(),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.foreign.is_none()
    }
}
