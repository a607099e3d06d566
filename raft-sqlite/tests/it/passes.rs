//! How often migrations, imports and restores read the database.

use std::cell::Cell;
use std::fs;

use raft_conformance::directory;
use raft_core::StateMachine;
use raft_sqlite::rusqlite::functions::FunctionFlags;
use raft_sqlite::rusqlite::{self, Connection};

use crate::fixture::{Member, meta, zero_page};
use crate::log::{Log, program, start};

/// An integrity check calls `counted` once for each row.
const COUNTED: &str = "CREATE TABLE t(n, padding); CREATE INDEX i ON t(counted(n))";
const WRONG_INDEX: &str = "PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = 'CREATE INDEX i ON t(-counted(n))' WHERE name = 'i'";
const ROWS: u32 = 100;

thread_local!(static CALLS: Cell<u32> = const { Cell::new(0) });

fn register_counted(sql: &Connection) -> rusqlite::Result<()> {
    sql.create_scalar_function("counted", 1, FunctionFlags::SQLITE_DETERMINISTIC, |call| {
        CALLS.set(CALLS.get() + 1);
        call.get::<i64>(0)
    })
}

fn counting_member() -> Member {
    let mut options = program(&[COUNTED]);
    options.migrations = options.migrations.baseline(1);
    options.on_connect = register_counted;
    start(options)
}

/// A file of a different program, which has run `script` last.
fn counted_file(script: &str) -> Vec<u8> {
    let place = directory();
    let file = place.path().join("foreign.db");
    let sql = Connection::open(&file).unwrap();
    register_counted(&sql).unwrap();

    sql.execute_batch(&format!(
        "{COUNTED}; {} INSERT INTO t SELECT n, zeroblob(3000) FROM numbers; {script}",
        numbers(ROWS)
    ))
    .unwrap();
    fs::read(file).unwrap()
}

fn numbers(last: u32) -> String {
    format!(
        "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {last})"
    )
}

fn integrity_checks_in(work: impl FnOnce()) -> u32 {
    CALLS.set(0);
    work();
    CALLS.get().div_ceil(ROWS)
}

#[test]
fn an_import_a_restore_and_a_new_member_each_take_one_integrity_check() {
    let mut log = Log::new();
    let mut member = counting_member();
    let mut newcomer = counting_member();
    let file = counted_file("");

    let of_import = integrity_checks_in(|| {
        log.import(&member, file).unwrap();
        log.catch_up(&mut member).unwrap();
    });

    let mut snapshot = Vec::new();
    let of_new_member = integrity_checks_in(|| {
        snapshot = log.snapshot(&mut member);
        log.install(&mut newcomer, &snapshot);
    });

    let of_restore = integrity_checks_in(|| {
        log.import(&member, snapshot).unwrap();
        log.catch_up(&mut member).unwrap();
    });

    assert_eq!([of_import, of_new_member, of_restore], [1, 1, 1]);
    assert_eq!(newcomer.digest(), member.digest());
}

#[test]
fn that_check_rejects_an_import_whose_index_does_not_match_its_table() {
    let file = counted_file(WRONG_INDEX);

    let error = Log::new().import(&counting_member(), file).unwrap_err();

    assert!(error.contains("missing from index"), "{error}");
}

#[test]
fn a_database_whose_node_lacks_that_check_makes_it_in_the_restore() {
    let mut options = program(&[]);
    options.on_connect = register_counted;
    let mut wrapped = Member::open(directory(), options);
    let file = counted_file(WRONG_INDEX);

    let restored = wrapped.machine.restore(&meta(&file), &mut file.as_slice());

    let error = restored.unwrap_err().to_string();
    assert!(error.contains("missing from index"), "{error}");
}

#[test]
fn a_snapshot_with_a_corrupt_page_or_an_unknown_function_is_not_installed() {
    let intact = counted_file("");
    let mut corrupt = intact.clone();
    zero_page(&mut corrupt, 50);

    for (mut member, file, reason) in [
        (counting_member(), corrupt, "integrity check"),
        (start(program(&[])), intact, "counted"),
    ] {
        let restored = member.machine.restore(&meta(&file), &mut file.as_slice());

        let error = restored.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_migration_reads_only_the_tables_that_it_affects() {
    use crate::fixture::foreign_file;
    use crate::log::restart;

    const SHOP: &str = "CREATE TABLE customers(id INTEGER PRIMARY KEY, name); CREATE TABLE settings(name PRIMARY KEY);
        CREATE TABLE orders(id INTEGER PRIMARY KEY, customer REFERENCES customers(id), note);
        CREATE INDEX of_name ON customers(name); CREATE VIRTUAL TABLE search USING fts5(body)";

    let bytes_read = || -> u64 {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        let mut words = counters.split_whitespace();
        words.find(|word| *word == "rchar:").unwrap();
        words.next().unwrap().parse().unwrap()
    };

    // The orders are nearly all of the file, and do not fit into the cache.
    let file = foreign_file(&format!(
        "{SHOP}; INSERT INTO customers VALUES (1, 'Ada'); {} INSERT INTO orders SELECT n, 1, zeroblob(3000) FROM numbers",
        numbers(1_500)
    ));
    let file_bytes = file.len() as u64;

    for (script, passes) in [
        // With this function, the program may write to any table.
        ("SELECT counted(1)", 2),
        ("ALTER TABLE settings ADD COLUMN z CHECK (counted(1))", 2),
        ("ALTER TABLE settings ADD COLUMN note TEXT", 0),
        ("ALTER TABLE orders ADD COLUMN paid DEFAULT 0", 0),
        ("ALTER TABLE customers ADD COLUMN city", 0),
        ("INSERT INTO settings VALUES ('a'); DROP TABLE settings", 0),
        ("INSERT INTO search VALUES ('a')", 0),
        ("CREATE TABLE notes(about REFERENCES orders)", 0),
        (
            "DROP INDEX of_name; CREATE UNIQUE INDEX of_name ON customers(name)",
            0,
        ),
        ("CREATE INDEX of_customer ON orders(customer)", 1),
        (
            "UPDATE customers SET id = 1; UPDATE customers SET id = 1",
            2,
        ),
    ] {
        let mut log = Log::new();
        let mut member = start(program(&[]));
        log.import(&member, file.clone()).unwrap();
        log.catch_up(&mut member).unwrap();
        let mut options = program(&[script]);
        if script.contains("counted") {
            options.on_connect = register_counted;
        }
        let mut member = restart(member, options);

        let before = bytes_read();
        log.propose(&mut member, "SELECT 1").unwrap();
        let read = bytes_read() - before;

        let rounded = (read + file_bytes * 3 / 4) / file_bytes;
        assert_eq!(rounded, passes, "{script}: {read} of {file_bytes} bytes");
    }
}
