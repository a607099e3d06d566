//! Three members with different batches, restarts and snapshots have the results and the content of
//! plain SQLite.

pub(crate) mod generator;
mod releases;

use std::path::Path;

use raft_conformance::directory;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::sessions::Sessions;
use raft_core::time::ClusterTime;
use raft_core::typed::Durable;
use raft_core::{Committed, EntryMeta, StateMachine as _, codec};
use raft_sqlite::rusqlite::fallible_iterator::FallibleIterator as _;
use raft_sqlite::rusqlite::types::Value;
use raft_sqlite::rusqlite::{Batch, Connection};
use raft_sqlite::{Command, Database, Error};
use raft_test_support::sampled;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use self::generator::Generator;
use crate::fixture::{list, meta, stamping, written};

type Machine = Sessions<Durable<Database<Statements>>>;
type Response = Result<Vec<String>, String>;

const CONTENT: &str = "SELECT type, name FROM sqlite_schema WHERE name NOT GLOB '_raft*';
    SELECT * FROM authors; SELECT * FROM posts; SELECT * FROM tags; SELECT * FROM likes;
    SELECT rowid, rank FROM search('tea OR mi*')";

#[derive(Serialize, Deserialize)]
struct Statements(String);

impl Command for Statements {
    type Response = Vec<String>;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<Vec<String>, Error> {
        values(sql, &self.0)
    }
}

struct Member {
    machine: Option<Machine>,
    place: TempDir,
    batch_max: usize,
}

#[test]
fn members_agree_with_each_other_and_with_plain_sqlite() {
    for seed in sampled(0..2, 0..300) {
        compare(seed);
    }
}

fn compare(seed: u64) {
    let mut generator = Generator::new(seed);
    let place = directory();
    let plain = place.path().join("plain");
    let mut members = [1, 7, 60].map(|batch_max| Member {
        machine: None,
        place: directory(),
        batch_max,
    });
    let mut migrations = Vec::new();
    let mut accepted = 0;

    for round in 0..4 {
        let script = if round == 0 {
            generator.schema()
        } else {
            generator.migration()
        };
        let expected = run_plainly(&plain, &script, true).map(|_| Vec::new());
        migrations.push(format!("BEGIN; {script}; COMMIT"));
        for member in &mut members {
            member.restart(&migrations);
            assert_alike(
                &member.apply(&[String::new()]).remove(0),
                &expected,
                seed,
                &script,
            );
        }
        if expected.is_err() {
            migrations.pop();
            members
                .iter_mut()
                .for_each(|member| member.restart(&migrations));
        }

        let mut commands: Vec<_> = (0..60).map(|_| generator.command()).collect();
        commands.push(CONTENT.into());
        let [first, second, third] = members
            .each_mut()
            .map(|member| member.apply_with_interruptions(&commands, &migrations, &mut generator));

        for (command, (first, others)) in commands
            .iter()
            .zip(first.iter().zip(second.iter().zip(&third)))
        {
            assert_eq!((first, first), others, "seed {seed}: {command}");
            assert_alike(first, &run_plainly(&plain, command, false), seed, command);
            accepted += usize::from(first.is_ok());
        }

        let digests = members.each_mut().map(|member| {
            member
                .machine()
                .digest_view()
                .unwrap()
                .unwrap()
                .compute()
                .unwrap()
        });
        assert_eq!(digests, [digests[0]; 3], "seed {seed}");
    }
    assert!(
        accepted > 100,
        "seed {seed} has only {accepted} accepted commands"
    );
}

fn assert_alike(found: &Response, expected: &Response, seed: u64, sql: &str) {
    let is_alike = match (found, expected) {
        // A member finds this at the end of the command, so a later statement may fail first.
        (Err(_), Err(reason)) if reason.contains("non-deterministic") => true,
        (Err(found), Err(reason)) => found.contains(reason.split(" at offset").next().unwrap()),
        _ => found == expected,
    };
    assert!(
        is_alike,
        "seed {seed}: {sql}\n a member: {found:?}\n   SQLite: {expected:?}"
    );
}

/// Runs one transaction on a new connection, at the date of the simulated stamps.
fn run_plainly(file: &Path, statements: &str, is_migration: bool) -> Response {
    const DATE: &str = "'2030-01-01 00:00:00'";
    let statements = statements
        .replace("CURRENT_TIMESTAMP", "(datetime('now'))")
        .replace("'now'", DATE);

    let sql = Connection::open(file).unwrap();
    sql.pragma_update(None, "foreign_keys", !is_migration)
        .unwrap();
    sql.execute_batch("PRAGMA synchronous = OFF; BEGIN")
        .unwrap();

    let found = values(&sql, &statements).map_err(|error| error.to_string())?;
    if is_migration && !values(&sql, "PRAGMA foreign_key_check").unwrap().is_empty() {
        return Err("FOREIGN KEY constraint failed".into());
    }
    sql.execute_batch("COMMIT")
        .map_err(|error| error.to_string())?;
    Ok(found)
}

/// All values that the statements return. Only the digests compare the random column `token`.
fn values(sql: &Connection, statements: &str) -> Result<Vec<String>, Error> {
    let mut values = Vec::new();
    let mut statements = Batch::new(sql, statements);

    while let Some(mut statement) = statements.next()? {
        let columns: Vec<_> = (0..statement.column_count())
            .filter(|at| statement.column_name(*at) != Ok("token"))
            .collect();
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            for column in &columns {
                values.push(format!("{:?}", row.get::<_, Value>(*column)?));
            }
        }
    }
    Ok(values)
}

impl Member {
    fn machine(&mut self) -> &mut Machine {
        self.machine.as_mut().unwrap()
    }

    fn restart(&mut self, migrations: &[String]) {
        let mut options = stamping();
        options.migrations = list(migrations);

        self.machine = None;
        let database = Database::open(self.place.path().join("db"), options).unwrap();
        self.machine = Some(Durable::open(database).unwrap());
    }

    fn restore_own_snapshot(&mut self) {
        let machine = self.machine();
        let snapshot = written(machine.snapshot().unwrap()).unwrap();
        let mut meta = meta(&snapshot);
        meta.header.last.id = machine.last_applied().unwrap();
        machine.restore(&meta, &mut snapshot.as_slice()).unwrap();
    }

    fn apply_with_interruptions(
        &mut self,
        mut commands: &[String],
        migrations: &[String],
        generator: &mut Generator,
    ) -> Vec<Response> {
        let mut responses = Vec::new();
        while !commands.is_empty() {
            let (batch, rest) =
                commands.split_at(commands.len().min(1 + generator.below(self.batch_max)));
            responses.extend(self.apply(batch));
            commands = rest;

            match generator.below(20) {
                0 => self.restore_own_snapshot(),
                1 | 2 => self.restart(migrations),
                _ => {} // The connection keeps its past.
            }
        }
        responses
    }

    fn apply(&mut self, commands: &[String]) -> Vec<Response> {
        let first = self.machine().last_applied().map_or(0, |id| id.index.get()) + 1;
        let batch: Vec<_> = (first..)
            .zip(commands)
            .map(|(index, command)| Committed {
                id: LogId::new(Term::new(1), LogIndex::new(index)),
                time: ClusterTime::ZERO,
                command: codec::encode("command", command).unwrap().into(),
            })
            .collect();

        let responses = self.machine().apply(&batch).unwrap();
        responses
            .iter()
            .map(|bytes| codec::decode("response", bytes).unwrap())
            .collect()
    }
}
