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

fn migrated(script: &str, format: u16) -> Result<Member, String> {
    let mut log = Log::new();
    log.format = format;

    let mut member = start(program(&[script]));
    log.propose(&mut member, "SELECT 1")?;
    Ok(member)
}

/// The entry in which release 0.1.8 has proposed to run `sql` for the script.
fn entry_of_0_1_8(script: &str, sql: &str) -> Vec<u8> {
    let checksum = format!("{:032x}", xxh3_128(script.as_bytes()));

    // An entry for that SQL differs only in its checksum. A NUL is not proposed any more, so it travels as a different character.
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
        "-- +migrate down_votes",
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
