//! Members whose SQL meets the schema of a different release.

use std::cell::Cell;

use raft_conformance::directory;
use raft_core::typed::Durable;
use raft_core::{EntryMeta, StateMachine};
use raft_sqlite::rusqlite::fallible_iterator::FallibleIterator as _;
use raft_sqlite::rusqlite::{self, Batch, Connection};
use raft_sqlite::{Command, Database, Error, Migrations};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::fixture::{REPAIR, options};
use crate::log::{HALTED, Log, Replica};

const CREATE: &str = "CREATE TABLE orders(id INTEGER PRIMARY KEY, item TEXT); CREATE TABLE stock(name NOT NULL, count NOT NULL);
    CREATE VIEW open AS SELECT id, item FROM orders; INSERT INTO orders VALUES (1, 'jam')";
const ADD_NOTE: &str = "ALTER TABLE orders ADD note";
const INSERT: &str = "INSERT INTO orders(item) VALUES (?)";
const INSERT_NOTE: &str = "INSERT INTO orders(item, note) VALUES (?, NULL)";
/// Begins SQL whose error the program puts into its response.
const MAPPED: &str = "/* mapped */";
/// Begins SQL whose error the program replaces by a rejection of its own.
const HIDDEN: &str = "/* hidden */";
/// Begins SQL whose error the program ignores.
const IGNORED: &str = "/* ignored */";

/// A migration, the SQL of the release before it, and that of the release with it.
type Edit = (&'static str, &'static str, &'static str);

/// The new SQL does not fit the old schema.
const ADDITIONS: [Edit; 17] = [
    (ADD_NOTE, INSERT, INSERT_NOTE),
    (
        ADD_NOTE,
        INSERT,
        "/* hidden */ DELETE FROM orders; INSERT INTO orders(item, note) VALUES (?, NULL)",
    ),
    (
        ADD_NOTE,
        INSERT,
        "/* ignored */ INSERT INTO orders(item, note) VALUES (?, NULL)",
    ),
    (
        ADD_NOTE,
        INSERT,
        "/* mapped */ DELETE FROM orders; INSERT INTO orders(item, note) VALUES (?, NULL)",
    ),
    (
        ADD_NOTE,
        INSERT,
        "INSERT INTO orders VALUES (NULL, ?, NULL)",
    ),
    (
        ADD_NOTE,
        INSERT,
        "UPDATE orders AS o SET item = ? WHERE o.Note IS NULL",
    ),
    (
        ADD_NOTE,
        INSERT,
        "SELECT * FROM orders /* reads column 2 */",
    ),
    (
        ADD_NOTE,
        INSERT,
        "SELECT * FROM orders /* reads column note */",
    ),
    (
        "ALTER TABLE orders ADD \"my note\"",
        INSERT,
        "UPDATE orders SET [my note] = ?",
    ),
    (
        "ALTER TABLE orders ADD note; SELECT broken",
        INSERT,
        INSERT_NOTE,
    ),
    (
        "CREATE TABLE notes(text)",
        INSERT,
        "INSERT INTO main.notes VALUES (?)",
    ),
    (
        "CREATE VIEW notes AS SELECT 1",
        INSERT,
        "SELECT * FROM notes",
    ),
    (
        "DROP VIEW open; CREATE VIEW open AS SELECT 1 AS note",
        INSERT,
        "SELECT note FROM open",
    ),
    (
        "CREATE INDEX by_item ON orders(item)",
        INSERT,
        "SELECT 1 FROM orders INDEXED BY by_item WHERE item = ?",
    ),
    (
        "CREATE UNIQUE INDEX by_item ON orders(item)",
        INSERT,
        "INSERT INTO orders(item) VALUES (?) ON CONFLICT(item) DO NOTHING",
    ),
    (
        "CREATE TRIGGER add_open INSTEAD OF INSERT ON open BEGIN INSERT INTO orders(item) VALUES (new.item); END",
        INSERT,
        "INSERT INTO open(item) VALUES (?)",
    ),
    (
        "ALTER TABLE stock DROP count",
        "INSERT INTO stock(name, count) VALUES (?, 1)",
        "INSERT OR ROLLBACK INTO stock(name) VALUES (?)",
    ),
];

/// The old SQL does not fit the new schema.
const REMOVALS: [Edit; 7] = [
    (
        "ALTER TABLE orders RENAME item TO title",
        INSERT,
        "INSERT INTO orders(title) VALUES (?)",
    ),
    (
        "ALTER TABLE orders RENAME TO sales",
        INSERT,
        "INSERT INTO sales(item) VALUES (?)",
    ),
    (
        "DROP VIEW open",
        "SELECT * FROM open",
        "SELECT * FROM orders",
    ),
    (ADD_NOTE, "INSERT INTO orders VALUES (NULL, ?)", INSERT),
    (
        "ALTER TABLE stock ADD item",
        "SELECT item FROM orders, stock",
        "SELECT orders.item FROM orders, stock",
    ),
    (
        "ALTER TABLE stock ADD shelf NOT NULL",
        "INSERT INTO stock(name, count) VALUES (?, 1)",
        "INSERT INTO stock VALUES (?, 1, 1)",
    ),
    (
        "ALTER TABLE stock DROP count; ALTER TABLE stock ADD count AS (1)",
        "INSERT INTO stock(name, count) VALUES (?, 1)",
        "INSERT INTO stock(name) VALUES (?)",
    ),
];

thread_local! {
    /// That of the member which is in use. The command's text is bound to a `?`, and replaces a
    /// `$`.
    static SQL: Cell<&'static str> = const { Cell::new("") };
}

#[derive(Serialize, Deserialize)]
struct Request(String);

struct Member {
    machine: Box<dyn StateMachine>,
    sql: &'static str,
    place: TempDir,
}

impl Command for Request {
    /// A mapped error.
    type Response = Option<String>;

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<Option<String>, Error> {
        let text = SQL.get().replace('$', &self.0);

        match self.run(sql, &text) {
            Ok(()) => Ok(None),
            Err(error) if text.starts_with(MAPPED) => Ok(Some(error.to_string())),
            Err(_) if text.starts_with(HIDDEN) => Err(Error::rejected("cannot order")),
            Err(_) if text.starts_with(IGNORED) => Ok(None),
            Err(error) => Err(Error::from(error).context(format!("cannot order {}", self.0))),
        }
    }

    fn needs_migrations(&self) -> bool {
        self.0 != REPAIR
    }
}

impl Request {
    fn run(&self, sql: &Connection, text: &str) -> rusqlite::Result<()> {
        let mut statements = Batch::new(sql, text);

        while let Some(mut statement) = statements.next()? {
            if statement.parameter_count() > 0 {
                statement.raw_bind_parameter(1, &self.0)?;
            }

            let mut rows = statement.raw_query();
            while let Some(row) = rows.next()? {
                if text.contains("reads column 2") {
                    row.get_ref(2)?;
                }
                if text.contains("reads column note") {
                    row.get_ref("note")?;
                }
            }
        }
        Ok(())
    }
}

impl Member {
    /// Its program has these scripts after the first one.
    fn start(later: &[&str], sql: &'static str) -> Self {
        Self::open(directory(), migrations(later), sql)
    }

    fn restart(self, migrations: Migrations, sql: &'static str) -> Self {
        drop(self.machine);
        Self::open(self.place, migrations, sql)
    }

    fn open(place: TempDir, migrations: Migrations, sql: &'static str) -> Self {
        let mut options = options();
        options.migrations = migrations;

        let database = Database::<Request>::open(place.path().join("db"), options).unwrap();
        let machine = Box::new(Durable::open(database).unwrap());
        // A node asks for them before it applies an entry.
        machine.command_versions();
        Self {
            machine,
            sql,
            place,
        }
    }

    /// Returns the text of a rejection or of a mapped error.
    fn propose(&mut self, log: &mut Log, text: &str) -> Option<String> {
        log.propose_for(self, text).unwrap_or_else(Some)
    }

    fn assert_catches_up(mut self, log: &Log, other: &mut Self) {
        log.catch_up(&mut self).expect(self.sql);
        assert_eq!(self.digest(), other.digest(), "{}", self.sql);
    }

    fn digest(&mut self) -> u128 {
        let view = self.machine.digest_view().unwrap().unwrap();
        view.compute().unwrap()
    }
}

impl Replica for Member {
    fn machine(&self) -> &dyn StateMachine {
        &*self.machine
    }

    fn machine_mut(&mut self) -> &mut dyn StateMachine {
        SQL.set(self.sql);
        &mut *self.machine
    }
}

fn migrations(later: &[&str]) -> Migrations {
    let scripts = (1..).zip([&CREATE].into_iter().chain(later));
    Migrations::from_named(scripts.map(|(number, sql)| (format!("{number}_step"), sql))).unwrap()
}

#[test]
fn an_upgraded_member_waits_if_its_sql_needs_a_migration_that_the_database_lacks() {
    for (script, old_sql, new_sql) in ADDITIONS {
        let mut log = Log::new();
        let mut old = Member::start(&[], old_sql);
        // These are values, although they look like parts of the statement.
        assert_eq!(
            old.propose(&mut log, "note notes stock conflict select"),
            None
        );

        let mut new = Member::start(&[script], new_sql);
        let reason = log.catch_up(&mut new).expect_err(new_sql);
        assert!(reason.contains("not have migration 2_step yet"), "{reason}");

        new.restart(migrations(&[script]), old_sql)
            .assert_catches_up(&log, &mut old);
    }
}

#[test]
fn an_old_member_waits_if_its_sql_does_not_fit_a_later_migration() {
    for (script, old_sql, new_sql) in REMOVALS {
        let mut log = Log::new();
        let mut new = Member::start(&[script], new_sql);
        assert_eq!(new.propose(&mut log, "tea"), None);

        let mut old = Member::start(&[], old_sql);
        let reason = log.catch_up(&mut old).expect_err(old_sql);
        assert!(
            reason.contains("has migration 2 of a different"),
            "{reason}"
        );

        old.restart(migrations(&[script]), new_sql)
            .assert_catches_up(&log, &mut new);
    }
}

#[test]
fn an_old_member_waits_at_its_own_command_because_an_upgraded_one_applies_it() {
    let [(script, old_sql, new_sql), ..] = REMOVALS;
    let mut log = Log::new();
    let mut new = Member::start(&[script], "SELECT 1");
    new.propose(&mut log, "tea");

    let mut old = Member::start(&[], "SELECT 1");
    log.catch_up(&mut old).unwrap();
    old.sql = old_sql;
    new.sql = new_sql;

    let reason = old.propose(&mut log, "milk").unwrap();
    assert!(reason.starts_with(HALTED), "{reason}");
    log.catch_up(&mut new).unwrap();
}

#[test]
fn a_member_waits_if_the_column_is_only_in_its_edit_of_an_applied_script() {
    let mut log = Log::new();
    Member::start(&["SELECT 1"], INSERT).propose(&mut log, "tea");

    let reason = log.catch_up(&mut Member::start(&[ADD_NOTE], INSERT_NOTE));
    assert!(reason.unwrap_err().contains("no column named note"));
}

#[test]
fn a_member_waits_if_the_column_is_in_a_script_that_has_taken_the_number_of_a_moved_one() {
    let mut log = Log::new();
    Member::start(&["SELECT 1"], INSERT).propose(&mut log, "tea");

    let reason = log.catch_up(&mut Member::start(&[ADD_NOTE, "SELECT 1"], INSERT_NOTE));
    assert!(reason.unwrap_err().contains("no column named note"));
}

#[test]
fn sql_that_has_come_with_the_command_fails_alike_in_every_release() {
    let of_clients = |sql: &str| sql.replace('?', "'tea'");
    let mut cases = vec![
        ("UPDATE orders SET $ = 1", "NOTE".to_owned(), ADD_NOTE),
        (
            "DELETE FROM orders WHERE $",
            "note = 1".to_owned(),
            ADD_NOTE,
        ),
        // The earlier statements must not be applied twice, nor at all unless the error is mapped.
        (
            "$",
            "INSERT INTO orders VALUES (7, 'a'); SELECT note FROM orders".to_owned(),
            ADD_NOTE,
        ),
        (
            "/* mapped */ $",
            "INSERT INTO orders VALUES (7, 'a'); SELECT note FROM orders".to_owned(),
            ADD_NOTE,
        ),
    ];
    for (script, _, new_sql) in ADDITIONS {
        if !new_sql.contains("reads column note") && !new_sql.starts_with(IGNORED) {
            cases.push(("$", of_clients(new_sql), script));
        }
    }

    for (sql, text, script) in cases {
        let mut log = Log::new();
        let mut old = Member::start(&[], sql);
        for _ in 0..2 {
            assert!(old.propose(&mut log, &text).is_some(), "{text}");
        }
        Member::start(&[script], sql).assert_catches_up(&log, &mut old);
    }

    for (script, old_sql, _) in REMOVALS {
        let mut log = Log::new();
        let mut new = Member::start(&[script], "$");
        assert_eq!(new.propose(&mut log, "SELECT 1"), None);
        assert!(new.propose(&mut log, &of_clients(old_sql)).is_some());
        Member::start(&[], "$").assert_catches_up(&log, &mut new);
    }
}

#[test]
fn an_error_that_no_migration_explains_is_the_response_in_every_release() {
    let other_changes = "ALTER TABLE orders ADD note; CREATE TABLE people(title UNIQUE); ALTER TABLE stock DROP count;
        ALTER TABLE stock ADD price";

    for sql in [
        "INSERT INTO orders(item, notes) VALUES (?, NULL)",
        "INSERT INTO orders(item, price) VALUES (?, NULL)",
        "INSERT INTO orders VALUES (NULL, ?, NULL, NULL)",
        "INSERT INTO orders(item) VALUES (?) ON CONFLICT(item) DO NOTHING",
        "INSERT INTO odrers(item) VALUES (?)",
        "SELECT title FROM orders",
        "INSERT INTO stock(name, count) VALUES (?, NULL)",
        "INSERT INTO stock VALUES (?, NULL)",
    ] {
        let mut log = Log::new();
        let mut old = Member::start(&[], sql);
        assert!(old.propose(&mut log, "tea").is_some(), "{sql}");

        // A later release replays it.
        let mut new = Member::start(&[other_changes], sql);
        log.catch_up(&mut new).expect(sql);
        assert_eq!(new.digest(), old.digest(), "{sql}");
    }
}

#[test]
fn a_command_may_ignore_an_optional_statement_after_its_work() {
    let tolerant =
        "/* ignored */ INSERT INTO orders(item) VALUES (?); UPDATE orders SET note = NULL";
    let mut log = Log::new();
    let mut old = Member::start(&[], INSERT);
    old.propose(&mut log, "tea");

    Member::start(&[ADD_NOTE], tolerant).assert_catches_up(&log, &mut old);
}

#[test]
fn a_typo_is_an_ordinary_error_after_a_migration_was_rolled_back() {
    let mut log = Log::new();
    let typo = "INSERT INTO orders(itme) VALUES (?)";
    Member::start(&[ADD_NOTE], typo).propose(&mut log, "tea");

    let reason = Member::start(&[], typo).propose(&mut log, "tea").unwrap();
    assert!(reason.starts_with("cannot order tea"), "{reason}");
}

#[test]
fn a_repair_that_needs_the_failed_migration_of_its_own_release_is_rejected() {
    let failing = "ALTER TABLE orders ADD note NOT NULL";
    let mut member = Member::start(&[failing], INSERT_NOTE);

    let reason = member.propose(&mut Log::new(), REPAIR).unwrap();
    assert!(reason.starts_with("cannot order"), "{reason}");
}

#[test]
fn commands_may_have_missed_a_table_before_they_have_created_the_baseline() {
    let mut log = Log::new();
    let mut old = Member::open(directory(), Migrations::default(), INSERT);
    assert!(old.propose(&mut log, "tea").is_some());

    Member::open(directory(), migrations(&[]).baseline(1), INSERT)
        .assert_catches_up(&log, &mut old);
}

#[test]
fn the_line_in_the_message_lets_a_replay_pass_an_entry_that_has_failed_everywhere() {
    let mut log = Log::new();
    let mut forgetful = Member::start(&[], INSERT_NOTE);
    assert!(forgetful.propose(&mut log, "tea").is_some());

    let mut new = Member::start(&[ADD_NOTE], INSERT_NOTE);
    let reason = log.catch_up(&mut new).unwrap_err();
    assert!(
        reason.contains(r#"`.accept_failure(1, "orders.note")`"#),
        "{reason}"
    );

    let mut new = new.restart(
        migrations(&[ADD_NOTE]).accept_failure(2, "orders.note"),
        INSERT_NOTE,
    );
    log.catch_up(&mut new).unwrap_err();

    new.restart(
        migrations(&[ADD_NOTE]).accept_failure(1, "orders.note"),
        INSERT_NOTE,
    )
    .assert_catches_up(&log, &mut forgetful);
}
