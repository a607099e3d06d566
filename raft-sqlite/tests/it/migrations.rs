//! The scripts of migrations.

use raft_conformance::directory;
use raft_sqlite::include_dir::{Dir, DirEntry, File};
use raft_sqlite::{Migrations, migrations};

use crate::fixture::{Member, SUM, foreign_file, options, stamping};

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
        member = restarted(member, Migrations::from_list([script]));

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
    options.migrations =
        Migrations::from_list([schema, "ALTER TABLE t ADD later"]).formerly_in_apply(1);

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
fn a_script_that_would_undo_itself_is_rejected() {
    for marker in ["-- migrate:down", "-- +goose Down", "-- +migrate Down"] {
        let script = format!("CREATE TABLE t(n);\n{marker}\nDROP TABLE t;");
        let files = [DirEntry::File(File::new("1_a.sql", script.as_bytes()))];

        let error = Migrations::from_folder(&Dir::new("", &files)).unwrap_err();
        assert!(error.to_string().contains("down section"), "{error}");
    }
}

#[test]
fn diesels_function_keeps_the_date_of_each_update() {
    let call = "SELECT diesel_manage_updated_at('t')";
    let mut member = Member::stamped(
        "CREATE TABLE t(n, updated_at); INSERT INTO t VALUES (1, NULL), (2, NULL), (3, 'old')",
    );
    let on_new_connection = member.rejection(call);

    let mut member = restarted(member, Migrations::from_list([call]));
    member.run("UPDATE t SET n = 0 WHERE n = 1; UPDATE t SET updated_at = 'own' WHERE n = 2");

    assert_eq!(
        member.text("SELECT group_concat(updated_at) FROM t"),
        "2030-01-01 00:00:00,own,old"
    );
    assert_eq!(member.rejection(call), on_new_connection);
}
