//! Snapshots, imports, and crashes within a restore.

use std::fs;

use raft_conformance::directory;
use raft_core::StateMachine;
use raft_sqlite::Database;

use crate::fixture::{FILL, Member, SUM, Script, foreign_file, options, written, zero_page};

fn scratch_files(member: &Member) -> usize {
    fs::read_dir(member.path("db-scratch")).unwrap().count()
}

#[test]
fn a_view_is_frozen_wherever_its_pages_are() {
    let mut member = Member::with(FILL);
    let mut receiver = Member::with("");
    // SQLite checkpoints after 1,000 pages, so views begin before, at and after checkpoints, which
    // older views hold back.
    let mut views = Vec::new();
    for round in 0..30 {
        views.push((member.machine.snapshot().unwrap(), member.digest()));
        if round % 4 == 0 {
            member.run("UPDATE t SET n = n + 1 WHERE id % 2; INSERT INTO t VALUES (NULL, 1, zeroblob(9000))");
            continue;
        }
        member.run("UPDATE t SET n = n + 1");
        for (view, digest) in views.drain(..) {
            receiver.restore(&written(view).unwrap());
            assert_eq!(receiver.digest(), digest, "round {round}");
        }
        member.run("UPDATE t SET n = n + 1 WHERE id % 3");
    }
}

#[test]
fn files_of_any_layout_are_imported() {
    let scripts = [
        "PRAGMA page_size = 512",
        "PRAGMA page_size = 65536",
        "PRAGMA encoding = 'UTF-16be'",
        "PRAGMA journal_mode = WAL",
        "PRAGMA auto_vacuum = FULL",
        "CREATE TABLE x(id INTEGER PRIMARY KEY AUTOINCREMENT, at UNIQUE DEFAULT CURRENT_TIME); INSERT INTO x DEFAULT VALUES; ANALYZE",
        "CREATE TABLE x(day CHECK (date(day) NOT NULL)); INSERT INTO x VALUES ('2020-01-01')",
        "CREATE TABLE 'a \"b'(rowid, oid, _rowid_); CREATE TABLE x(k PRIMARY KEY) WITHOUT ROWID",
        "CREATE VIEW broken AS SELECT * FROM missing",
    ];

    let mut member = Member::with(FILL);
    for script in scripts {
        member.restore(&foreign_file(&format!(
            "{script}; CREATE TABLE first(a); {FILL}"
        )));
        // With `auto_vacuum`, this moves the root page of a different table.
        member.run("DROP TABLE first; UPDATE t SET n = 2");

        let digest = member.digest();
        let snapshot = written(member.machine.snapshot().unwrap()).unwrap();
        member.restore(&snapshot);
        member = Member::open(member.stop(), options());

        assert_eq!(member.number(SUM), 200, "{script}");
        assert_eq!(member.digest(), digest, "{script}");
        assert_eq!(
            member.number("SELECT count(*) FROM sqlite_schema WHERE name LIKE 'sqlite_stat%'"),
            0
        );
    }
}

#[test]
fn an_unusable_file_is_rejected_with_the_reason_and_changes_nothing() {
    let intact = foreign_file(FILL);
    let mut corrupt = intact.clone();
    zero_page(&mut corrupt, 50);
    let mut of_later_sqlite = intact.clone();
    of_later_sqlite[18] = 3;
    let with_index = |key| {
        foreign_file(&format!(
            "CREATE TABLE x(a); CREATE INDEX i ON x(a); PRAGMA writable_schema = ON;
             UPDATE sqlite_schema SET sql = 'CREATE INDEX i ON x({key})' WHERE name = 'i'"
        ))
    };

    let cases = [
        (Vec::new(), "not a SQLite database"),
        (FILL.into(), "not a SQLite database"),
        (intact[..intact.len() - 1].to_vec(), "truncated"),
        (intact[..8192].to_vec(), "malformed"),
        (corrupt, "integrity check"),
        (of_later_sqlite, "readonly"),
        (with_index("a COLLATE klingon"), "klingon"),
        (with_index("klingon(a)"), "klingon"),
        (with_index("a + random()"), "non-deterministic"),
        (foreign_file("CREATE TABLE _RAFT(logs)"), "rename"),
        (
            foreign_file("CREATE VIRTUAL TABLE x USING fts4(a)"),
            "\"x\": virtual",
        ),
        (
            foreign_file("CREATE TABLE x(a); INSERT INTO x(rowid) VALUES (0x7fffffffffffffff)"),
            "largest rowid",
        ),
        (
            foreign_file("CREATE TABLE x(a REFERENCES _raft)"),
            "must not refer",
        ),
    ];

    let mut member = Member::with(FILL);
    let digest = member.digest();
    for (file, reason) in cases {
        let error = member.check(&file).expect_err(reason);
        assert!(error.to_string().contains(reason), "{reason}: {error}");
        assert!(!error.is_corruption(), "the member itself is intact");
        assert_eq!(scratch_files(&member), 0);
    }
    assert_eq!(member.digest(), digest);
}

#[test]
fn a_crash_at_any_step_of_a_restore_leaves_the_old_state_or_the_new_one() {
    let old = Member::with(FILL);
    let new = Member::with("CREATE TABLE t AS SELECT 7 AS n").stop();
    let steps: [(&[&str], &str, i64); 5] = [
        (
            &["db", "db-wal", "db-shm"],
            "db-scratch/scratch-0123456789abcdef/file",
            100,
        ),
        (&["db", "db-wal", "db-shm"], "db-new", 7),
        (&["db", "db-shm"], "db-new", 7),
        (&["db"], "db-new", 7),
        (&[], "db", 7),
    ];
    for (old_files, new_file, sum) in steps {
        let place = directory();
        fs::create_dir_all(place.path().join(new_file).parent().unwrap()).unwrap();
        for name in old_files {
            fs::copy(old.path(name), place.path().join(name)).unwrap();
        }
        fs::copy(new.path().join("db"), place.path().join(new_file)).unwrap();
        let member = Member::open(place, options());
        assert_eq!(member.number(SUM), sum, "{old_files:?} and {new_file}");
        assert_eq!(scratch_files(&member), 0);
        assert!(!member.path("db-new").exists());
    }
}

#[test]
fn a_database_that_is_in_use_or_not_replicated_is_not_opened() {
    let member = Member::with("");
    let foreign = foreign_file(FILL);
    fs::write(member.path("foreign"), &foreign).unwrap();
    for (name, reason) in [("db", "in use"), ("foreign", "restore --raw")] {
        let error = Database::<Script>::open(member.path(name), options()).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert!(fs::read(member.path("foreign")).unwrap() == foreign);
}
