//! A command without a stamp is applied or rejected alike on every member.

use raft_sqlite::rusqlite::functions::FunctionFlags;
use raft_sqlite::rusqlite::{self, ffi};

use crate::fixture::{Member, SUM, options};

#[test]
fn a_rejection_has_a_reason_and_spares_the_rest_of_its_batch() {
    let cases = [
        ("INSERT INTO t(n) VALUES (random())", "random() differs"),
        ("CREATE TABLE temp.x(y)", "temporary"),
        ("CREATE TABLE \"TEMP\".x AS SELECT 1", "temporary"),
        ("CREATE VIEW temp.x AS SELECT 1", "temporary"),
        (
            "CREATE TEMP TRIGGER x AFTER INSERT ON t BEGIN SELECT 1; END",
            "temporary",
        ),
        (
            "CREATE TABLE x(a, CHECK (timediff(a) > 0))",
            "number of arguments",
        ),
        (
            "CREATE TABLE x(a, CHECK (random(a) > 0))",
            "number of arguments",
        ),
        ("CREATE TABLE x(a, CHECK (load_extension(a)))", "unsafe use"),
        (
            "CREATE TABLE x(a REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
            "deferred",
        ),
        (
            "ALTER TABLE t ADD x REFERENCES _raft(missing)",
            "must not refer",
        ),
        ("INSERT INTO child VALUES (-1)", "FOREIGN KEY"),
        ("PRAGMA defer_foreign_keys = ON", "only one node"),
        ("COMMIT", "in a transaction already"),
        ("RELEASE _RAFT", "belongs to the library"),
        ("DELETE FROM _raft", "belongs to the library"),
        (
            "CREATE TABLE x(key INTEGER PRIMARY KEY, value BLOB); INSERT INTO x SELECT * FROM _raft",
            "belongs to the library",
        ),
        (
            "INSERT INTO t VALUES (0x7fffffffffffffff, 1), (NULL, 1)",
            "largest rowid",
        ),
        (
            "UPDATE sqlite_sequence SET seq = 0x7fffffffffffffff",
            "largest rowid",
        ),
        ("INSERT OR ROLLBACK INTO t(n) VALUES (NULL)", "NOT NULL"),
        ("INSERT OR ROLLBACK INTO t(n) VALUES (NULL) |", "rolled"),
        (
            "INSERT OR ROLLBACK INTO t(n) VALUES (NULL) | DELETE FROM t",
            "constraint",
        ),
        (
            "INSERT OR ROLLBACK INTO t(n) VALUES (NULL) | SAVEPOINT own; DELETE FROM t",
            "rolled",
        ),
    ];

    let mut member = Member::with(
        "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, n NOT NULL); CREATE TABLE child(id REFERENCES t)",
    );
    let insert = "INSERT INTO t(n) VALUES (1)";

    for (round, (sql, reason)) in (1..).zip(cases) {
        let responses = member
            .apply(&[insert, &format!("{insert}; {sql}"), insert])
            .unwrap();
        let rejection = responses[1].as_ref().expect_err(sql).to_string();
        assert!(rejection.contains(reason), "{sql}: {rejection}");
        assert_eq!(member.number(SUM), 2 * round, "{sql}");
    }
}

#[test]
fn a_migration_may_use_savepoints_and_the_user_version() {
    let member =
        Member::with("SAVEPOINT own; CREATE TABLE t(n); RELEASE own; PRAGMA user_version = 2");
    assert_eq!(member.number("PRAGMA user_version"), 2);
}

#[test]
fn an_error_of_one_node_is_no_response_and_commits_nothing() {
    let mut options = options();
    options.on_connect = |sql| {
        sql.create_scalar_function("fill_disk", 0, FunctionFlags::default(), |_| {
            Err::<bool, _>(rusqlite::Error::SqliteFailure(
                ffi::Error::new(ffi::SQLITE_FULL),
                None,
            ))
        })
    };
    let mut member = Member::open(raft_conformance::directory(), options);
    member.run("CREATE TABLE t AS SELECT 1 AS n");
    let error = member
        .apply(&["UPDATE t SET n = 2", "SELECT fill_disk()"])
        .unwrap_err();
    assert!(
        error.to_string().ends_with("db: database or disk is full"),
        "{error}"
    );
    assert!(!error.is_corruption());
    assert_eq!(member.number(SUM), 1);
}
