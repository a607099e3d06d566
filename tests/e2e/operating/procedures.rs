//! Runs the procedures of the operator's pages with real processes, and checks the data that they leave.

use super::text::{fenced_blocks, page, pages, section, sections, shell_blocks};
use crate::common::{bash, mentions, on_free_ports, raftctl_program, succeeds};

/// A page of `docs`, and the title of one of its sections.
type Step = (&'static str, &'static str);

const CONFIGURE: Step = ("operate/deploy.md", "Configure the nodes");
const START_NODES: Step = ("operate/deploy.md", "Bootstrap a cluster");
const START_HOSTS: Step = ("operate/deploy.md", "Bootstrap a cluster of hosts");

const ROUTINE: &[Step] = &[
    CONFIGURE,
    START_NODES,
    ("operate/monitor.md", "Check the cluster"),
    ("operate/monitor.md", "Events and logs"),
    ("operate/monitor.md", "Compare the members"),
    ("operate/monitor.md", "Report a bug"),
    ("operate/deploy.md", "Change a setting"),
    ("operate/repair.md", "Repair a node"),
    ("operate/upgrade.md", "Rolling upgrade"),
    ("operate/resize.md", "Add a node"),
    ("operate/resize.md", "Replace or remove a node"),
    ("operate/resize.md", "Move a node"),
    ("operate/resize.md", "Autopilot"),
    ("operate/certificates.md", "Create and renew certificates"),
];

const RESTORE: &[Step] = &[
    CONFIGURE,
    START_NODES,
    ("operate/back-up.md", "Back up one group"),
    ("operate/back-up.md", "Verify a backup"),
    ("operate/restore.md", "Restore one group"),
];

const RECOVERY: &[Step] = &[
    CONFIGURE,
    START_NODES,
    ("operate/recover.md", "One survivor"),
    ("operate/recover.md", "Several survivors"),
];

const ROUTINE_OF_HOSTS: &[Step] = &[
    CONFIGURE,
    START_HOSTS,
    ("operate/monitor.md", "Health of hosts"),
    ("operate/groups.md", "Create a group"),
    ("operate/groups.md", "List the groups"),
    ("operate/groups.md", "Where a group belongs"),
    ("operate/groups.md", "Work on many groups"),
    ("operate/groups.md", "Destroy a group"),
    ("operate/repair.md", "Inspect and repair a host"),
    ("operate/repair.md", "Discard a replica"),
    ("operate/repair.md", "Replicas that are set aside"),
    ("operate/upgrade.md", "Rolling upgrade of hosts"),
    ("operate/resize.md", "Add a host"),
    ("operate/resize.md", "Remove a host"),
    ("operate/resize.md", "Replace a host"),
    ("operate/resize.md", "Why a move waits"),
];

const RESTORE_OF_HOSTS: &[Step] = &[
    CONFIGURE,
    START_HOSTS,
    ("operate/back-up.md", "Back up a cluster of hosts"),
    ("operate/restore.md", "Restore a cluster of hosts"),
];

const RECOVERY_OF_HOSTS: &[Step] = &[
    CONFIGURE,
    START_HOSTS,
    ("operate/recover.md", "Recover a cluster of hosts"),
];

/// The tests of certificates in `raft-admin` cover these, because they must see when a node has loaded its files.
const TESTED_ELSEWHERE: &[Step] = &[
    ("operate/certificates.md", "Revoke a certificate"),
    ("operate/certificates.md", "Rotate the CA"),
];

/// The processes that the examples start end with them. Their loops poll faster, and give up. With the long timeouts, a stall
/// of the test machine changes no leader.
const PRELUDE: &str = r#"
trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT
sleep() { [ "$SECONDS" -lt 400 ] || exit 1; command sleep 0.2; }
export {KV,SQLITE,TENANTS}__RAFT__TUNING__{ELECTION_TIMEOUT=1500ms,DISK_STALL_TIMEOUT=60s,SLOW_DISK_HANDOVER=false}
export TENANTS__PLACEMENT__MOVE_DELAY=1s
set -x
"#;

/// Runs the shell blocks of these sections, and then `more`, in one shell and on free ports. Returns the output.
fn run(steps: &[Step], more: &str) -> String {
    raftctl_program(); // Fails with advice if it is not built.
    let text: String = steps
        .iter()
        .map(|(name, title)| section(&page(name), title).to_owned())
        .collect();
    let script = on_free_ports(&format!("{PRELUDE}{}{more}", shell_blocks(&text)));
    // The default of 10 s is too short for a loaded machine.
    let script = script
        .replace("kv put ", "kv put --within 5m ")
        .replace("kv get ", "kv get --within 5m ");

    let place = tempfile::tempdir().unwrap();
    succeeds(&bash(place.path(), &script).output().unwrap())
}

/// The results of `kv get color` in an output.
fn colors(output: &str) -> Vec<&str> {
    output
        .lines()
        .filter(|line| ["green", "blue"].contains(line))
        .collect()
}

#[test]
fn every_section_with_commands_is_run() {
    let tested = [
        ROUTINE,
        RESTORE,
        RECOVERY,
        ROUTINE_OF_HOSTS,
        RESTORE_OF_HOSTS,
        RECOVERY_OF_HOSTS,
        TESTED_ELSEWHERE,
    ]
    .concat();

    for name in pages("operate") {
        for (title, text) in sections(&page(&name)) {
            let has_commands = fenced_blocks(text).any(|(language, _)| language == "sh");
            let is_tested = tested.contains(&(name.as_str(), title));
            assert_eq!(is_tested, has_commands, "{name}: {title}");
        }
    }
}

#[test]
fn the_examples_of_requests_run() {
    let requests = page("../raft-kv/http-api.md") + &page("reference/admin-api.md");
    let output = run(&[CONFIGURE, START_NODES], &shell_blocks(&requests));
    mentions(&output, &[r#"{"key":"country","value":"NL""#]);
}

#[test]
fn the_key_outlasts_the_routine_tasks() {
    let output = run(ROUTINE, "kv get color --config 3.toml");
    assert_eq!(colors(&output), ["green"], "{output}");
}

#[test]
fn a_backup_brings_the_key_back_after_the_loss_of_every_disk() {
    let output = run(RESTORE, "");
    assert_eq!(colors(&output), ["green"], "{output}");
}

#[test]
fn each_recovery_keeps_the_last_write_that_a_survivor_has() {
    let output = run(RECOVERY, "");
    assert_eq!(colors(&output), ["green", "blue"], "{output}");
}

#[cfg(feature = "sqlite")]
mod on_sqlite {
    use raft_sqlite::rusqlite::Connection;

    use super::*;

    /// The results of `api /tenants/NAME` in an output.
    fn balances(output: &str) -> Vec<&str> {
        output
            .lines()
            .filter_map(|line| line.strip_prefix(r#"{"cash":"#)?.strip_suffix('}'))
            .collect()
    }

    #[test]
    fn the_tenants_outlast_the_routine_tasks() {
        let output = run(ROUTINE_OF_HOSTS, "api /tenants/acme; api /tenants/globex");
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn a_backup_brings_back_all_tenants_or_only_the_selected_one() {
        let output = run(RESTORE_OF_HOSTS, "");
        assert_eq!(balances(&output), ["4200", "4200", "4300"], "{output}");
    }

    #[test]
    fn a_recovery_keeps_the_tenants_after_the_loss_of_two_zones() {
        let output = run(RECOVERY_OF_HOSTS, "api /tenants/globex");
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn an_imported_database_has_its_rows() {
        let import = shell_blocks(section(&page("build/sqlite.md"), "Import a database"));
        let (export, restore) = import.split_once('\n').unwrap();

        // The program `sqlite3` may not be installed, so the library runs its statement. The row is still in the WAL then.
        let files = tempfile::tempdir().unwrap();
        let folder = files.path().display();
        let statement = export.strip_prefix("sqlite3 app.db ").unwrap();
        let statement = statement
            .trim_matches('"')
            .replace("INTO '", &format!("INTO '{folder}/"));
        let database = Connection::open(files.path().join("app.db")).unwrap();
        database.pragma_update(None, "journal_mode", "WAL").unwrap();
        database
            .execute_batch("CREATE TABLE orders AS SELECT 'tea' AS item")
            .unwrap();
        database.execute_batch(&statement).unwrap();

        let commands = format!(
            r#"program=sqlite
            for id in 1 2 3; do configure $id "$peers"; start $id; done
            raftctl wait --within 5m
            cp '{folder}'/*.db .
            {restore}
            api /query --json '["SELECT item FROM orders"]'"#
        );
        let output = run(&[CONFIGURE], &commands);
        assert_eq!(output.lines().last(), Some(r#"[[["tea"]]]"#), "{output}");
    }
}
