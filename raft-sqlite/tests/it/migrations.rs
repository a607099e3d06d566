//! The scripts of migrations.

use raft_conformance::directory;
use raft_sqlite::include_dir::{Dir, DirEntry, File};
use raft_sqlite::{Migrations, migrations};

use crate::fixture::{Member, REPAIR, SUM, foreign_file, list, options, stamping};
use crate::log::{Log, UNAVAILABLE, program, program_with_folder, restart, start};

const HISTORY: &str = "SELECT group_concat(number) FROM _raft_migrations";
const FAMILY: &str = "CREATE TABLE parents(id INTEGER PRIMARY KEY); CREATE TABLE children(parent REFERENCES parents ON DELETE CASCADE);
    INSERT INTO parents VALUES (1), (2); INSERT INTO children VALUES (1), (2)";
const REBUILD: &str =
    "CREATE TABLE next(id INTEGER PRIMARY KEY); INSERT INTO next SELECT * FROM parents;
    DROP TABLE parents; ALTER TABLE next RENAME TO parents";
const CHILDREN: &str = "SELECT group_concat(parent) FROM children";

fn restarted(member: Member, migrations: Migrations) -> Member {
    let mut options = stamping();
    options.migrations = migrations;
    Member::open(member.stop(), options)
}

#[test]
fn the_folders_of_migration_tools_rebuild_a_table_and_keep_its_children() {
    for (folder, first) in [
        (
            migrations!("$CARGO_MANIFEST_DIR/tests/migrations/prisma"),
            20240105090000,
        ),
        (
            migrations!("$CARGO_MANIFEST_DIR/tests/migrations/drizzle"),
            0,
        ),
        (
            migrations!("$CARGO_MANIFEST_DIR/tests/migrations/diesel"),
            20240105090000,
        ),
        (migrations!("$CARGO_MANIFEST_DIR/tests/migrations/sqlx"), 9),
    ] {
        let folder = folder.unwrap();
        let fill = "INSERT INTO owners VALUES (1, 'Ada'); INSERT INTO boats(owner) VALUES (1)";
        let file = foreign_file(&format!("{}; {fill}", folder.sql().next().unwrap()));

        let mut member = restarted(Member::stamped(""), folder.clone());
        member.run(fill);
        assert!(
            member
                .check(&file)
                .unwrap_err()
                .to_string()
                .contains("baseline")
        );

        let mut member = restarted(member, folder.baseline(first));
        member.restore(&file);
        member.run("SELECT 1");
        assert_eq!(member.number("SELECT count(moored) FROM boats"), 1);
        assert_eq!(
            member.text("SELECT group_concat(has_run) FROM _raft_migrations"),
            "0,1"
        );
        assert!(
            member
                .rejection("UPDATE owners SET name = NULL")
                .contains("NOT NULL")
        );

        // The connection has its usual settings again, and no temporary table.
        assert!(
            member
                .rejection("SELECT * FROM saved")
                .contains("no such table")
        );
        assert!(
            member
                .rejection("SELECT * FROM sqlite_stat1")
                .contains("no such table")
        );
        member.run("CREATE VIEW names AS SELECT name FROM owners; ALTER TABLE owners RENAME TO people; DELETE FROM people");
        assert_eq!(
            member.number("SELECT (SELECT count(*) FROM names) + count(*) FROM boats"),
            0
        );
    }
}

#[test]
fn a_migration_that_fails_changes_nothing() {
    let mut member = Member::stamped(
        "CREATE TABLE t(n PRIMARY KEY); CREATE TABLE child(n REFERENCES t); INSERT INTO t VALUES (1); INSERT INTO child VALUES (1)",
    );

    for (script, reason) in [
        ("DELETE FROM t", "FOREIGN KEY"),
        ("UPDATE t SET n = -n", "delete or update such rows itself"),
        (
            "SELECT diesel_manage_updated_at('missing')",
            "statement 4: no such table",
        ),
        ("SELEKT", "statement 4"),
        ("ROLLBACK", "one transaction"),
        ("PRAGMA writable_schema = ON", "only one node"),
        ("DROP TABLE _raft", "belongs to the library"),
        (
            "CREATE TEMP TABLE x(id INTEGER PRIMARY KEY AUTOINCREMENT)",
            "AUTOINCREMENT",
        ),
    ] {
        let script = format!("BEGIN; INSERT INTO t VALUES (2); COMMIT; {script}");
        member = restarted(member, list([script]));

        let rejection = member.rejection("SELECT 1");
        assert!(rejection.contains(reason), "{rejection}");
        assert_eq!(member.number(SUM), 1);
    }
}

#[test]
fn old_commands_get_the_schema_that_apply_used_to_create() {
    let schema = "CREATE TABLE t(n NOT NULL)";
    let insert = "INSERT INTO t VALUES (1)";
    let mut options = options();
    options.migrations = list([schema, "ALTER TABLE t ADD later"]).formerly_in_apply(1);

    let mut member = Member::open(directory(), options);
    member.rejection("INSERT INTO t VALUES (NULL)");
    assert_eq!(member.digest(), Member::with("").digest());

    member.run(insert);
    member.run(insert);
    assert_eq!(
        member.digest(),
        Member::with(&format!("{schema}; {insert}; {insert}")).digest()
    );
}

#[test]
fn an_invalid_folder_is_rejected_with_the_reason() {
    for (names, reason) in [
        (["notes.txt", "1_a.down.sql"], "no .sql file"),
        (["1_a.sql", "seed.sql"], "seed.sql: the name"),
        (["1_a.sql", "01_b.sql"], "the same number"),
    ] {
        let files = names.map(|name| DirEntry::File(File::new(name, b"")));
        let error = Migrations::from_folder(&Dir::new("", &files)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn every_script_of_a_folder_runs_and_its_other_files_do_not() {
    let files = [
        "V1__a.sql",
        "U2__b.sql",
        "00003_c.SQL",
        "3_c.SQL~",
        "mod.rs",
        "2027-notes.md",
        ".4_d.sql.swp",
    ]
    .map(|name| DirEntry::File(File::new(name, b"SELECT 1")));
    let folder = Migrations::from_folder(&Dir::new("", &files)).unwrap();

    let mut member = restarted(Member::stamped(""), folder);
    member.run("SELECT 1");
    assert_eq!(member.text(HISTORY), "1,2,3");

    let files = [DirEntry::File(File::new(
        "1_a.sql",
        b"-- +goose ENVSUB ON\n-- +goose Down",
    ))];
    let error = Migrations::from_folder(&Dir::new("", &files)).unwrap_err();
    assert!(error.to_string().contains("environment"), "{error}");
}

#[test]
fn a_folder_that_release_0_1_4_accepted_only_gets_a_warning() {
    for (names, text, history) in [
        ("2_b.sql.disabled", "invalid", "1"),
        ("2_b.go", "invalid", "1"),
        ("V2__b.rs", "invalid", "1"),
        ("2_b/migration.ts", "invalid", "1"),
        ("old/2_b/up.sql", "invalid", "1"),
        ("seed.SQL", "invalid", "1"),
        ("1_copy.SQL", "invalid", "1"),
        ("2_b.SQL 2_c.SQL", "invalid", "1"),
        ("2_b.sql", "-- +goose ENVSUB ON", "1,2"),
    ] {
        let mut files = Vec::from_iter(names.split(' ').map(|name| (name, text)));
        files.push(("1_a.sql", FAMILY));
        let options = program_with_folder(&files);

        let warning = format!("{} in the folder", files[0].0);
        let is_unlogged = || format!("{:?}", options.migrations).contains(&warning);
        assert!(is_unlogged(), "{names}");

        let mut member = start(options.clone());
        assert!(!is_unlogged(), "{names}");

        Log::new().propose(&mut member, "SELECT 1").unwrap();
        assert_eq!(member.text(HISTORY), history, "{names}");
    }
}

#[test]
fn a_down_section_never_runs() {
    let create = "CREATE TABLE t AS SELECT 1 AS n;";

    for script in [
        format!("-- migrate:up\n{create}\n-- migrate:down transaction:false\nDROP TABLE t;"),
        format!("\u{feff}-- +goose Down\r\nDROP TABLE t;\r\n-- +goose Up\r\n{create}"),
        format!("-- +migrate Up\n{create}\n-- +migrate Down\nDROP TABLE t;"),
        format!("------\n-- Up\n{create}\n-- Down\nDROP TABLE t;"),
        format!("-- Adds t.\n/* A title */\n-- Up\n{create}\n-- Down\nDROP TABLE t;"),
        format!("PRAGMA foreign_keys = ON;\n-- UP --\n{create}\n-- DOWN --\nDROP TABLE t;"),
        format!("-- Up Migration\n{create}\n-- Down Migration\nDROP TABLE t;"),
        format!("{create}\n-- migrate: down\n-- Migrate: update nothing\nDROP TABLE t;"),
        format!("{create}\n--+goose down (drops it)\nDROP TABLE t;\0"),
        format!("{create}\n-- migrate:down drops it\nDROP TABLE t;"),
        format!("SELECT 1;\n-- up\nSELECT 2;\n-- down\n{create}"),
    ] {
        let files = [DirEntry::File(File::new("1_a.sql", script.as_bytes()))];
        let folder = Migrations::from_folder(&Dir::new("", &files)).unwrap();

        for migrations in [folder, list([&script])] {
            let mut member = restarted(Member::stamped(""), migrations);
            member.run("SELECT 1");
            assert_eq!(member.number(SUM), 1, "{script}");
        }
    }
}

#[test]
fn the_checksum_is_pinned_and_covers_a_down_section_but_no_line_ends() {
    let mut member = start(program(&["SELECT 1;\r\n-- migrate:down"]));
    Log::new().propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(
        member.text("SELECT checksum FROM _raft_migrations"),
        "584ba7e97023fbd6a5a882447b93c1d0"
    );
}

#[test]
fn the_missing_migrations_take_as_few_entries_as_they_fit_into() {
    let scripts = Vec::from_iter((0..100).map(|n| format!("CREATE TABLE t{n}(n)")));
    let scripts = Vec::from_iter(scripts.iter().map(String::as_str));

    for (entry_bytes_max, entries) in [(1 << 20, 1), (8 << 10, 2)] {
        let mut log = Log::new();
        log.entry_bytes_max = entry_bytes_max;
        log.propose(&mut start(program(&scripts)), "DELETE FROM t99")
            .unwrap();
        assert_eq!(log.len(), entries + 1);
    }
}

#[test]
fn the_migrations_of_one_entry_stop_at_the_first_that_fails() {
    let mut log = Log::new();
    let mut member = start(program(&[
        "CREATE TABLE t(n); CREATE TEMP TABLE saved(n); INSERT INTO t VALUES (1)",
        "CREATE TEMP TABLE saved(n); INSERT INTO t VALUES (1)",
        "INSERT INTO t VALUES (10); CREATE UNIQUE INDEX by_n ON t(n)",
        "INSERT INTO t VALUES (100)",
    ]));

    for _ in 0..2 {
        let reason = log.propose(&mut member, "SELECT 1").unwrap_err();
        let expected = format!("{UNAVAILABLE}migration 3 has failed");
        assert!(reason.starts_with(&expected), "{reason}");
    }
    assert_eq!(log.len(), 1);
    assert_eq!(member.text(HISTORY), "1,2");
    assert_eq!(member.number(SUM), 2);

    log.propose(&mut member, &format!("{REPAIR} DELETE FROM t"))
        .unwrap();
    log.propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(member.number(SUM), 110);
}

#[test]
fn migrations_that_a_different_member_has_applied_first_do_not_run_again() {
    let scripts = [
        "CREATE TABLE IF NOT EXISTS t(n)",
        "INSERT INTO t VALUES (1)",
    ];
    let mut log = Log::new();
    let mut member = start(program(&scripts));

    let late = log.next_preparation(&start(program(&scripts))).unwrap();
    log.propose(&mut member, "SELECT 1").unwrap();
    log.append(&mut member, late);
    log.propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(member.number(SUM), 1);
}

#[test]
fn a_script_that_turns_foreign_keys_on_gets_their_actions_except_in_a_rebuild() {
    let delete = "DELETE FROM parents WHERE id = 1";

    for (scripts, children) in [
        (format!("PRAGMA foreign_keys = ON; {delete}"), Some("2")),
        (format!("pragma main.FOREIGN_KEYS('yes');; /* ; */ {delete}; {REBUILD}"), Some("2")),
        (format!("PRAGMA foreign_keys = 1; {REBUILD}"), Some("1,2")),
        ("PRAGMA foreign_keys = ON; INSERT INTO children VALUES (3); INSERT INTO parents VALUES (3)".into(), Some("1,2,3")),
        (format!("PRAGMA foreign_keys = ON; PRAGMA foreign_keys = OFF; {delete}"), None),
        (format!("PRAGMA foreign_keys = ON | {delete}"), None),
    ] {
        let all = Vec::from_iter([FAMILY].into_iter().chain(scripts.split('|')));
        let mut member = start(program(&all));
        let result = Log::new().propose(&mut member, "SELECT 1");

        assert_eq!(result.is_ok(), children.is_some(), "{scripts}: {result:?}");
        assert_eq!(member.text(CHILDREN), children.unwrap_or("1,2"), "{scripts}");
    }
}

#[test]
fn a_migration_of_the_first_format_keeps_its_failure_and_is_tried_again_in_the_second() {
    let mut log = Log::new();
    let mut member = start(program(&[
        FAMILY,
        "PRAGMA foreign_keys = ON; DELETE FROM parents WHERE id = 1",
    ]));

    log.format = 1;
    let reason = log.propose(&mut member, "SELECT 1").unwrap_err();
    assert!(reason.contains("FOREIGN KEY"), "{reason}");

    log.format = 2;
    log.propose(&mut member, "SELECT 1").unwrap();
    assert_eq!(member.text(CHILDREN), "2");
}

#[test]
fn a_migration_fails_only_for_the_violations_that_it_adds() {
    let file = foreign_file(&format!(
        "PRAGMA foreign_keys = OFF; {FAMILY}; DELETE FROM parents WHERE id = 1; CREATE TABLE pets(owner REFERENCES parents)"
    ));

    for (script, is_accepted) in [
        ("CREATE TABLE other(n)", true),
        (REBUILD, true),
        ("ALTER TABLE children RENAME TO kids", true),
        ("ALTER TABLE parents RENAME TO adults", true),
        ("DELETE FROM parents", false),
        ("DROP TABLE children; INSERT INTO pets VALUES (9)", false),
        ("CREATE TABLE toys(n REFERENCES children(parent))", false),
    ] {
        let mut log = Log::new();
        let member = start(program(&[]));
        log.import(&member, file.clone()).unwrap();

        let mut member = restart(member, program(&[script]));
        let result = log.propose(&mut member, "SELECT 1");
        assert_eq!(result.is_ok(), is_accepted, "{script}: {result:?}");
    }
}

#[test]
fn an_old_foreign_key_that_cannot_be_checked_fails_no_migration() {
    let mut log = Log::new();
    let mut member = start(program(&[]));
    log.propose(
        &mut member,
        "CREATE TABLE a(n); CREATE TABLE b(n REFERENCES a(n))",
    )
    .unwrap();

    let mut member = restart(member, program(&["CREATE TABLE other(n)"]));
    log.propose(&mut member, "DELETE FROM other").unwrap();
}

#[test]
fn migrations_and_commands_open_no_connection_for_reads() {
    let mut options = program(&["CREATE TABLE a(n)"]);
    options.on_connect = |sql| {
        assert_eq!(sql.is_readonly("main"), Ok(false));
        Ok(())
    };

    let mut member = start(options);
    let proposed = Log::new().propose(&mut member, "INSERT INTO a VALUES (1)");
    assert_eq!(proposed, Ok(()));
}

#[test]
#[cfg(target_os = "linux")]
fn a_migration_keeps_its_undo_data_beside_the_database() {
    use std::path::Path;
    use std::process::Command;
    use std::{env, fs};

    use raft_sqlite::rusqlite::functions::FunctionFlags;

    use crate::fixture::FILL;

    // SQLite has one directory for the whole process, which a migration of a different test could
    // change.
    const IS_ALONE: &str = "MIGRATION_IS_ALONE";
    if env::var_os(IS_ALONE).is_none() {
        let child = Command::new(env::current_exe().unwrap())
            .arg("a_migration_keeps_its_undo_data_beside_the_database")
            .env(IS_ALONE, "1")
            .output()
            .unwrap();
        let output = String::from_utf8_lossy(&child.stdout);
        return assert!(output.contains("ok. 1 passed"), "{output}");
    }

    let mut options = program(&[
        "UPDATE t SET padding = randomblob(3000); CREATE TABLE seen AS SELECT open_files() AS names",
    ]);
    options.on_connect = |sql| {
        sql.create_scalar_function("open_files", 0, FunctionFlags::default(), |_| {
            let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
            let files = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
            Ok(format!("{:?}", Vec::from_iter(files)))
        })
    };

    let mut log = Log::new();
    let mut member = start(program(&[]));
    log.propose(&mut member, FILL).unwrap();
    let mut member = restart(member, options);
    log.propose(&mut member, "SELECT 1").unwrap();

    let directory = member.place.path().canonicalize().unwrap();
    let names = member.text("SELECT names FROM seen");
    let is_spilled = names.split('"').map(Path::new).any(|file| {
        file.to_string_lossy().ends_with("(deleted)") && file.parent() == Some(&directory)
    });
    assert!(is_spilled, "{names}");
}

#[test]
fn diesels_function_keeps_the_date_of_each_update() {
    let call = "SELECT diesel_manage_updated_at('t')";
    let mut member = Member::stamped(
        "CREATE TABLE t(n, updated_at); INSERT INTO t VALUES (1, NULL), (2, NULL), (3, 'old')",
    );
    let on_new_connection = member.rejection(call);

    let mut member = restarted(member, list([call]));
    member.run("UPDATE t SET n = 0 WHERE n = 1; UPDATE t SET updated_at = 'own' WHERE n = 2");

    assert_eq!(
        member.text("SELECT group_concat(updated_at) FROM t"),
        "2030-01-01 00:00:00,own,old"
    );
    assert_eq!(member.rejection(call), on_new_connection);
}
