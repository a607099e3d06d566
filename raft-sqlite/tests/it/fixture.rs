//! A database whose commands are SQL, without a node around it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::id::ChainLink;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::sessions::Sessions;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::time::ClusterTime;
use raft_core::typed::Durable;
use raft_core::{
    Committed, EntryMeta, Membership, SnapshotView, StateMachine, StateMachineError, codec,
};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Command, Database, Error, Migrations, Options, Reader, Rejection};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

pub(crate) type Machine = Sessions<Durable<Database<Script>>>;

/// A table of 100 pages.
pub(crate) const FILL: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, n, padding);
    WITH RECURSIVE ids(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 100)
    INSERT INTO t SELECT id, 1, zeroblob(3000) FROM ids";
pub(crate) const SUM: &str = "SELECT sum(n) FROM t";
/// Begins a script that runs although a migration has failed.
pub(crate) const REPAIR: &str = "/* repair */";

/// SQL statements. The command ignores the error of those before a `|`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Script(pub(crate) String);

impl Command for Script {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        let (ignored, checked) = self.0.split_once('|').unwrap_or(("", &self.0));
        let _ = sql.execute_batch(ignored);
        Ok(sql.execute_batch(checked)?)
    }

    fn needs_migrations(&self) -> bool {
        !self.0.starts_with(REPAIR)
    }
}

pub(crate) struct Member {
    pub(crate) machine: Machine,
    pub(crate) reader: Reader,
    pub(crate) place: TempDir,
}

impl Member {
    pub(crate) fn with(script: &str) -> Self {
        let mut member = Self::open(raft_conformance::directory(), options());
        member.run(script);
        member
    }

    pub(crate) fn stamped(script: &str) -> Self {
        let mut member = Self::open(raft_conformance::directory(), stamping());
        member.run(script);
        member
    }

    pub(crate) fn open(place: TempDir, options: Options) -> Self {
        let database = Database::open(place.path().join("db"), options).unwrap();
        Self {
            reader: database.reader(),
            machine: Durable::open(database).unwrap(),
            place,
        }
    }

    pub(crate) fn stop(self) -> TempDir {
        self.place
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Applies the scripts as one batch.
    pub(crate) fn apply(
        &mut self,
        scripts: &[&str],
    ) -> Result<Vec<Result<(), Rejection>>, StateMachineError> {
        apply(&mut self.machine, scripts)
    }

    pub(crate) fn run(&mut self, script: &str) {
        assert_eq!(self.apply(&[script]).unwrap(), [Ok(())], "{script}");
    }

    pub(crate) fn rejection(&mut self, script: &str) -> String {
        self.apply(&[script])
            .unwrap()
            .remove(0)
            .expect_err(script)
            .to_string()
    }

    pub(crate) fn text(&self, query: &str) -> String {
        self.reader
            .blocking_read(|sql| Ok(sql.query_one(query, [], |row| row.get(0))?))
            .unwrap()
    }

    pub(crate) fn number(&self, query: &str) -> i64 {
        self.reader.blocking_read(|sql| number(sql, query)).unwrap()
    }

    pub(crate) fn digest(&mut self) -> u128 {
        digest(&mut self.machine).unwrap()
    }

    pub(crate) fn check(&self, mut bytes: &[u8]) -> Result<(), StateMachineError> {
        self.machine
            .restore_check()
            .unwrap()
            .check(&meta(bytes), &mut bytes)
    }

    pub(crate) fn restore(&mut self, mut bytes: &[u8]) {
        self.check(bytes).unwrap();
        self.machine.restore(&meta(bytes), &mut bytes).unwrap();
    }
}

/// Applies the scripts as the next batch.
pub(crate) fn apply(
    machine: &mut dyn StateMachine,
    scripts: &[&str],
) -> Result<Vec<Result<(), Rejection>>, StateMachineError> {
    let first = machine.last_applied().map_or(0, |id| id.index.get()) + 1;
    let entry = |(index, script): (u64, &&str)| Committed {
        id: LogId::new(Term::new(1), LogIndex::new(index)),
        time: ClusterTime::ZERO,
        command: encoded(script).into(),
    };
    let batch: Vec<Committed> = (first..).zip(scripts).map(entry).collect();
    let responses = machine.apply(&batch)?.into_iter();
    Ok(responses
        .map(|bytes| codec::decode("response", &bytes).unwrap())
        .collect())
}

pub(crate) fn options() -> Options {
    Options::new("test")
}

/// Scripts whose names are only their numbers, from 1.
pub(crate) fn list(scripts: impl IntoIterator<Item = impl AsRef<str>>) -> Migrations {
    let names = (1..).map(|number: u64| number.to_string());
    Migrations::from_named(names.zip(scripts)).unwrap()
}

pub(crate) fn stamping() -> Options {
    let mut options = options();
    options.simulate_stamps = true;
    options
}

pub(crate) fn open(directory: &Path) -> Machine {
    Durable::open(Database::open(directory.join("db"), options()).unwrap()).unwrap()
}

pub(crate) fn encoded(script: &str) -> Vec<u8> {
    codec::encode("command", &Script(script.into())).unwrap()
}

pub(crate) fn number(sql: &Connection, query: &str) -> Result<i64, Error> {
    Ok(sql.query_one(query, [], |row| row.get(0))?)
}

pub(crate) fn digest(machine: &mut Machine) -> Result<u128, StateMachineError> {
    machine.digest_view()?.unwrap().compute()
}

pub(crate) fn written(view: SnapshotView) -> Result<Vec<u8>, StateMachineError> {
    let mut bytes = Vec::new();
    view.write(&mut bytes)?;
    Ok(bytes)
}

/// The file of a database that a different program has made.
pub(crate) fn foreign_file(script: &str) -> Vec<u8> {
    let place = raft_conformance::directory();
    let file = place.path().join("foreign.db");
    Connection::open(&file)
        .unwrap()
        .execute_batch(script)
        .unwrap();
    fs::read(file).unwrap()
}

pub(crate) fn zero_page(file: &mut [u8], page: usize) {
    file.chunks_mut(4096).nth(page).unwrap().fill(0);
}

pub(crate) fn meta(bytes: &[u8]) -> SnapshotMeta {
    let id = LogId::new(Term::new(1), LogIndex::new(1_000));
    SnapshotMeta {
        header: SnapshotHeader {
            last: ChainLink { id, checksum: 0 },
            time: ClusterTime::ZERO,
            membership: Arc::new(Membership::of_voters([(1, "a:1")]).unwrap()),
            membership_at: id,
            command_version: 0,
        },
        size: bytes.len() as u64,
        checksum: 0,
    }
}
