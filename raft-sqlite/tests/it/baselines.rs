//! Databases whose tables a different tool has created.

use raft_sqlite::Options;

use crate::fixture::{Member, foreign_file};
use crate::log::{Log, program, restart, start};

/// The second one would lose its column if it ran again. The third one changes only rows.
const SCRIPTS: [&str; 4] = [
    "CREATE TABLE bills(cents)",
    "CREATE TABLE next(cents, is_paid DEFAULT 0); INSERT INTO next(cents) SELECT cents FROM bills;
     DROP TABLE bills; ALTER TABLE next RENAME TO bills",
    "UPDATE bills SET cents = cents * 100",
    "CREATE INDEX unpaid ON bills(is_paid)",
];
const HISTORY: &str = "SELECT group_concat(has_run) FROM _raft_migrations";

fn with_baseline(number: i64) -> Options {
    let mut options = program(&SCRIPTS);
    options.migrations = options.migrations.baseline(number);
    options
}

/// A file that has this many of the scripts, and one bill.
fn file_with(count: usize, more: &str) -> Vec<u8> {
    let scripts = Vec::from_iter(SCRIPTS.into_iter().take(count)).join(";");
    foreign_file(&format!(
        "{scripts}; INSERT INTO bills(cents) VALUES (5); {more}"
    ))
}

fn imported(log: &mut Log, options: Options, file: Vec<u8>) -> Member {
    let member = start(options);
    log.import(&member, file).unwrap();
    member
}

#[test]
fn an_import_that_does_not_fit_is_rejected_with_the_number_that_would() {
    let of_sqlx = "CREATE TABLE _sqlx_migrations(version, success); INSERT INTO _sqlx_migrations VALUES (2, 1), (3, 1), (4, 0)";
    let of_prisma = "CREATE TABLE _prisma_migrations(migration_name, finished_at, rolled_back_at);
        INSERT INTO _prisma_migrations VALUES ('2_paid', 1, NULL), ('3_cents', 1, 2)";

    for (baseline, file, advice) in [
        (0, file_with(1, ""), "that has `Migrations::baseline(1)`"),
        (1, file_with(2, ""), "from `Migrations::baseline(2)` to"),
        (2, file_with(1, ""), "lacks the column bills.is_paid"),
        (3, file_with(4, ""), "that has `Migrations::baseline(4)`"),
        (4, file_with(3, ""), "to `Migrations::baseline(3)`"),
        (
            2,
            file_with(3, of_sqlx),
            "that has `Migrations::baseline(3)`",
        ),
        (
            3,
            file_with(2, of_prisma),
            "that has `Migrations::baseline(2)`",
        ),
        (1, foreign_file("CREATE TABLE bills(euros)"), "correct the"),
    ] {
        let member = start(with_baseline(baseline));
        let reason = member.check(&file).expect_err(advice).to_string();
        assert!(reason.contains(advice), "{reason}");
    }
}

#[test]
fn an_import_may_have_further_objects_other_spellings_and_scripts_that_can_run_again() {
    let handmade = "create table Bills (Cents INT, is_paid INT, note); CREATE INDEX own ON bills(note); CREATE TABLE other(n)";
    let member = start(with_baseline(2));
    member.check(&foreign_file(handmade)).unwrap();

    let repeatable = "CREATE TABLE IF NOT EXISTS bills(cents)";
    let member = start(program(&[repeatable]));
    member.check(&foreign_file(repeatable)).unwrap();
}

#[test]
fn a_raised_baseline_does_not_skip_a_migration_of_an_earlier_import() {
    let mut log = Log::new();
    let mut earlier = program(&SCRIPTS[..2]);
    earlier.migrations = earlier.migrations.baseline(2);
    let mut member = imported(&mut log, earlier, file_with(2, ""));
    log.propose(&mut member, "SELECT 1").unwrap();

    let mut member = restart(member, with_baseline(3));
    log.propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(member.number("SELECT cents FROM bills"), 500);
    assert_eq!(member.text(HISTORY), "0,0,1,1");
}

#[test]
fn an_import_keeps_its_own_baseline_if_the_programs_changes_before_its_first_use() {
    for (count, later, history) in [(1, 4, "0,1,1,1"), (4, 1, "0,0,0,0")] {
        let mut log = Log::new();
        let own = with_baseline(count.try_into().unwrap());
        let member = imported(&mut log, own, file_with(count, ""));

        let mut member = restart(member, with_baseline(later));
        log.propose(&mut member, "SELECT 1").unwrap();
        assert_eq!(member.text(HISTORY), history);
    }
}

#[test]
fn a_baseline_that_the_first_format_has_begun_to_record_is_completed() {
    let mut log = Log::new();
    let mut member = imported(&mut log, with_baseline(4), file_with(4, ""));
    log.catch_up(&mut member).unwrap();

    log.format = 1;
    let first = log.next_preparation(&member).unwrap();
    log.append(&mut member, first);

    log.format = 2;
    log.propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(member.text(HISTORY), "0,0,0,0");
}
