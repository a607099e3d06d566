//! The state machine passes the conformance suite, keeps every value, and rejects SQL that could differ between nodes.

use std::path::Path;

use raft_conformance::{TestedMachine, directory};
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::sessions::Sessions;
use raft_core::time::ClusterTime;
use raft_core::typed::Durable;
use raft_core::{Committed, StateMachine as _, codec};
use raft_sqlite::Database;
use raft_test_support::sampled;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use serde_json::json;

use super::program::machine::{Transaction, open, options, query, run};

type Machine = Sessions<Durable<Database<Transaction>>>;

struct Sqlite;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, n NOT NULL)";

impl TestedMachine for Sqlite {
    type Machine = Machine;

    fn open(&self, directory: &Path) -> Machine {
        Durable::open(open(directory).unwrap()).unwrap()
    }

    fn command(&self, number: u64) -> Vec<u8> {
        let last = match number % 7 {
            2 => "INSERT INTO t(n) VALUES (NULL)",
            3 => "UPDATE t SET n = n + id WHERE id % 5 = 0",
            4 => "INSERT OR ROLLBACK INTO t(n) VALUES (NULL)",
            5 => "DELETE FROM t WHERE id = (SELECT min(id) FROM t)",
            _ => "SELECT sum(n) FROM t",
        };
        let insert = json!(["INSERT INTO t(n) VALUES (?) RETURNING id", number]);
        encoded(&json!([CREATE, insert, last]))
    }

    fn state(&self, machine: &mut Machine) -> Vec<u8> {
        contents(machine).unwrap_or_default().into()
    }

    fn kills(&self) -> u64 {
        sampled(4, 200)
    }
}

raft_conformance::state_machine_conformance!(Sqlite);

/// The rows of the table `t`, if it exists.
fn contents(machine: &Machine) -> Option<String> {
    let reader = machine.machine().machine().reader();
    reader
        .blocking_read(|sql| run(sql, r#"["SELECT * FROM t"]"#))
        .ok()
}

fn encoded(transaction: &impl ToString) -> Vec<u8> {
    codec::encode("command", &Transaction::new(&transaction.to_string())).unwrap()
}

/// Applies transactions as one batch.
fn apply(machine: &mut Machine, transactions: &[impl ToString]) -> Vec<Result<String, String>> {
    let first = machine.last_applied().map_or(0, |id| id.index.get()) + 1;
    let entry = |(index, transaction)| Committed {
        id: LogId::new(Term::new(1), LogIndex::new(index)),
        time: ClusterTime::ZERO,
        command: encoded(transaction).into(),
    };
    let batch: Vec<Committed> = (first..).zip(transactions).map(entry).collect();
    let responses = machine.apply(&batch).unwrap().into_iter();
    responses
        .map(|response| codec::decode("response", &response).unwrap())
        .collect()
}

#[test]
fn sql_that_could_differ_or_never_end_is_rejected_and_spares_the_rest_of_its_batch() {
    let place = directory();
    let outside = place.path().join("outside.db");
    let [attach, vacuum] = ["ATTACH '@' AS other", "VACUUM INTO '@'"]
        .map(|sql| sql.replace('@', outside.to_str().unwrap()));
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";
    let (runaway, rows) = (
        format!("{endless} INSERT INTO t(n) SELECT max(i) FROM n"),
        format!("{endless} SELECT i FROM n"),
    );
    let many = "SELECT 1;".repeat(100_000);
    let (differs, denied) = ("differs between nodes", "not authorized");

    let cases = [
        ("INSERT INTO t(n) VALUES (random())", differs),
        ("SELECT datetime('now')", differs),
        ("SELECT unixepoch()", differs),
        ("SELECT last_insert_rowid()", differs),
        ("INSERT INTO dated DEFAULT VALUES", differs),
        (&attach, denied),
        (&vacuum, "within a transaction"),
        ("PRAGMA synchronous = OFF", denied),
        ("SELECT * FROM pragma_page_count", denied),
        ("SELECT count(*) FROM dbstat", denied),
        ("ANALYZE", denied),
        ("COMMIT", denied),
        ("RELEASE client", denied),
        ("CREATE TEMP TABLE x(y)", denied),
        (
            "CREATE TRIGGER temp.x AFTER INSERT ON t BEGIN SELECT 1; END",
            denied,
        ),
        ("CREATE VIRTUAL TABLE x USING fts5(y)", denied),
        ("SELECT value FROM _RAFT", "prohibited"),
        ("SELECT count(*) FROM _RAFT", denied),
        ("INSERT INTO _raft VALUES (9, 9)", denied),
        ("UPDATE _raft SET value = 0", denied),
        ("DROP TABLE _raft", denied),
        ("ALTER TABLE _raft RENAME TO x", denied),
        ("CREATE UNIQUE INDEX x ON _raft((1))", denied),
        (
            "CREATE TRIGGER x AFTER INSERT ON _raft BEGIN SELECT 1; END",
            denied,
        ),
        (
            "CREATE TABLE x(y INTEGER PRIMARY KEY AUTOINCREMENT)",
            denied,
        ),
        (
            "INSERT INTO t VALUES (9223372036854775807, 0)",
            "largest rowid",
        ),
        (
            "INSERT INTO t VALUES (9223372036854775807, 0), (NULL, 0)",
            "largest rowid",
        ),
        ("INSERT OR ROLLBACK INTO t(n) VALUES (NULL)", "NOT NULL"),
        ("INSERT INTO t VALUES ('text', 0)", "mismatch"),
        ("SELECT zeroblob(2000000)", "too big"),
        (&runaway, "interrupted"),
        (&rows, "10,000 rows"),
        (&many, "one SQL statement"),
        ("SELEKT", "syntax error"),
    ];

    let mut machine = Sqlite.open(place.path());
    apply(
        &mut machine,
        &[json!([
            CREATE,
            "CREATE TABLE dated(at DEFAULT CURRENT_TIMESTAMP)"
        ])],
    );
    let (insert, count) = ("INSERT INTO t(n) VALUES (1)", "SELECT count(*) FROM t");

    for (done, (sql, expected)) in (1..).zip(cases) {
        let answers = apply(
            &mut machine,
            &[json!([insert]), json!([insert, sql]), json!([count])],
        );
        assert!(
            answers[1]
                .as_ref()
                .is_err_and(|text| text.contains(expected)),
            "{sql:.80}: {answers:?}"
        );
        assert_eq!(answers[2], Ok(format!("[[[{done}]]]")), "{sql:.80}");
    }
    assert!(!outside.exists());
}

#[test]
fn values_and_schema_changes_work() {
    let place = directory();
    let transaction = json!([
        CREATE,
        "CREATE TABLE child(id REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
        "INSERT INTO child VALUES (7)",
        "CREATE INDEX by_n ON t(n)",
        "CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO child VALUES (new.id); END",
        "INSERT INTO t(n) VALUES (upper('a'))",
        "ALTER TABLE t RENAME TO u",
        "DROP TABLE u",
        "SELECT DISTINCT rootpage FROM sqlite_schema",
        ["SELECT ?, ?, ?, ?, ?, x'01'", null, -1, 0.5, "ä'", true],
    ]);
    let expected = r#"[[],[],[],[],[],[],[],[],[[null]],[[null,-1,0.5,"ä'",1,[1]]]]"#;
    let answers = apply(&mut Sqlite.open(place.path()), &[transaction]);
    assert_eq!(answers, [Ok(expected.to_owned())]);
}

#[test]
fn only_a_command_without_a_stamp_lacks_autoincrement_and_fts5() {
    let place = directory();
    let mut options = options();
    options.simulate_stamps = true;
    let mut machine =
        Durable::open(Database::open(place.path().join("db"), options).unwrap()).unwrap();

    let transaction = json!([
        "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT)",
        "ALTER TABLE t ADD n CHECK (n > 0)",
        "CREATE VIRTUAL TABLE notes USING fts5(text)",
        "INSERT INTO notes VALUES ('green tea')",
        "SELECT rowid FROM notes('tea')",
    ]);
    assert_eq!(
        apply(&mut machine, &[transaction]),
        [Ok("[[],[],[],[],[[1]]]".into())]
    );
}

#[test]
fn a_value_that_version_0_would_change_has_no_fallback() {
    let has_fallback =
        |value| Transaction::of_version_0(&format!(r#"[["SELECT ?", {value}]]"#)).is_some();
    assert!(has_fallback("0.5") && has_fallback("true") && has_fallback(r#"{"a": [1]}"#));
    assert!(!has_fallback("9e999") && !has_fallback(r#"{"$blob": [1]}"#));
}

#[test]
fn every_value_makes_the_round_trip() {
    let place = directory();
    let mut machine = Sqlite.open(place.path());
    apply(&mut machine, &["[\"CREATE TABLE v(value)\"]"]);
    let mut round_trip = |sent: &str, read: &str| {
        let request = format!(
            r#"[["REPLACE INTO v(rowid, value) VALUES (1, ?)", {sent}], "SELECT * FROM v"]"#
        );
        assert_eq!(
            apply(&mut machine, &[request]),
            [Ok(format!("[[],[[{read}]]]"))]
        );
    };

    for value in [
        "null",
        "-9223372036854775808",
        "9223372036854775807",
        "1.0",
        "-0.0",
        "5e-324",
        "9e999",
        "-9e999",
        r#""""#,
        r#""a\u0000ä""#,
        r#"{"$text":[255]}"#,
    ] {
        round_trip(value, value);
    }

    let mut random = Pcg64::seed_from_u64(0);
    for _ in 0..300 {
        let real = json!(f64::from_bits(random.next_u64())).to_string();
        round_trip(&real, &real);
    }

    round_trip(r#"{"$blob": []}"#, "[]");
    round_trip(r#"{"$blob": [0, 255]}"#, "[0,255]");
    round_trip(
        r#"{"a": [104.24465136756889]}"#,
        r#""{\"a\":[104.24465136756889]}""#,
    );
}

#[test]
fn a_rejection_names_the_statement_and_the_reason() {
    let place = directory();
    let requests = [
        json!([CREATE, "CREATE TABLE temp.x(y)"]),
        json!([CREATE, CREATE, [7]]),
    ];
    let expected = [
        "statement 2 (CREATE TABLE temp.x(y)): not authorized: temporary objects are lost when a node restarts",
        "statement 3: each list must begin with one SQL statement",
    ];
    assert_eq!(
        apply(&mut Sqlite.open(place.path()), &requests),
        expected.map(|text| Err(text.into()))
    );
}

#[test]
fn a_query_has_the_columns_that_were_added_since_the_last_one() {
    let place = directory();
    let mut machine = Sqlite.open(place.path());
    apply(&mut machine, &[json!(["CREATE TABLE t AS SELECT 1"])]);
    assert_eq!(contents(&machine).unwrap(), "[[[1]]]");
    apply(&mut machine, &[json!(["ALTER TABLE t ADD b DEFAULT 2"])]);
    assert_eq!(contents(&machine).unwrap(), "[[[1,2]]]");
}

#[test]
fn a_query_ends_when_its_result_is_too_large() {
    let mut sql = raft_sqlite::rusqlite::Connection::open_in_memory().unwrap();
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 70) \
                SELECT hex(zeroblob(500000)) FROM n";
    let error = query(&mut sql, &json!([rows]).to_string()).err().unwrap();
    assert!(error.to_string().contains("64 MiB"), "{error}");
}
