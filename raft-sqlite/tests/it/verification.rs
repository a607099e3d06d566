//! Digests, and the corruption of a member's file.

use std::collections::BTreeSet;
use std::fs;

use raft_core::{StateMachine, StateMachineError};
use raft_sqlite::{Database, Error};
use tempfile::TempDir;

use crate::fixture::{
    FILL, Member, SUM, Script, digest, foreign_file, number, options, written, zero_page,
};

fn with_zeroed_page(page: usize) -> TempDir {
    let place = Member::with(FILL).stop();
    let mut file = fs::read(place.path().join("db")).unwrap();
    zero_page(&mut file, page);
    fs::write(place.path().join("db"), file).unwrap();
    place
}

#[test]
fn the_digest_does_not_depend_on_the_page_layout() {
    let mut member = Member::with(FILL);
    let digest = member.digest();
    assert_eq!(
        digest, 53319376816258392301144667261950766413,
        "members of different releases compare it"
    );
    member.run("CREATE TABLE u AS SELECT * FROM t; DELETE FROM t; INSERT INTO t SELECT * FROM u ORDER BY id DESC; DROP TABLE u");
    assert_eq!(member.digest(), digest);
    member.restore(&foreign_file(&format!("PRAGMA page_size = 1024; {FILL}")));
    assert_eq!(member.digest(), digest);
}

#[test]
fn every_change_of_the_content_changes_the_digest() {
    let mut member = Member::with("CREATE TABLE t(a, b); CREATE TABLE u(a, b)");
    let mut digests = BTreeSet::from([member.digest()]);
    for change in [
        "INSERT INTO t VALUES (NULL, NULL)",
        "UPDATE t SET a = 0",
        "UPDATE t SET a = 0.0",
        "UPDATE t SET a = '0'",
        "UPDATE t SET a = x'30'",
        "UPDATE t SET a = b, b = a",
        "INSERT INTO u SELECT * FROM t; DELETE FROM t",
        "UPDATE u SET rowid = 2",
        "CREATE INDEX i ON t(a)",
        "PRAGMA user_version = 1",
    ] {
        member.run(change);
        assert!(digests.insert(member.digest()), "{change}");
    }
}

#[test]
fn no_command_makes_a_member_look_corrupt() {
    let columns: Vec<String> = (0..2_000).map(|number| format!("c{number}")).collect();
    for script in [
        "CREATE TABLE t AS SELECT 'no JSON' AS a; ALTER TABLE t ADD b TEXT AS (a ->> 'b')",
        "CREATE TABLE t AS SELECT 1 AS a; ALTER TABLE t ADD b TEXT DEFAULT TRUE",
        "CREATE TABLE t(a CHECK (a OR random())); INSERT INTO t VALUES (1)",
        "CREATE TABLE t AS SELECT CAST(x'ff' AS TEXT)",
        &format!("CREATE TABLE t({})", columns.join(",")),
    ] {
        let mut member = Member::with(script);
        let digest = member.digest();
        let snapshot = written(member.machine.snapshot().unwrap()).unwrap();
        member.restore(&snapshot);
        assert_eq!(member.digest(), digest);
    }
}

#[test]
fn a_corrupt_page_is_reported_by_snapshots_digests_and_commands() {
    let mut member = Member::open(with_zeroed_page(50), options());
    assert!(
        written(member.machine.snapshot().unwrap())
            .unwrap_err()
            .is_corruption()
    );
    assert!(digest(&mut member.machine).unwrap_err().is_corruption());
    assert!(member.apply(&[SUM]).unwrap_err().is_corruption());
}

#[test]
fn corruption_that_a_read_has_found_stops_the_next_command() {
    let mut member = Member::open(with_zeroed_page(50), options());
    member.run("SELECT 1");
    let read = member.reader.blocking_read(|sql| number(sql, SUM));
    assert!(matches!(read, Err(Error::Corrupt(_))), "{read:?}");
    assert!(member.apply(&["SELECT 1"]).unwrap_err().is_corruption());
}

#[test]
fn a_corrupt_header_names_the_files_without_which_the_database_opens_empty() {
    let place = with_zeroed_page(0);
    let error = Database::<Script>::open(place.path().join("db"), options()).unwrap_err();
    let error = StateMachineError::from(error);
    for path in error
        .corrupt_paths()
        .unwrap()
        .iter()
        .filter(|path| path.exists())
    {
        fs::remove_file(path).unwrap();
    }
    assert_eq!(Member::open(place, options()).machine.last_applied(), None);
}
