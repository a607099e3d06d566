//! Compares the verdicts with those of counting the violations of all tables before and after the
//! scripts.

mod generator;

use std::collections::BTreeMap;
use std::path::Path;

use raft_test_support::sampled;
use rusqlite::config::DbConfig;

use self::generator::Generator;
use super::violations::Violations;
use crate::connection::{self, Dialect};
use crate::error::Error;
use crate::execution::migration;
use crate::execution::runner::Runner;
use crate::execution::script::{self, KeyPragma};
use crate::functions::moment::Moment;
use crate::options::Options;
use crate::records;

const ACCEPTED: &str = "accepted";
const VIOLATION: &str = "FOREIGN KEY constraint failed";
const MISMATCH: &str = "foreign key mismatch";
const UNCOUNTABLE: &str = "malformed JSON";
/// Begins the verdict if a statement has failed.
const FAILED: &str = "statement ";

/// The child 9 has no parent.
const FAMILY: &str = "CREATE TABLE Parents(id INTEGER PRIMARY KEY); CREATE TABLE Children(parent REFERENCES PARENTS);
    INSERT INTO parents VALUES (1), (2); INSERT INTO children VALUES (1), (9); CREATE TABLE other(n)";
/// The parent's key is an index that can be dropped.
const INDEXED: &str =
    "CREATE TABLE p(a); CREATE UNIQUE INDEX Key ON p(a); CREATE TABLE c(a REFERENCES p(a));
    INSERT INTO p VALUES (1); INSERT INTO c VALUES (1)";

/// A database as a different program may have made it, with a collation that the runner lacks.
fn database<'a>(statements: impl IntoIterator<Item = &'a str>) -> Runner {
    let options = Options::new("test");
    let sql = connection::for_writes(Path::new(":memory:"), &options, Dialect::Stamped).unwrap();
    records::create(&sql).unwrap();

    let set_protections = |are_on| {
        sql.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, are_on)
            .unwrap();
        sql.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, are_on)
            .unwrap();
    };
    set_protections(false);
    sql.create_collation("lost", Ord::cmp).unwrap();
    for statement in statements {
        // Many generated statements fail.
        let _ = sql.execute_batch(statement);
    }
    sql.remove_collation("lost").unwrap();
    set_protections(true);

    let mut runner = Runner::new(sql, &options, Dialect::Stamped).unwrap();
    runner.refresh().unwrap();
    runner
}

/// The verdict on which both checks agree. Leaves the database unchanged.
fn verdict(runner: &mut Runner, scripts: &[&str], context: &str) -> String {
    let moment = Moment::now().unwrap();

    let expected = undone(runner, &|runner| {
        let before = Violations::count(&runner.sql, &|_| false)?;
        script::run(runner, scripts, moment, KeyPragma::Followed, None)?;
        Violations::count(&runner.sql, &|_| false)?.check_against(&before)
    });
    let found = undone(runner, &|runner| {
        migration::run_checked(runner, scripts, moment)
    });

    assert_eq!(found, expected, "{scripts:#?} on {context}");
    found
}

fn undone(runner: &mut Runner, work: &dyn Fn(&mut Runner) -> Result<(), Error>) -> String {
    runner.begin().unwrap();
    let result = work(runner);
    runner.roll_back().unwrap();

    result.map_or_else(|error| error.to_string(), |()| ACCEPTED.to_owned())
}

fn expect(schema: &str, script: &str, expected: &str) {
    let found = verdict(&mut database([schema]), &[script], schema);
    assert!(found.contains(expected), "{script} on {schema}: {found}");
}

#[test]
fn generated_migrations_get_the_verdict_of_checking_the_whole_database() {
    let mut counts = BTreeMap::<&str, u32>::new();

    for seed in 0..sampled(50, 1_000) {
        let mut generator = Generator::new(seed);
        let schema = generator.schema();
        let mut runner = database(schema.iter().map(String::as_str));
        let context = format!("seed {seed}: {schema:#?}");

        // Each migration grows by the statements that succeed, and `|` separates its scripts.
        for _ in 0..3 {
            let mut migration = String::new();
            for _ in 0..6 {
                let longer = format!("{migration}{}", generator.step());
                let scripts: Vec<_> = longer.split('|').collect();
                let found = verdict(&mut runner, &scripts, &context);
                if found.starts_with(FAILED) {
                    continue;
                }

                migration = longer;
                for kind in [ACCEPTED, VIOLATION, MISMATCH, UNCOUNTABLE] {
                    *counts.entry(kind).or_default() += u32::from(found.contains(kind));
                }
            }
        }
    }

    assert!(counts.values().all(|count| *count > 0), "{counts:?}");
}

#[test]
fn a_change_of_a_child_or_of_its_parent_is_checked() {
    for (script, expected) in [
        ("INSERT INTO children VALUES (2)", ACCEPTED),
        ("INSERT INTO children VALUES (8)", VIOLATION),
        ("UPDATE children SET parent = 8", VIOLATION),
        ("DELETE FROM parents", VIOLATION),
        ("DROP TABLE parents", VIOLATION),
        (
            "DELETE FROM children; INSERT INTO children VALUES (8)",
            ACCEPTED,
        ),
        ("ALTER TABLE children RENAME TO \"add\"", ACCEPTED),
        (
            "ALTER TABLE children ADD x REFERENCES parents DEFAULT 8",
            VIOLATION,
        ),
        (
            "PRAGMA legacy_alter_table = ON; ALTER TABLE parents RENAME TO \"add\"",
            VIOLATION,
        ),
        (
            "CREATE TEMP TRIGGER t AFTER INSERT ON other BEGIN DELETE FROM parents; END; INSERT INTO other VALUES (1)",
            VIOLATION,
        ),
        (
            "CREATE TEMP TABLE children(n); INSERT INTO main.children VALUES (2)",
            ACCEPTED,
        ),
    ] {
        expect(FAMILY, script, expected);
    }
}

#[test]
fn a_table_that_only_a_cascade_reaches_is_checked() {
    expect(
        "CREATE TABLE a(id INTEGER PRIMARY KEY); CREATE TABLE b(id INTEGER PRIMARY KEY REFERENCES a ON DELETE CASCADE);
         CREATE TABLE c(id REFERENCES b); INSERT INTO a VALUES (1); INSERT INTO b VALUES (1); INSERT INTO c VALUES (1)",
        "PRAGMA foreign_keys = ON; DELETE FROM a",
        VIOLATION,
    );
}

#[test]
fn a_change_of_the_index_that_a_key_uses_is_checked() {
    expect(INDEXED, "DROP INDEX key", MISMATCH);
    expect(
        INDEXED,
        "DROP INDEX key; DELETE FROM p; CREATE UNIQUE INDEX key ON p(a)",
        VIOLATION,
    );
    expect(
        &format!("{INDEXED}; DROP INDEX key"),
        "CREATE UNIQUE INDEX key ON p(a); DELETE FROM p",
        ACCEPTED,
    );
    expect(
        "CREATE TABLE p(a, b, UNIQUE (a, b)); CREATE TABLE c(a, b, FOREIGN KEY (a, b) REFERENCES p(a, b));
         INSERT INTO p VALUES (1, 2); INSERT INTO c VALUES (1, 3)",
        "CREATE UNIQUE INDEX twice ON p(a, a); UPDATE c SET a = 5",
        ACCEPTED,
    );
}

#[test]
fn a_missing_parent_may_appear() {
    let schema = "CREATE TABLE c(a REFERENCES p(a)); CREATE TABLE other(a)";

    expect(schema, "CREATE TABLE p(a)", MISMATCH);
    expect(schema, "CREATE VIEW p AS SELECT 1 AS a", MISMATCH);
    expect(schema, "ALTER TABLE other RENAME TO p", MISMATCH);
}

#[test]
fn a_count_that_fails_rejects_a_migration_of_a_different_table() {
    expect(
        &format!(
            "{FAMILY}; INSERT INTO other VALUES ('no JSON'); ALTER TABLE other ADD p AS (n ->> 'p') REFERENCES parents"
        ),
        "CREATE TABLE new(n)",
        UNCOUNTABLE,
    );
    expect(
        "CREATE TABLE p(a COLLATE lost UNIQUE); CREATE TABLE c(a REFERENCES p(a))",
        "CREATE TABLE new(n)",
        "no such collation",
    );
}

#[test]
fn the_writes_of_a_full_text_index_are_checked() {
    let search = "CREATE VIRTUAL TABLE search USING fts5(body); INSERT INTO search VALUES ('a')";

    expect(
        &format!("{search}; CREATE TABLE c(a REFERENCES search_content); INSERT INTO c VALUES (1)"),
        "DELETE FROM search",
        VIOLATION,
    );
    expect(
        &format!(
            "{FAMILY}; {search}; CREATE TRIGGER t AFTER DELETE ON search_content BEGIN DELETE FROM parents; END;
             PRAGMA writable_schema = ON; UPDATE sqlite_schema SET rowid = 1000 WHERE name = 'search'"
        ),
        "DELETE FROM search",
        VIOLATION,
    );
}
