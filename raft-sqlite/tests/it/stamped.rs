//! The SQL of commands that have a date and a seed.

use raft_core::StateMachine as _;
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::rusqlite::functions::FunctionFlags;

use crate::fixture::{FILL, Member, SUM, foreign_file, options, stamping, written};

#[test]
fn expressions_have_the_values_that_sqlite_gives_them_at_the_commands_date() {
    let mut member = Member::stamped("CREATE TABLE t(n)");

    for (expression, expected) in [
        ("CURRENT_TIMESTAMP", "'2030-01-01 00:00:00'"),
        ("concat(CURRENT_DATE, CURRENT_TIME)", "'2030-01-0100:00:00'"),
        ("date('NOW', '-1 day')", "'2029-12-31'"),
        ("date(x'6e6f770078')", "'2030-01-01'"),
        ("datetime('now', 'utc')", "'2030-01-01 00:00:00'"),
        ("unixepoch()", "1893456000"),
        ("time('subsec')", "'00:00:00.000'"),
        ("strftime('now %Y')", "'now 2030'"),
        ("strftime()", "NULL"),
        (
            "timediff('2031-01-01', 'now')",
            "'+0001-00-00 00:00:00.000'",
        ),
        ("random() = random()", "0"),
        ("length(randomblob(-1)) + length(randomblob('16'))", "17"),
        ("last_insert_rowid() + changes()", "0"),
        (
            "sqrt(' 16 ') + pow(2, 3) + mod(7, 4) + log(100) + log(2, 8)",
            "20.0",
        ),
        (
            "coalesce(sqrt(-1), ln(0), log(1, 5), sin('inf'), cos(x'31'), exp(NULL))",
            "NULL",
        ),
        ("ceil(9007199254740993)", "9007199254740993"),
        ("floor(-1.5) + degrees(pi())", "178.0"),
    ] {
        let store = format!("UPDATE t SET n = {expression}");
        let responses = member
            .apply(&["REPLACE INTO t(rowid) VALUES (7)", &store])
            .unwrap();
        assert_eq!(responses, [Ok(()), Ok(())], "{expression}");
        assert_eq!(
            member.text("SELECT quote(n) FROM t"),
            expected,
            "{expression}"
        );
    }
    assert_eq!(member.number("SELECT sqrt(4) = 2"), 1);
}

#[test]
fn a_function_of_the_application_replaces_the_librarys() {
    let mut options = stamping();
    options.on_connect =
        |sql| sql.create_scalar_function("log", -1, FunctionFlags::default(), |_| Ok(7));

    let mut member = Member::open(raft_conformance::directory(), options);
    member.run("CREATE TABLE t AS SELECT log(100) AS n");
    assert_eq!(member.number(SUM), 7);
}

#[test]
fn a_rejection_has_a_true_reason_and_spares_the_rest_of_its_batch() {
    let mut member = Member::stamped(
        r#"CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, n NOT NULL);
        CREATE TABLE days(at); CREATE INDEX by_day ON days("date" /* ( */ (trim(at, ')')));
        CREATE TABLE keyed(at PRIMARY KEY, day AS (date(at)) STORED) WITHOUT ROWID;
        CREATE TABLE jobs(state); INSERT INTO jobs VALUES ('done'); CREATE INDEX finished ON jobs(state) WHERE state = "done";
        CREATE VIRTUAL TABLE search USING fts5(state, content = jobs);
        CREATE TABLE a(id PRIMARY KEY); CREATE TABLE of_a(id REFERENCES a ON DELETE CASCADE);
        CREATE TABLE b(id PRIMARY KEY); CREATE TABLE of_b(id REFERENCES b ON DELETE SET NULL);
        CREATE TABLE c(id PRIMARY KEY); CREATE TABLE of_c(id PRIMARY KEY REFERENCES c ON DELETE CASCADE) WITHOUT ROWID;
        INSERT INTO a VALUES (1); INSERT INTO b VALUES (1); INSERT INTO c VALUES (1);
        INSERT INTO of_a VALUES (1); INSERT INTO of_b VALUES (1); INSERT INTO of_c VALUES (1)"#,
    );
    let cases = [
        ("SELECT datetime('now', 'localtime')", "time zone"),
        ("SELECT datetime('2020-01-01', 'UTC')", "time zone"),
        ("SELECT total_changes()", "differs between nodes"),
        ("CREATE TABLE x AS SELECT n, n, n, n, n, n FROM t", "random"),
        ("SELECT randomblob(1e9)", "too big"),
        ("SELECT sqrt(1, 2)", "number of arguments"),
        ("INSERT INTO days VALUES ('now)')", "non-deterministic"),
        ("INSERT INTO keyed VALUES ('now')", "non-deterministic"),
        (
            "CREATE INDEX x ON t(n) WHERE n < unixepoch()",
            "non-deterministic",
        ),
        (
            "ALTER TABLE t ADD x DEFAULT 0 CHECK (x > 0)",
            "CHECK constraint failed",
        ),
        ("ALTER TABLE jobs ADD done", "double quotes"),
        (
            "ALTER TABLE jobs ADD done DEFAULT 'x'; UPDATE jobs SET state = 'x'; ALTER TABLE jobs RENAME TO x",
            "double quotes",
        ),
        ("DROP TABLE a", "\"of_a\""),
        ("INSERT INTO search VALUES ('x'); DROP TABLE b", "\"of_b\""),
        ("DROP TABLE c", "\"of_c\""),
        ("PRAGMA foreign_keys = OFF", "in a migration"),
        ("PRAGMA data_version", "only one node"),
        ("CREATE TEMP TABLE x(a)", "temporary"),
        ("PRAGMA TEMP.user_version = 1", "temporary"),
        ("CREATE TABLE _raft_migrations(a)", "belongs to the library"),
        ("CREATE VIRTUAL TABLE x USING dbstat", "other than FTS5"),
        (
            "CREATE VIRTUAL TABLE x USING fts5(a); INSERT INTO x VALUES ('a'); SELEKT",
            "syntax",
        ),
        ("DELETE FROM search_data", "may not be modified"),
        ("DELETE FROM search", "'rebuild'"),
        (
            "UPDATE sqlite_sequence SET seq = 0x7fffffffffffffff; INSERT INTO t(n) VALUES (1)",
            "largest rowid",
        ),
        (
            "INSERT OR IGNORE INTO t VALUES (0x7fffffffffffffff, NULL), (NULL, 1)",
            "largest rowid",
        ),
    ];
    let insert = "INSERT INTO t(n) VALUES (1); INSERT INTO days VALUES (datetime('now'))";

    for (round, (sql, reason)) in (1..).zip(cases) {
        let responses = member
            .apply(&[insert, &format!("{insert}; {sql}"), insert])
            .expect(sql);
        let rejection = responses[1].as_ref().expect_err(sql).to_string();
        assert!(rejection.contains(reason), "{sql}: {rejection}");
        assert_eq!(member.number(SUM), 2 * round, "{sql}");
    }

    // A `DROP` that changes no other table is accepted, and so is a later change of that table.
    member.run("DELETE FROM a; DROP TABLE a; CREATE TABLE a(id PRIMARY KEY); INSERT INTO of_a VALUES (NULL)");
    // A full-text index that lacks a part is the same on every member, and not corruption.
    member.run("INSERT INTO search(rowid, state) VALUES (8, 'a b'), (9, 'c'); INSERT INTO search(search, rowid, state) VALUES ('delete', 8, 'z')");
    member.digest();
}

#[test]
fn a_drop_is_rejected_if_a_child_has_a_full_text_index() {
    let mut member = Member::stamped(
        "CREATE TABLE users(id PRIMARY KEY);
         CREATE TABLE mails(sender REFERENCES users ON DELETE CASCADE, receiver REFERENCES users ON DELETE CASCADE);
         CREATE VIRTUAL TABLE search USING fts5(text);
         CREATE TRIGGER unlist AFTER DELETE ON mails BEGIN DELETE FROM search WHERE rowid = old.rowid; END;
         INSERT INTO users VALUES (1); INSERT INTO mails VALUES (1, 1)",
    );

    let rejection = member.rejection("DROP TABLE users");
    assert!(rejection.contains("\"mails\""), "{rejection}");
    assert_eq!(member.number("SELECT count(*) FROM mails"), 1);
}

#[test]
fn sql_that_fails_like_a_node_is_rejected_in_the_batch_that_creates_its_table() {
    for (schema, sql, reason) in [
        (
            "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (1)",
            "UPDATE sqlite_sequence SET seq = 0x7fffffffffffffff; INSERT INTO t VALUES (NULL)",
            "largest rowid",
        ),
        (
            "CREATE VIRTUAL TABLE t USING fts5(text); CREATE VIRTUAL TABLE words USING fts5vocab(t, instance);
             INSERT INTO t VALUES ('green tea')",
            "INSERT INTO t(t) SELECT 'optimize' FROM words",
            "while it was read",
        ),
        (
            "CREATE VIRTUAL TABLE t USING fts5(text); INSERT INTO t VALUES ('tea');
             INSERT INTO t(t, rank) VALUES ('automerge', 0), ('crisismerge', 1999)",
            // Each descending rowid begins a segment.
            "WITH RECURSIVE ids(id) AS (SELECT 6100 UNION ALL SELECT id - 1 FROM ids WHERE id > 2)
             INSERT INTO t(rowid, text) SELECT id, 'tea' FROM ids",
            "segments",
        ),
    ] {
        let mut member = Member::stamped("");
        let responses = member.apply(&[schema, sql]).expect(sql);

        let rejection = responses[1].as_ref().expect_err(sql).to_string();
        assert!(rejection.contains(reason), "{rejection}");
        assert_eq!(member.number("SELECT count(*) FROM t"), 1);
    }
}

#[test]
fn a_command_without_a_stamp_keeps_the_result_of_its_release() {
    let mut member = Member::with(
        "CREATE TABLE t(n PRIMARY KEY); CREATE TABLE child(n REFERENCES t ON DELETE CASCADE)",
    );

    for (sql, reason) in [
        (
            "SELECT date('2020-01-01')",
            "date() differs between nodes: pass its value as a parameter",
        ),
        ("SELECT sqrt(4)", "no such function: sqrt at offset 7"),
        (
            "CREATE INDEX x ON t(date(n))",
            "non-deterministic functions prohibited",
        ),
        (
            "CREATE VIRTUAL TABLE x USING fts5(a)",
            "virtual tables keep state in one node's connection",
        ),
        (
            "ALTER TABLE t ADD x CHECK (x)",
            "this pragma concerns only one node",
        ),
    ] {
        let rejection = member.rejection(sql);
        assert!(rejection.contains(reason), "{rejection}");
    }

    member.run("INSERT INTO t VALUES (1); INSERT INTO child VALUES (1); DROP TABLE t");
    assert_eq!(member.number("SELECT count(*) FROM child"), 0);
}

#[test]
fn a_command_without_a_stamp_is_rejected_by_a_schema_that_needs_one() {
    for schema in [
        "CREATE TABLE t(n); CREATE INDEX x ON t(date(n))",
        "CREATE VIRTUAL TABLE t USING fts5(n)",
    ] {
        let mut member = Member::open(Member::stamped(schema).stop(), options());
        assert!(
            member
                .rejection("DELETE FROM t")
                .contains("needs release 0.1.4")
        );
    }
}

#[test]
fn an_import_can_be_written_to_or_is_rejected() {
    let with_trigger = |value| {
        foreign_file(&format!(
            "CREATE TABLE t(n, at); INSERT INTO t VALUES (1, NULL); CREATE INDEX by_day ON t(date(at));
             CREATE VIRTUAL TABLE search USING fts5(text); CREATE VIRTUAL TABLE words USING fts5vocab(search, row);
             CREATE TRIGGER touch AFTER UPDATE OF n ON t BEGIN UPDATE t SET at = {value}; INSERT INTO search VALUES ('tea'); END"
        ))
    };
    let mut member = Member::stamped("");

    for (file, reason) in [
        (with_trigger("datetime('now', 'localtime')"), "\"touch\""),
        (with_trigger("sqlite_version()"), "\"touch\""),
        (with_trigger("uuid()"), "uuid"),
        (foreign_file("CREATE TABLE t(n DEFAULT (uuid()))"), "uuid"),
        (
            foreign_file("CREATE TABLE t(n REFERENCES missing)"),
            "missing",
        ),
    ] {
        let error = member.check(&file).expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }

    member.restore(&with_trigger("CURRENT_TIMESTAMP"));
    for count in 1..=2 {
        member.run("UPDATE t SET n = 2");
        assert_eq!(member.number("SELECT count(*) FROM search('tea')"), count);
    }
}

#[test]
fn deleted_rows_leave_the_snapshots_of_new_imported_and_released_databases() {
    // A copy must keep the gap in the rowids, the order of the schema, and the table of a dropped
    // sequence.
    let script = format!(
        "CREATE VIEW first AS SELECT 1; {FILL}; CREATE TABLE notes(text); CREATE TABLE x(id INTEGER PRIMARY KEY AUTOINCREMENT);
         DROP TABLE x; INSERT INTO notes VALUES ('a secret'), ('kept'), ('a secret'); DELETE FROM notes WHERE rowid = 1"
    );
    let new = Member::stamped(&script);
    let mut imported = Member::stamped("");
    imported.restore(&foreign_file(&script));

    let place = raft_conformance::directory();
    Connection::open(place.path().join("db"))
        .unwrap()
        .execute_batch(&format!(
            "CREATE TABLE _raft(key INTEGER PRIMARY KEY, value BLOB); {script}"
        ))
        .unwrap();
    let released = Member::open(place, stamping());

    let digests = [new, imported, released].map(|mut member| {
        member.run("DELETE FROM t; DELETE FROM notes WHERE rowid = 3");
        let snapshot = written(member.machine.snapshot().unwrap()).unwrap();

        assert!(snapshot.len() < 10 * 4096, "{}", snapshot.len());
        assert!(!snapshot.windows(6).any(|bytes| bytes == b"secret"));
        assert_eq!(
            member.text("SELECT group_concat(name) FROM sqlite_schema WHERE name != '_raft'"),
            "first,t,notes,sqlite_sequence"
        );
        member.digest()
    });
    assert_eq!(digests, [digests[0]; 3]);
}

const DEFERRED: &str = "CREATE TABLE t(n INTEGER PRIMARY KEY); CREATE TABLE child(n REFERENCES t DEFERRABLE INITIALLY DEFERRED)";

#[test]
fn a_deferred_foreign_key_is_checked_at_the_end_of_each_command() {
    let commands = [
        ("INSERT INTO child VALUES (1)", false),
        ("INSERT INTO t VALUES (1)", true),
        (
            "INSERT INTO child VALUES (2); INSERT INTO t VALUES (2)",
            true,
        ),
        ("INSERT OR ROLLBACK INTO t VALUES (2)", false),
        ("DELETE FROM t", false),
        ("DROP TABLE t", false),
        (
            "UPDATE t SET n = 5 WHERE n = 2; UPDATE child SET n = 5",
            true,
        ),
    ];
    let scripts = commands.map(|(script, _)| script);

    for (options, batch_size, encoding) in [
        (stamping(), 1, "UTF-8"),
        (stamping(), 7, "UTF-16"),
        (options(), 3, "UTF-8"),
    ] {
        let mut member = Member::open(raft_conformance::directory(), options);
        member.restore(&foreign_file(&format!(
            "PRAGMA encoding = '{encoding}'; {DEFERRED}"
        )));

        let accepted: Vec<bool> = scripts
            .chunks(batch_size)
            .flat_map(|batch| member.apply(batch).unwrap())
            .map(|response| response.is_ok())
            .collect();
        assert_eq!(accepted, commands.map(|(_, is_accepted)| is_accepted));

        let snapshot = written(member.machine.snapshot().unwrap()).unwrap();
        member.restore(&snapshot);
        assert_eq!(member.number(SUM), 6);
    }
}

#[test]
fn a_deferred_foreign_key_is_checked_in_the_command_that_creates_it() {
    let mut member = Member::stamped("");

    let rejection = member.rejection(&format!("{DEFERRED}; INSERT INTO child VALUES (1)"));
    assert_eq!(rejection, "FOREIGN KEY constraint failed");

    member.run(DEFERRED);
    assert_eq!(member.rejection("INSERT INTO child VALUES (1)"), rejection);
}
