//! The result of a command does not depend on what its connection has done before, or on the
//! machine.

use raft_conformance::directory;
use raft_core::EntryMeta;
use raft_core::typed::Durable;
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Command, Database, Error, Options};
use serde::{Deserialize, Serialize};

use crate::fixture::{Member, apply, options, stamping};

/// One statement, whose first word chooses the way to run it.
#[derive(Serialize, Deserialize)]
struct Statement(String);

impl Command for Statement {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        match self.0.split_once(' ').unwrap() {
            ("cached", statement) => Ok(sql.prepare_cached(statement)?.execute([]).map(drop)?),
            ("limited", statement) => {
                sql.progress_handler(500, Some(|| true))?;
                let result = sql.execute_batch(statement);
                sql.progress_handler(0, None::<fn() -> bool>)?;
                Ok(result?)
            }
            ("rowid", expected) if sql.last_insert_rowid().to_string() == expected => Ok(()),
            _ => Ok(sql.execute_batch(&self.0)?),
        }
    }
}

/// Whether each statement of one batch is accepted.
fn accepted(options: Options, statements: &[&str]) -> Vec<bool> {
    let place = directory();
    let database = Database::<Statement>::open(place.path().join("db"), options).unwrap();
    let responses = apply(&mut Durable::open(database).unwrap(), statements).unwrap();
    responses.iter().map(Result::is_ok).collect()
}

#[test]
fn a_command_does_not_see_the_rowid_of_an_earlier_one() {
    for options in [options(), stamping()] {
        let statements = ["CREATE TABLE t(n); INSERT INTO t VALUES (1)", "rowid 0"];
        assert_eq!(accepted(options, &statements), [true; 2]);
    }
}

#[test]
fn a_cached_statement_does_not_pass_the_guard() {
    let statements = [
        "CREATE TABLE t(n PRIMARY KEY); CREATE TABLE kept(n REFERENCES t); CREATE TABLE child(n REFERENCES t ON DELETE CASCADE);
         INSERT INTO t VALUES (1); INSERT INTO kept VALUES (1); INSERT INTO child VALUES (1)",
        "cached DROP TABLE t",
        "DELETE FROM kept",
        "cached SAVEPOINT _raft",
        "cached DROP TABLE t",
    ];
    assert_eq!(
        accepted(stamping(), &statements),
        [true, false, true, false, false]
    );
}

#[test]
fn the_steps_of_earlier_commands_do_not_count_against_a_limit() {
    let mut statements = vec!["CREATE VIRTUAL TABLE search USING fts5(text)"];
    statements.extend(["limited INSERT INTO search VALUES ('tea')"; 80]);
    assert_eq!(accepted(stamping(), &statements), [true; 81]);
}

#[test]
fn no_connection_needs_a_temporary_folder() {
    let mut options = stamping();
    options.on_connect = |sql| {
        assert_eq!(
            sql.pragma_query_value(None, "temp_store", |row| row.get(0)),
            Ok(2),
            "2 is memory"
        );
        Ok(())
    };
    assert_eq!(
        Member::open(directory(), options).number("PRAGMA user_version"),
        0
    );
}

#[test]
fn a_cached_query_has_the_current_columns() {
    let mut member = Member::stamped("CREATE TABLE t(c0)");
    for added in 1..=2 {
        member.run(&format!("ALTER TABLE t ADD c{added}"));
        let columns = member
            .reader
            .blocking_read(|sql| Ok(sql.prepare_cached("SELECT * FROM t")?.column_count()));
        assert_eq!(columns.unwrap(), added + 1);
    }
}

const SEARCH: &str = "CREATE VIRTUAL TABLE Search USING fts5(text); CREATE VIRTUAL TABLE words USING fts5vocab(search, row);
    CREATE TABLE tag(tag); INSERT INTO search VALUES ('green tea'); INSERT INTO tag VALUES ('tea')";

#[test]
fn a_command_cannot_read_the_counters_of_fts5() {
    let mut member = Member::stamped(SEARCH);

    for script in [
        "INSERT INTO tag SELECT search FROM search",
        "SELECT s.SEARCH % 2 FROM search('tea') AS s",
        "SELECT search FROM search WHERE search MATCH '*id'",
        "SELECT search FROM search('*reads')",
        "SELECT bm25(search), search FROM search('tea')",
        "SELECT search FROM search, words",
        "DELETE FROM search WHERE text MATCH 'tea' AND search > 5",
        "UPDATE search SET text = search",
        "CREATE VIEW ids AS SELECT search AS id FROM search; SELECT id FROM ids",
        "CREATE TRIGGER copy AFTER DELETE ON tag BEGIN SELECT search FROM search; END; DELETE FROM tag",
        "CREATE VIRTUAL TABLE second USING fts5(text); SELECT second FROM second",
        "ALTER TABLE search RENAME TO moved; SELECT moved FROM moved",
    ] {
        let rejection = member.rejection(script);
        assert!(rejection.contains("hidden column"), "{script}: {rejection}");
    }
    assert_eq!(
        member.number("SELECT count(*) FROM search WHERE search = 'tea'"),
        1
    );
}

#[test]
fn a_command_can_search() {
    let statements = [
        SEARCH,
        "SELECT tag FROM tag",
        "SELECT * FROM search WHERE search MATCH lower('TEA') ORDER BY rank",
        "SELECT snippet(search, 0, '<', '>', '', 3) FROM search, tag WHERE search MATCH tag ORDER BY bm25(search, 2)",
        "UPDATE search SET text = 'black tea' WHERE search MATCH (SELECT tag FROM tag)",
        "UPDATE search SET text = tag FROM tag WHERE tag.rowid = search.rowid",
        "cached INSERT INTO tag SELECT count(*) FROM WORDS",
        "cached INSERT INTO tag SELECT count(*) FROM WORDS",
        "INSERT INTO search(search) VALUES ('optimize')",
    ];
    assert_eq!(accepted(stamping(), &statements), [true; 9]);
}

#[test]
fn a_command_does_not_see_the_changes_of_an_earlier_one() {
    let mut member = Member::stamped("CREATE TABLE t(n); INSERT INTO t VALUES (1), (2)");

    member
        .apply(&["UPDATE t SET n = 7", "UPDATE t SET n = changes()"])
        .unwrap();
    assert_eq!(member.number("SELECT sum(n) FROM t"), 0);
}

#[test]
fn an_exhausted_sequence_is_rejected_in_a_new_table_and_in_an_old_one() {
    let create = "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (1)";
    let exhaust = "UPDATE sqlite_sequence SET seq = 0x7fffffffffffffff";
    let both = format!("{create}; {exhaust}");

    for options in [options(), stamping()] {
        assert_eq!(
            accepted(options, &[&both, create, exhaust]),
            [false, true, false]
        );
    }
}

#[test]
fn a_full_text_index_does_not_depend_on_the_batches() {
    let insert = "INSERT INTO search VALUES ('black tea')";
    let scripts = [
        SEARCH,
        insert,
        insert,
        "INSERT INTO tag VALUES (last_insert_rowid())",
    ];

    let [apart, together] = [1, scripts.len()].map(|size| {
        let mut member = Member::open(directory(), stamping());
        for batch in scripts.chunks(size) {
            assert!(member.apply(batch).unwrap().iter().all(Result::is_ok));
        }

        assert_eq!(member.number("SELECT count(*) FROM search('tea')"), 3);
        member.digest()
    });
    assert_eq!(apart, together);
}
