//! A team releases migrations, edits them, adds a function and imports files, while its members run
//! different programs.
//!
//! Plain SQLite runs each migration once, with the text and the extensions of the program that
//! first needs it.

use std::fs;
use std::path::PathBuf;

use raft_conformance::directory;
use raft_sqlite::Options;
use raft_sqlite::rusqlite::Connection;
use raft_test_support::sampled;
use tempfile::TempDir;

use super::generator::Generator;
use super::values;
use crate::fixture::{Member, list, options};
use crate::log::{Log, UNAVAILABLE, extend, extended, restart, start};

const SCHEMA: &str = "CREATE TABLE lists(id INTEGER PRIMARY KEY, name); CREATE TABLE items(list REFERENCES lists ON DELETE CASCADE)";

/// One item has no list, as in many real files.
const IMPORTED_ROWS: &str =
    "INSERT INTO lists(name) VALUES ('jam'), ('rice'); INSERT INTO items VALUES (1), (2), (777)";

const SCRIPTS: &[&str] = &[
    "UPDATE lists SET name = {shout(name)|concat(name, '#')}",
    "CREATE {UNIQUE|} INDEX IF NOT EXISTS i# ON lists(name{| COLLATE backwards})",
    "CREATE TRIGGER IF NOT EXISTS loud AFTER INSERT ON items BEGIN UPDATE lists SET name = shout(name) WHERE id = new.list; END",
    "PRAGMA foreign_keys = ON; DELETE FROM lists WHERE id % 10 = #",
    "INSERT INTO items SELECT id FROM lists, generate_series(1, 2) WHERE id < #",
    "CREATE TEMP TABLE saved AS SELECT * FROM lists; DROP TABLE lists; CREATE TABLE lists(id INTEGER PRIMARY KEY, name);
     INSERT INTO lists SELECT * FROM saved",
];

const COMMANDS: &[&str] = &[
    "INSERT INTO lists(name) VALUES ({'$'|'$#'|'$##'|shout('$#')|shuot('$')})",
    "INSERT INTO items VALUES (#)",
    "DELETE FROM lists WHERE name = '$'",
];

const CONTENT: &str = "SELECT * FROM lists ORDER BY id; SELECT list FROM items ORDER BY rowid;
    SELECT name FROM sqlite_schema WHERE name NOT GLOB '_raft*' ORDER BY name";

#[derive(Clone)]
struct Release {
    scripts: Vec<String>,
    baseline: usize,
    is_extended: bool,
}

struct Host {
    release: Release,
    member: Member,
}

struct Team {
    generator: Generator,
    latest: Release,
    hosts: Vec<Host>,
    log: Log,
    plain: Plain,
    seen: Seen,
}

/// The database without the library.
struct Plain {
    place: TempDir,
    /// The number of scripts that it has.
    applied: usize,
}

/// Shows that the runs reach each situation.
#[derive(Debug, Default)]
struct Seen {
    accepted_commands: usize,
    failed_migrations: usize,
    waits: usize,
    accepted_imports: usize,
    rejected_imports: usize,
}

#[test]
fn members_with_different_programs_edits_and_imports_agree_with_plain_sqlite() {
    let mut seen = Seen::default();
    for seed in sampled(0..4, 0..100) {
        println!("seed {seed}");
        let mut team = Team::new(seed, seen);
        for _ in 0..80 {
            team.step();
        }
        seen = team.finish();
    }

    let counts = [
        seen.accepted_commands,
        seen.failed_migrations,
        seen.waits,
        seen.accepted_imports,
        seen.rejected_imports,
    ];
    assert!(!counts.contains(&0), "{seen:?}");
}

impl Team {
    fn new(seed: u64, seen: Seen) -> Self {
        let latest = Release {
            scripts: vec![SCHEMA.into()],
            baseline: 1,
            is_extended: false,
        };
        let host = |_| Host {
            release: latest.clone(),
            member: start(latest.options()),
        };

        Self {
            generator: Generator::new(seed),
            hosts: (0..3).map(host).collect(),
            latest,
            log: Log::new(),
            plain: Plain::new(),
            seen,
        }
    }

    fn step(&mut self) {
        let mut host = self.hosts.swap_remove(self.generator.below(3));

        if self.generator.below(4) == 0 {
            self.change_latest();
            host = host.upgraded(&self.latest);
        }
        if let Err(reason) = self.log.catch_up(&mut host.member) {
            assert!(
                !host.release.is_extended && reason.contains("start a program that registers it"),
                "{reason}"
            );
            self.seen.waits += 1;
            self.latest.is_extended = true;
            host = host.upgraded(&self.latest);
        }

        if host.release.is_extended && self.generator.below(8) == 0 {
            self.import(&host);
        }
        let command = self.generator.one_of(COMMANDS);
        self.propose(&mut host, &command);
        self.hosts.push(host);
    }

    /// Adds a script or edits one. Each creates a table, by which a file shows that it has the
    /// script.
    fn change_latest(&mut self) {
        let count = self.latest.scripts.len();
        let position = match self.generator.below(3) {
            0 => 1 + self.generator.below(count),
            _ => count,
        };
        let change = self.generator.one_of(SCRIPTS);
        let script = format!("{change}; CREATE TABLE t{position}(n)");

        match self.latest.scripts.get_mut(position) {
            Some(edited) => *edited = script,
            None => self.latest.scripts.push(script),
        }
        self.latest.baseline = 1 + self.generator.below(count);
        self.latest.is_extended = self.generator.below(3) > 0;
    }

    fn import(&mut self, host: &Host) {
        let Release {
            scripts, baseline, ..
        } = &host.release;
        let count = match self.generator.below(2) {
            0 => *baseline,
            _ => 1 + self.generator.below(scripts.len()),
        };

        let mut file = Plain::new();
        file.migrate(scripts.get(..count).unwrap(), true).unwrap();
        file.run(IMPORTED_ROWS, false, true).unwrap();

        let bytes = fs::read(file.path()).unwrap();
        match self.log.import(&host.member, bytes) {
            Ok(()) => {
                assert_eq!(count, *baseline);
                self.plain = file;
                self.seen.accepted_imports += 1;
            }
            Err(reason) => {
                let advice = format!("that has `Migrations::baseline({count})`");
                assert!(count != *baseline && reason.contains(&advice), "{reason}");
                self.seen.rejected_imports += 1;
            }
        }
    }

    fn propose(&mut self, host: &mut Host, command: &str) {
        let found = self.log.propose(&mut host.member, command);

        let is_extended = host.release.is_extended;
        let migrated = self.plain.migrate(&host.release.scripts, is_extended);
        let is_unavailable = migrated.is_err();
        let expected = migrated.and_then(|()| self.plain.run(command, true, is_extended));

        match (&found, &expected) {
            (Ok(()), Ok(())) => self.seen.accepted_commands += 1,
            (Err(found), Err(reason)) if found.contains(reason) => {
                assert_eq!(found.starts_with(UNAVAILABLE), is_unavailable, "{found}");
                self.seen.failed_migrations += usize::from(is_unavailable);
            }
            _ => assert_eq!(found, expected, "{command}"),
        }

        let content = host.member.reader.blocking_read(|sql| values(sql, CONTENT));
        let plain = values(&self.plain.connect(true), CONTENT);
        assert_eq!(content.unwrap(), plain.unwrap(), "{command}");
    }

    /// The members and a new replica, which replays the whole log, all end with the same state.
    fn finish(mut self) -> Seen {
        self.latest.is_extended = true;
        let options = self.latest.options();

        let mut new = start(options.clone());
        self.log.catch_up(&mut new).unwrap();
        for host in self.hosts {
            let mut member = restart(host.member, options.clone());
            self.log.catch_up(&mut member).unwrap();
            assert_eq!(member.digest(), new.digest());
        }
        self.seen
    }
}

impl Host {
    fn upgraded(self, release: &Release) -> Self {
        Self {
            member: restart(self.member, release.options()),
            release: release.clone(),
        }
    }
}

impl Release {
    fn options(&self) -> Options {
        let mut options = options();
        options.migrations = list(&self.scripts).baseline(self.baseline.try_into().unwrap());

        if self.is_extended {
            extended(options)
        } else {
            options
        }
    }
}

impl Plain {
    fn new() -> Self {
        Self {
            place: directory(),
            applied: 0,
        }
    }

    fn path(&self) -> PathBuf {
        self.place.path().join("plain")
    }

    fn connect(&self, is_extended: bool) -> Connection {
        let sql = Connection::open(self.path()).unwrap();
        if is_extended {
            extend(&sql).unwrap();
        }
        sql
    }

    fn migrate(&mut self, scripts: &[String], is_extended: bool) -> Result<(), String> {
        for script in scripts.iter().skip(self.applied) {
            self.run(script, script.starts_with("PRAGMA"), is_extended)?;
            self.applied += 1;
        }
        Ok(())
    }

    fn run(&self, statements: &str, has_keys: bool, is_extended: bool) -> Result<(), String> {
        let sql = self.connect(is_extended);
        sql.pragma_update(None, "foreign_keys", has_keys).unwrap();
        sql.execute_batch("PRAGMA synchronous = OFF; BEGIN")
            .unwrap();

        values(&sql, statements).map_err(|error| {
            let reason = error.to_string();
            reason.split(" at offset").next().unwrap().to_owned()
        })?;
        sql.execute_batch("COMMIT").unwrap();
        Ok(())
    }
}
