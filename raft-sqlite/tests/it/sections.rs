//! The lines of a script that run, also if a release through 0.1.8 has run different ones.

use xxhash_rust::xxh3::xxh3_128;

use crate::fixture::Member;
use crate::log::{Log, UNAVAILABLE, program, restart, start};

const TABLES: &str = "SELECT group_concat(name) FROM sqlite_schema WHERE name IN ('a', 'b')";
const FIRST: &str = "CREATE TABLE a(n);\n";
const SECOND: &str = "CREATE TABLE b(n);\n";

fn around(text: &str) -> String {
    format!("{FIRST}{text}\n{SECOND}")
}

/// Also asserts that the script has the same result if an editor on Windows has saved it.
fn migrated(script: &str, format: u16) -> Result<Member, String> {
    const SCHEMA: &str = "SELECT group_concat(name) FROM sqlite_schema";

    let saved = format!("\u{feff}{}", script.replace('\n', "\r\n"));
    let [clean, saved] = [script, &saved].map(|text| run(text, format));

    let [expected, found] =
        [&clean, &saved].map(|result| result.as_ref().map(|member| member.text(SCHEMA)));
    assert_eq!(found, expected, "with a byte order mark and CRLF: {script}");
    clean
}

fn run(script: &str, format: u16) -> Result<Member, String> {
    let mut log = Log::new();
    log.format = format;

    let mut member = start(program(&[script]));
    log.propose(&mut member, "SELECT 1")?;
    Ok(member)
}

/// The entry in which release 0.1.8 has proposed to run `sql` for the script.
fn entry_of_0_1_8(script: &str, sql: &str) -> Vec<u8> {
    let checksum = format!("{:032x}", xxh3_128(script.as_bytes()));

    // An entry for that SQL differs only in its checksum. A NUL is not proposed any more, so it
    // travels as a different character.
    let stand_in = sql.replace('\0', "\u{1}");
    let of_stand_in = format!("{:032x}", xxh3_128(stand_in.as_bytes()));
    let proposer = start(program(&[&stand_in]));
    let mut entry = Log::new().next_preparation(&proposer).unwrap();

    for (old, new) in [(&of_stand_in, checksum.as_str()), (&stand_in, sql)] {
        let at = entry
            .windows(old.len())
            .position(|part| part == old.as_bytes());
        let at = at.unwrap();
        entry.splice(at..at + old.len(), new.bytes());
    }
    entry
}

#[test]
fn a_comment_that_only_resembles_a_marker_cuts_nothing() {
    for text in [
        "-- Migrate: downloads get a table",
        "-- migrate:downloads",
        "-- +goose Downtime is short",
        "-- Mig rate: down",
        "-- Migrate: up to here all is new",
        "-- Down",
        "/*\n-- migrate:down\n*/",
        "SELECT '\n-- +goose Down\n';",
    ] {
        let member = migrated(&around(text), 2).unwrap();
        assert_eq!(member.text(TABLES), "a,b", "{text}");
    }
}

#[test]
fn a_script_with_a_nul_or_an_unclear_marker_fails_by_its_line() {
    for (text, words) in [
        ("\0", "line 2 has a NUL"),
        ("-- a \0 in a comment", "line 2 has a NUL"),
        ("-- Migrate: down to one table", "line 2 may or may not"),
        ("-- migrate:down-sampled rows", "line 2 may or may not"),
        ("-- Migrate:down to one table", "line 2 may or may not"),
        ("-- migrate:downgrade", "line 2 may or may not"),
        ("-- +migrate down_votes", "line 2 may or may not"),
        (
            "-- migrate:down\n-- Migrate: up to now",
            "line 3 may or may not",
        ),
    ] {
        for format in [1, 2] {
            let reason = migrated(&around(text), format).err().unwrap();
            let start = format!("{UNAVAILABLE}migration 1 has failed");
            assert!(reason.starts_with(&start), "{text:?}: {reason}");
            assert!(reason.contains(words), "{text:?}: {reason}");
        }
    }
}

#[test]
fn a_comment_that_may_end_an_up_section_fails_by_its_line() {
    for (up, down) in [
        ("-- Up", "-- Down: drop the table"),
        ("-- Up", "-- Down (rollback)"),
        ("-- Up: users", "-- Down"),
        ("-- Up: users", "-- Down: drop the table"),
        ("-- migrate:up", "-- Down"),
        ("-- Up", "-- Down section"),
        ("-- Up script", "-- Down script"),
        ("-- Up migration: add a", "-- Down migration: revert"),
        ("-- UP - create a", "-- DOWN - drop a"),
        ("-- Up — create a", "-- Down — drop a"),
        ("-- Up -- create a", "-- Down -- drop a"),
        ("-- Up  - create a", "-- Down  - drop a"),
        ("-- Up- create a", "-- Down- drop a"),
        ("-- Up -create a", "-- Down -drop a"),
        ("-- Up -> create a", "-- Down -> drop a"),
        ("-- Up SQL", "-- Down SQL"),
        ("-- Migrate Up", "-- Migrate Down"),
        ("-- Migrate up: create a", "-- Migrate down: drop a"),
        ("-- Migrate up to version 2", "-- Migrate down to version 1"),
        ("-- Migrate up now", "-- Migrate down now"),
        ("-- Migrate Up script", "-- Migrate Down script"),
        ("-- Migration Up: create a", "-- Migration Down: drop a"),
        ("-- migrate:up", "-- migrate:down_a"),
        ("-- migrate:up", "-- Migrate: down to one table"),
        ("-- +goose Up", "-- Migrate: down script"),
        ("-- migrate:up", "-- Migrate: down to b\n-- migrate:down"),
    ] {
        let script = format!("{up}\n{FIRST}{down}\nDROP TABLE a;");
        let reason = migrated(&script, 2).err().expect(&script);
        assert!(reason.contains("line 3 may or may not"), "{reason}");
    }
}

#[test]
fn a_down_section_may_undo_without_a_drop_or_follow_an_empty_one() {
    for script in [
        "-- Up\nUPDATE a SET n = n * 100;\n-- Down again\nUPDATE a SET n = n / 100;",
        "-- Up: add a\nCREATE TABLE a(n);\n-- Down\nALTER TABLE a RENAME TO b;",
        "-- Up\nINSERT INTO a VALUES (1);\n-- Down: reset it\nUPDATE a SET n = 0;",
        "-- Up: nothing to do\n\n-- Down\nDROP TABLE a;",
    ] {
        let reason = migrated(script, 2).err().expect(script);
        assert!(reason.contains("line 3 may or may not"), "{reason}");
    }
}

#[test]
fn the_statements_of_a_trigger_undo_nothing() {
    const TRIGGER: &str =
        "CREATE TRIGGER t AFTER INSERT ON a BEGIN\nUPDATE a SET n = 1;\nDELETE FROM a;\nEND;\n";

    for (rest, tables) in [("", "a,b"), ("DROP TABLE a;", "a")] {
        let script = format!("-- Votes\n-- up\n{FIRST}{TRIGGER}-- down\n{SECOND}{rest}");
        let member = migrated(&script, 2).expect(&script);
        assert_eq!(member.text(TABLES), tables, "{script}");
    }
}

#[test]
fn the_rest_of_a_script_can_settle_an_unclear_comment() {
    const DROP: &str = "DROP TABLE a;\n";
    const DELETE: &str = "DELETE FROM a;\n";
    const WITH_CASCADE: &str = "CREATE TABLE b(n PRIMARY KEY, m REFERENCES b ON DELETE CASCADE);";

    for script in [
        // An up marker of the same tool.
        format!("-- Migrate: Up\n{FIRST}{SECOND}-- Migrate: Down (rollback)\n{DROP}"),
        format!("-- Migrate: Up (apply)\n{FIRST}{SECOND}-- Migrate: Down (undo)\n{DROP}"),
        // Nothing is undone.
        format!("-- Votes\n\n-- up\n{FIRST}-- down\n{SECOND}"),
        format!("-- Up votes\n{FIRST}-- Down votes\n{SECOND}"),
        format!("-- Votes\n-- up\n{FIRST}-- down\n{SECOND}INSERT OR IGNORE INTO b VALUES (1);"),
        format!("-- Up\n{FIRST}-- Down votes start at zero\nUPDATE a SET n = 0;\n{SECOND}"),
        format!("-- Up\n{FIRST}-- Down votes\n{WITH_CASCADE}"),
        // No statement precedes it.
        format!("-- Up: two tables\n-- Down: not supported\n{FIRST}{SECOND}{DELETE}"),
        // The script is written for a tool.
        format!("-- +migrate Up\n{FIRST}{SECOND}-- Down-sample the old rows\n{DELETE}"),
        // Both are sentences.
        format!("-- Up to 3 retries\n{FIRST}{SECOND}-- down to zero for old rows\n{DELETE}"),
        format!("-- Up-to-date rows\n{FIRST}{SECOND}-- Down-sample the old rows\n{DELETE}"),
        format!("-- Up +1\n{FIRST}{SECOND}-- Down -1\n{DELETE}"),
        // A down marker follows.
        format!("-- Up\n{FIRST}-- Down votes\n{SECOND}-- Down\n{DROP}"),
        // No statement follows.
        format!("-- Up\n{FIRST}{SECOND}{DELETE}-- Down: nothing to do\n"),
        format!("{FIRST}{SECOND}-- Migrate: down is impossible\n"),
        // It is within a statement.
        format!("-- Up\n{FIRST}CREATE TABLE b(\n-- down votes\nn);\n{DELETE}"),
        // No up section has begun.
        format!("{FIRST}-- up votes\n{SECOND}-- down votes\n{DELETE}"),
    ] {
        let member = migrated(&script, 2).expect(&script);
        assert_eq!(member.text(TABLES), "a,b", "{script}");
    }
}

#[test]
fn a_script_that_release_0_1_8_has_misread_keeps_its_result() {
    let with_nul = around("\0");
    let with_title = format!("-- A title\n-- Up\n{FIRST}{SECOND}-- Down\nDROP TABLE b;");
    let all_statements = format!("{FIRST}{SECOND}DROP TABLE b;");

    for (script, ran) in [
        (around("-- Migrate: downloads"), FIRST),
        (around("-- Migrate: down to one table"), FIRST),
        (with_nul.clone(), with_nul.as_str()),
        (with_title, all_statements.as_str()),
    ] {
        let options = program(&[&script, "INSERT INTO a VALUES (1)"]);
        let mut log = Log::new();
        let mut member = start(options.clone());
        log.append(&mut member, entry_of_0_1_8(&script, ran));

        let mut member = restart(member, options.clone());
        log.propose(&mut member, "INSERT INTO a VALUES (2)")
            .unwrap();
        assert_eq!(member.text(TABLES), "a", "{script:?}");
        assert_eq!(member.number("SELECT sum(n) FROM a"), 3);

        let mut replaying = start(options);
        log.catch_up(&mut replaying).unwrap();
        assert_eq!(replaying.digest(), member.digest(), "{script:?}");
    }
}
