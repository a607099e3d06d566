//! Databases whose tables a different tool has created.

use raft_sqlite::Options;

use crate::fixture::{Member, REPAIR, foreign_file};
use crate::log::{Log, UNAVAILABLE, program, program_with_folder, restart, start};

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
    let mut options = with_names(&["1_bills.sql", "2_paid.sql", "3_cents.sql", "4_unpaid.sql"]);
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

/// A program with the leading scripts in files of these names, and without a baseline.
fn with_names(names: &[&str]) -> Options {
    program_with_folder(&Vec::from_iter(names.iter().zip(SCRIPTS)))
}

fn of_prisma(applied: &[&str]) -> String {
    let mut sql = "CREATE TABLE _prisma_migrations(migration_name, finished_at, rolled_back_at);
        INSERT INTO _prisma_migrations VALUES ('3_cents', 1, 2);"
        .to_owned();
    for name in applied {
        sql += &format!("INSERT INTO _prisma_migrations VALUES ('{name}', 1, NULL);");
    }
    sql
}

/// A log with an import that has no history.
fn log_without_history(file: Vec<u8>) -> Log {
    let mut log = Log::new();
    log.restore(&start(program(&[])), file).unwrap();
    log
}

/// The history after a request to a new member with this program.
fn history_with(log: &mut Log, options: Options) -> String {
    let mut member = start(options);
    log.propose(&mut member, "SELECT 1").unwrap();
    member.text(HISTORY)
}

fn imported(log: &mut Log, options: Options, file: Vec<u8>) -> Member {
    let member = start(options);
    log.import(&member, file).unwrap();
    member
}

#[test]
fn an_import_that_does_not_fit_is_rejected_with_the_number_that_would() {
    for (baseline, file, advice) in [
        (0, file_with(1, ""), "that has `Migrations::baseline(1)`"),
        (1, file_with(2, ""), "from `Migrations::baseline(2)` to"),
        (2, file_with(1, ""), "lacks the column bills.is_paid"),
        (3, file_with(4, ""), "that has `Migrations::baseline(4)`"),
        (4, file_with(3, ""), "to `Migrations::baseline(3)`"),
        (
            2,
            file_with(2, &of_prisma(&["1_bills"])),
            "contradicts the table",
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
    for (count, later, history) in [
        (1, 4, "0,1,1,1"),
        (2, 3, "0,0,1,1"),
        (2, 4, "0,0,1,1"),
        (3, 2, "0,0,0,1"),
        (4, 1, "0,0,0,0"),
    ] {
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
    let mut log = log_without_history(file_with(4, ""));
    let mut member = start(with_baseline(4));
    log.catch_up(&mut member).unwrap();

    log.format = 1;
    let first = log.next_preparation(&member).unwrap();
    log.append(&mut member, first);

    log.format = 2;
    log.propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(member.text(HISTORY), "0,0,0,0");
}

#[test]
fn the_first_format_adds_no_baseline_to_the_history_of_an_import() {
    let mut log = Log::new();
    log.format = 1;
    imported(&mut log, with_baseline(2), file_with(2, ""));

    assert_eq!(history_with(&mut log, with_baseline(4)), "0,0,1,1");
}

#[test]
fn an_import_without_any_migration_ignores_a_later_baseline() {
    let mut log = Log::new();
    let mut options = program(&[SCRIPTS[2]]);
    imported(&mut log, options.clone(), file_with(1, ""));

    options.migrations = options.migrations.baseline(1);
    assert_eq!(history_with(&mut log, options), "1");
}

#[test]
fn an_import_that_still_has_a_dropped_column_is_rejected() {
    let create = "CREATE TABLE bills(euros, cents)";
    let mut options = program(&[create, "ALTER TABLE bills DROP euros"]);
    options.migrations = options.migrations.baseline(2);

    let reason = Log::new()
        .import(&start(options), foreign_file(create))
        .unwrap_err();
    assert!(
        reason.contains("still has the column bills.euros"),
        "{reason}"
    );
}

#[test]
fn an_import_records_the_list_of_its_tool_and_the_script_in_a_gap_runs() {
    for (table, columns, rows, history) in [
        (
            "_sqlx_migrations",
            "version, success",
            "(1, 1), (2, 1), (3, 0), (4, 1)",
            "0,0,1,0",
        ),
        (
            "goose_db_version",
            "version_id, is_applied",
            "(0, 1), (1, 1), (2, 1), (3, 1), (3, 0), (4, 1)",
            "0,0,1,0",
        ),
        (
            "refinery_schema_history",
            "version, name",
            "(1, 'bills'), (2, 'paid'), (4, 'unpaid')",
            "0,0,1,0",
        ),
        (
            "schema_migrations",
            "version",
            "('1'), ('2'), ('4')",
            "0,0,1,0",
        ),
        ("schema_migrations", "version, dirty", "(4, 0)", "0,0,0,0"),
    ] {
        let list = format!("CREATE TABLE {table}({columns}); INSERT INTO {table} VALUES {rows}");
        let mut log = Log::new();
        imported(&mut log, with_baseline(1), file_with(4, &list));

        assert_eq!(history_with(&mut log, with_baseline(4)), history, "{list}");
    }
}

#[test]
fn the_lists_of_prisma_drizzle_and_diesel_refer_to_their_folders() {
    for (names, list) in [
        (["1_bills/migration.sql", "2_paid/migration.sql", "3_cents/migration.sql"], of_prisma(&["1_bills", "2_paid"]).as_str()),
        (["0000_a.sql", "0002_b.sql", "0003_c.sql"], "CREATE TABLE __drizzle_migrations(hash); INSERT INTO __drizzle_migrations VALUES ('a'), ('b')"),
        (
            ["2024-01-05-090000-0000_a/up.sql", "2024-03-02-101500_b/up.sql", "2024-04-01-080000_c/up.sql"],
            "CREATE TABLE __diesel_schema_migrations(version);
             INSERT INTO __diesel_schema_migrations VALUES ('202401050900000000'), ('20240302101500')",
        ),
    ] {
        let mut log = Log::new();
        imported(&mut log, with_names(&names), file_with(2, list));
        assert_eq!(history_with(&mut log, with_names(&names)), "0,0,1", "{list}");
    }
}

#[test]
fn an_import_whose_tool_lists_a_script_that_the_program_lacks_is_rejected() {
    let file = file_with(2, &of_prisma(&["1_bills", "2_paid"]));

    for names in [["1_bills.sql"].as_slice(), &["1_bills.sql", "2_other.sql"]] {
        let mut options = with_names(names);
        options.migrations = options.migrations.baseline(1);

        let reason = Log::new()
            .import(&start(options), file.clone())
            .unwrap_err();
        assert!(
            reason.contains("2_paid, which this program lacks"),
            "{reason}"
        );
    }
}

#[test]
fn the_baseline_counts_if_the_program_has_none_of_the_tools_numbers() {
    let mut log = Log::new();
    imported(
        &mut log,
        with_baseline(2),
        file_with(2, &of_prisma(&["20240105090000_init"])),
    );
    assert_eq!(history_with(&mut log, with_baseline(2)), "0,0,1,1");
}

#[test]
fn a_database_without_a_history_takes_its_list_the_baseline_or_the_only_number_that_fits() {
    let list = of_prisma(&["1_bills", "2_paid"]);

    for (file, baseline, history) in [
        (file_with(2, &list), 3, "0,0,1,1"),
        (file_with(4, &list), 4, "0,0,0,0"),
        (file_with(3, ""), 3, "0,0,0,1"),
        (file_with(1, ""), 4, "0,1,1,1"),
        (file_with(4, "ALTER TABLE bills DROP cents"), 4, "0,0,0,0"),
    ] {
        let mut log = log_without_history(file);
        assert_eq!(history_with(&mut log, with_baseline(baseline)), history);
    }
}

#[test]
fn a_database_without_a_history_is_unavailable_while_several_other_numbers_fit() {
    let mut log = log_without_history(file_with(2, ""));
    let mut member = start(with_baseline(4));

    let reason = log.propose(&mut member, "SELECT 1").unwrap_err();
    assert!(reason.starts_with(UNAVAILABLE), "{reason}");
    assert!(
        reason.contains("from `Migrations::baseline(2)`"),
        "{reason}"
    );

    assert_eq!(history_with(&mut log, with_baseline(2)), "0,0,1,1");
    log.propose(&mut member, "SELECT 1").unwrap();
}

#[test]
fn a_repair_may_bring_a_database_without_a_history_to_the_baseline() {
    let mut log = log_without_history(file_with(3, ""));
    let mut member = start(with_baseline(4));
    log.propose(&mut member, "SELECT 1").unwrap_err();

    log.propose(&mut member, &format!("{REPAIR} {}", SCRIPTS[3]))
        .unwrap();
    log.propose(&mut member, "SELECT 1").unwrap();
}

#[test]
fn an_earlier_import_that_was_ahead_of_its_program_does_not_repeat_a_script() {
    let mut log = log_without_history(file_with(2, &of_prisma(&["1_bills", "2_paid"])));
    assert_eq!(history_with(&mut log, with_names(&["1_bills.sql"])), "0");

    let later = with_names(&["1_bills.sql", "2_paid.sql", "3_cents.sql"]);
    assert_eq!(history_with(&mut log, later), "0,0,1");
}
