//! Members whose programs register different functions, collations and modules.

use raft_core::StateMachine as _;
use raft_sqlite::rusqlite::functions::FunctionFlags;

use crate::fixture::written;
use crate::log::{Log, UNAVAILABLE, extended, program, restart, start};

const CREATE: &str = "CREATE TABLE t(n); INSERT INTO t VALUES ('tea')";

/// A statement for each kind of extension, and the name that it needs.
const USES: [(&str, &str); 4] = [
    ("UPDATE t SET n = shout(n)", "shout"),
    ("CREATE INDEX loud ON t(shout(n))", "shout"),
    ("CREATE INDEX by_n ON t(n COLLATE backwards)", "backwards"),
    (
        "INSERT INTO t SELECT value FROM generate_series(1, 3)",
        "generate_series",
    ),
];

#[test]
fn a_member_that_lacks_an_extension_waits_until_it_is_upgraded() {
    for (sql, name) in USES {
        for (migrations, command) in [(vec![CREATE, sql], "SELECT 1"), (vec![CREATE], sql)] {
            let mut log = Log::new();
            let mut new = start(extended(program(&migrations)));
            log.propose(&mut new, command).unwrap();

            let mut old = start(program(&[CREATE]));
            let reason = log.catch_up(&mut old).unwrap_err();
            assert!(reason.contains(&format!("{name:?}: start")), "{reason}");

            let mut upgraded = restart(old, extended(program(&[])));
            log.catch_up(&mut upgraded).unwrap();
            assert_eq!(upgraded.digest(), new.digest(), "{sql}");
        }
    }
}

#[test]
fn a_member_waits_for_the_function_of_a_trigger_and_for_a_new_number_of_arguments() {
    let trigger = "CREATE TRIGGER loud AFTER INSERT ON t BEGIN UPDATE t SET n = shout(n); END";
    let mut log = Log::new();
    let mut new = start(extended(program(&[CREATE, trigger])));
    log.propose(&mut new, "SELECT 1").unwrap();
    let reason = log.catch_up(&mut start(program(&[]))).unwrap_err();
    assert!(reason.contains("migration 2 needs the SQL"), "{reason}");

    let mut other_form = program(&[]);
    other_form.on_connect =
        |sql| sql.create_scalar_function("shout", 2, FunctionFlags::default(), |_| Ok(0));
    let mut old = start(other_form);
    log.catch_up(&mut old).unwrap();

    log.propose(&mut new, "INSERT INTO t VALUES ('milk')")
        .unwrap();
    let reason = log.catch_up(&mut old).unwrap_err();
    assert!(reason.contains("needs the SQL function"), "{reason}");
}

#[test]
fn a_member_waits_with_a_snapshot_whose_index_needs_an_extension() {
    for (sql, name) in USES.into_iter().filter(|(sql, _)| sql.contains("INDEX")) {
        let mut new = start(extended(program(&[CREATE, sql])));
        Log::new().propose(&mut new, "SELECT 1").unwrap();
        let snapshot = written(new.machine.snapshot().unwrap()).unwrap();

        let mut log = Log::new();
        log.import(&new, snapshot).unwrap();
        let reason = log.catch_up(&mut start(program(&[]))).unwrap_err();
        assert!(reason.contains(name), "{reason}");
        assert!(reason.contains("start a program"), "{reason}");
    }
}

#[test]
fn an_extension_that_the_proposer_lacks_is_missing_on_every_member() {
    for (sql, name) in USES {
        let mut log = Log::new();
        let mut old = start(program(&[CREATE]));
        let mut new = start(extended(program(&[CREATE])));

        let reason = log.propose(&mut old, sql).unwrap_err();
        assert!(reason.contains(name), "{reason}");
        log.propose(&mut new, "INSERT INTO t VALUES ('milk')")
            .unwrap();
        log.catch_up(&mut old).unwrap();
        assert_eq!(old.digest(), new.digest(), "{sql}");

        // A replay has the entries of both programs in one batch.
        log.propose(&mut old, sql).unwrap_err();
        log.propose(&mut new, sql).unwrap();
        let mut late = start(extended(program(&[])));
        log.catch_up(&mut late).unwrap();
        assert_eq!(late.digest(), new.digest(), "{sql}");
    }
}

#[test]
fn a_forgotten_function_fails_its_migration_until_a_release_registers_it() {
    let migrations = [CREATE, "UPDATE t SET n = shout(n) || '!'"];
    let mut log = Log::new();
    let mut forgetful = start(program(&migrations));
    let mut corrected = start(extended(program(&migrations)));

    let reason = log.propose(&mut forgetful, "SELECT 1").unwrap_err();
    assert!(reason.starts_with(UNAVAILABLE), "{reason}");
    assert!(reason.contains("no such function: shout"), "{reason}");

    log.catch_up(&mut corrected).unwrap();
    assert_eq!(corrected.digest(), forgetful.digest());
    log.propose(&mut corrected, "SELECT 1").unwrap();
    assert_eq!(corrected.text("SELECT n FROM t"), "TEA!");
}

#[test]
fn an_entry_of_the_first_format_keeps_its_result_without_the_function() {
    let mut log = Log::new();
    log.format = 1;
    let mut new = start(extended(program(&[CREATE])));
    log.propose(&mut new, "UPDATE t SET n = shout(n)").unwrap();

    let mut old = start(program(&[]));
    log.catch_up(&mut old).unwrap();
    assert_eq!(old.text("SELECT n FROM t"), "tea");
}
