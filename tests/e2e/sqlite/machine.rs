//! The state machine passes the conformance suite and the simulator, and rejects SQL that could differ between nodes.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use raft_conformance::{TestedMachine, directory};
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::is_placeholder;
use raft_core::sessions::Sessions;
use raft_core::time::ClusterTime;
use raft_core::typed::Durable;
use raft_core::{Committed, StateMachine as _, StateMachineError, codec};
use raft_sim::{Chance, Operation, Plan, Workload};
use raft_test_support::sampled;
use serde_json::{Value, json};

use super::program::{Database, open};

type Machine = Sessions<Durable<Database>>;

#[derive(Clone)]
struct Sqlite;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, n NOT NULL)";

impl TestedMachine for Sqlite {
    type Machine = Machine;

    fn open(&self, directory: &Path) -> Machine {
        Durable::open(open(&directory.join("sqlite.db")).unwrap()).unwrap()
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
        contents(machine).into()
    }

    fn kills(&self) -> u64 {
        sampled(4, 200)
    }
}

raft_conformance::state_machine_conformance!(Sqlite);

impl Workload<Machine> for Sqlite {
    fn next(&mut self, _: u64, chance: &mut Chance) -> Operation {
        Operation::command(self.command(chance.below(1_000)))
    }

    fn state(&self, machine: &mut Machine) -> Result<Bytes, StateMachineError> {
        Ok(contents(machine).into())
    }
}

#[test]
fn simulated_clusters_agree() {
    for seed in sampled(0..1, 0..50) {
        let open = |directory: &Path| Sqlite.open(directory);
        let mut plan = Plan::from_seed(seed);
        plan.length = Duration::from_secs(2);
        let report = raft_sim::run_durable(&plan, open, Sqlite);
        assert!(
            report
                .map_err(|violation| violation.to_string())
                .unwrap()
                .writes
                > 0
        );
    }
}

/// The rows of the table `t`, if it exists.
fn contents(machine: &Machine) -> String {
    let (sql, all) = (
        &machine.machine().machine().0,
        "SELECT group_concat(id || ':' || n) FROM t",
    );
    format!(
        "{:?}",
        sql.query_one(all, [], |row| row.get::<_, Option<String>>(0))
            .ok()
    )
}

fn encoded(transaction: &Value) -> Vec<u8> {
    codec::encode("command", &transaction.to_string()).unwrap()
}

/// Applies transactions as one batch.
fn apply(machine: &mut Machine, transactions: &[Value]) -> Vec<Result<String, String>> {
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
fn a_purge_takes_one_small_commit_and_no_copy() {
    let place = directory();
    let mut machine = Sqlite.open(place.path());
    apply(&mut machine, &[json!([CREATE])]);
    let wal_bytes = || place.path().join("sqlite.db-wal").metadata().unwrap().len();
    let before = wal_bytes();
    assert!(is_placeholder(&machine.snapshot_for_purge().unwrap()));
    // SQLite fsyncs only a commit that writes something.
    assert!(wal_bytes() > before);
    let sql = &machine.machine().machine().0;
    let mode = sql.query_one("PRAGMA synchronous", [], |row| row.get(0));
    assert_eq!(mode, Ok(1), "later commits are not fsynced");
}
