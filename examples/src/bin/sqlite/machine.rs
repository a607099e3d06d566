//! The state machine: a database whose only command is a client's transaction.

use std::cell::Cell;
use std::path::Path;

use raft_core::EntryMeta;
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::rusqlite::types::ValueRef;
use raft_sqlite::{Command, Database, Error, Options};
use serde::{Deserialize, Serialize};

use super::{compat, json, sandbox};

/// A request's JSON, after the mark of its version.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Transaction(String);

/// The limit for the result of a query. A command has none, because the entries in a log must keep their outcomes.
const RESULT_BYTES_MAX: usize = 64 << 20;

pub(crate) fn open(directory: &Path) -> Result<Database<Transaction>, Error> {
    Database::open(directory.join("sqlite.db"), options())
}

pub(crate) fn options() -> Options {
    let mut options = Options::new(compat::BACKUP_KIND);
    options.foreign_keys = compat::FOREIGN_KEYS;
    options.forbid = sandbox::forbid;
    options.forbid_unstamped = compat::forbid;
    options
}

/// Runs the statements of a request, and returns the rows of each as JSON.
pub(crate) fn run(sql: &mut Connection, request: &str) -> Result<String, Error> {
    let statements = json::read_statements(request)?;
    sandbox::limited(sql, |sql| {
        sandbox::run(sql, &statements, &json::write_value)
    })
}

/// As [`run`], in a read. SQLite adds up the steps of FTS5's inner statements over all queries of a connection, so the limit
/// sometimes interrupts a short query, but never twice in a row.
pub(crate) fn query(sql: &mut Connection, request: &str) -> Result<String, Error> {
    match read(sql, request) {
        Err(Error::Rejected(_)) => read(sql, request),
        result => result,
    }
}

fn read(sql: &mut Connection, request: &str) -> Result<String, Error> {
    let bytes = Cell::new(0);
    let write = |value: ValueRef<'_>| {
        let text = json::write_value(value)?;
        bytes.set(bytes.get() + text.len() + 1);
        if bytes.get() > RESULT_BYTES_MAX {
            return Err(Error::rejected("the result exceeds 64 MiB: add a LIMIT"));
        }
        Ok(text)
    };

    let statements = json::read_statements(request)?;
    sandbox::limited(sql, |sql| sandbox::run(sql, &statements, &write))
}

impl Transaction {
    pub(crate) fn new(request: &str) -> Self {
        Self([compat::VERSION_1, request].concat())
    }

    /// The command for a cluster that is not upgraded yet; `None` if the request needs version 1.
    pub(crate) fn of_version_0(request: &str) -> Option<Self> {
        compat::supports(request).then(|| Self(request.to_owned()))
    }
}

impl Command for Transaction {
    /// The rows of each statement, as JSON.
    // Stored data fixes this type. Begin your own program with an enum, which can get further variants.
    type Response = String;

    const LATEST_VERSION: u16 = 1;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<String, Error> {
        match self.0.strip_prefix(compat::VERSION_1) {
            Some(request) => run(sql, request),
            None => compat::run(sql, &self.0),
        }
    }

    fn version(&self) -> u16 {
        self.0.starts_with(compat::VERSION_1).into()
    }
}
