//! Runs the procedures of the operator's pages with real processes, and checks the data that they leave.

use super::text::{fenced_blocks, page, pages, section, sections, shell_blocks};
use crate::common::{CLEAN_UP, bash, mentions, on_free_ports, raftctl_program, succeeds};

/// A page of `docs`, and the title of one of its sections.
type Step = (&'static str, &'static str);

const RARE_FAILURES: &str = "reference/rare-failures.md";

const CONFIGURE: Step = ("operate/deploy.md", "Configure the nodes");
const START_NODES: Step = ("operate/deploy.md", "Bootstrap a cluster");
const START_HOSTS: Step = ("operate/deploy.md", "Bootstrap a cluster of hosts");
const GROW: Step = ("operate/deploy.md", "Grow a cluster from one node");
const REPAIR: Step = ("operate/repair.md", "Repair a node");

const ROUTINE: &[Step] = &[
    CONFIGURE,
    START_NODES,
    ("operate/monitor.md", "Check the cluster"),
    ("operate/monitor.md", "Events and logs"),
    ("operate/monitor.md", "Compare the members"),
    ("operate/monitor.md", "Report a bug"),
    ("operate/deploy.md", "Change a setting"),
    ("operate/repair.md", "After a mismatch"),
    REPAIR,
    ("operate/upgrade.md", "Rolling upgrade"),
    ("operate/resize.md", "Add a node"),
    ("operate/resize.md", "Replace or remove a node"),
    ("operate/resize.md", "Move a node"),
    ("operate/resize.md", "Autopilot"),
    ("operate/certificates.md", "Create and renew certificates"),
];

const SCHEDULE: Step = ("operate/back-up.md", "Back up on a schedule");
const BACK_UP_ONE: Step = ("operate/back-up.md", "Back up one group");
const BACK_UP_HOSTS: Step = ("operate/back-up.md", "Back up a cluster of hosts");
const RESTORE_ONE: Step = ("operate/restore.md", "Restore one group");
const RESTORE_HOSTS: Step = ("operate/restore.md", "Restore a cluster of hosts");
const UNDO_DELETION: Step = ("operate/restore.md", "Undo a deletion");
const UNDO_RESTORE: Step = ("operate/restore.md", "Undo a restore");
const RESTORE_ELSEWHERE: Step = ("operate/drills.md", "Restore into a different cluster");
const LOSE_ALL: Step = (
    "operate/restore.md",
    "Restore after the loss of every machine",
);
const EXPORT: Step = ("operate/groups.md", "Export a tenant as a SQLite file");

const BACKUPS_AND_RESTORES: &[Step] = &[
    SCHEDULE,
    BACK_UP_ONE,
    BACK_UP_HOSTS,
    RESTORE_ONE,
    RESTORE_HOSTS,
    UNDO_DELETION,
    UNDO_RESTORE,
    RESTORE_ELSEWHERE,
    LOSE_ALL,
    EXPORT,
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
    ("operate/repair.md", "After a mismatch"),
    REPAIR,
    ("operate/repair.md", "Discard a replica"),
    (RARE_FAILURES, "Replicas that are set aside"),
    ("operate/upgrade.md", "Rolling upgrade of hosts"),
    ("operate/resize.md", "Add a host"),
    ("operate/resize.md", "Remove a host"),
    ("operate/resize.md", "Replace a host"),
];

const LOST_ZONE: &[Step] = &[
    CONFIGURE,
    START_HOSTS,
    ("operate/resize.md", "Replace a lost zone"),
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

/// The examples' loops poll faster, and give up. With the long timeouts, a stall of the test machine changes no leader.
const PRELUDE: &str = r#"
sleep() { [ "$SECONDS" -lt 400 ] || exit 1; command sleep 0.2; }
export {KV,SQLITE,TENANTS}__RAFT__TUNING__{ELECTION_TIMEOUT=1500ms,DISK_STALL_TIMEOUT=60s,SLOW_DISK_HANDOVER=false}
export TENANTS__PLACEMENT__MOVE_DELAY=1s
set -x
"#;

/// The shell blocks of these sections, including those that HTML comments hide from the reader.
fn commands(steps: &[Step]) -> String {
    let text: String = steps
        .iter()
        .map(|(name, title)| section(&page(name), title).to_owned())
        .collect();
    shell_blocks(&text)
}

/// The same for a reader whose backup is not in the schedule's destination, or who must add options to it.
fn restoring_from(source: &str, step: Step) -> String {
    commands(&[step]).replace("restore /mnt/backups", &format!("restore {source}"))
}

/// Runs the shell blocks of these sections, and then `more`, in one shell and on free ports. Returns the output.
fn run(steps: &[Step], more: &str) -> String {
    raftctl_program(); // Fails with advice if it is not built.
    let script = on_free_ports(&format!("{CLEAN_UP}{PRELUDE}{}{more}", commands(steps)));
    // The reader fills in the folder and the time. A hidden block of each section sets `before`.
    let script = script
        .replace("/mnt/backups", "backups")
        .replace("--at 2026-03-01T14:15:00Z", "--at $before");
    // The default of 10 s is too short for a loaded machine.
    let script = script
        .replace("kv put ", "kv put --within 5m ")
        .replace("kv get ", "kv get --within 5m ");

    let place = tempfile::tempdir().unwrap();
    succeeds(&bash(place.path(), &script).output().unwrap())
}

/// The repair of a lost disk, for the node or host with which a cluster has begun.
fn repair_of_the_first() -> String {
    commands(&[REPAIR]).replace('3', "1")
}

const GET_COLOR: &str = "kv get color --config 1.toml\n";

/// The results of `kv get color` in an output.
fn colors(output: &str) -> Vec<&str> {
    output
        .lines()
        .filter(|line| ["green", "blue"].contains(line))
        .collect()
}

fn procedure_pages() -> Vec<String> {
    [pages("operate"), vec![RARE_FAILURES.to_owned()]].concat()
}

#[test]
fn no_step_that_stages_a_failure_is_visible() {
    let staging = ["rm", "kill", "crash", "stop", "start", "configure", "api"];

    for name in pages("operate") {
        let mut visible = page(&name);
        while let Some((before, rest)) = visible.split_once("<!--") {
            visible = [before, rest.split_once("-->").unwrap().1].concat();
        }

        for word in shell_blocks(&visible).split_whitespace() {
            assert!(!staging.contains(&word), "{name} shows `{word}`");
        }
    }
}

#[test]
fn every_section_with_commands_is_run() {
    let tested = [
        ROUTINE,
        BACKUPS_AND_RESTORES,
        RECOVERY,
        ROUTINE_OF_HOSTS,
        LOST_ZONE,
        RECOVERY_OF_HOSTS,
        &[GROW],
        TESTED_ELSEWHERE,
    ]
    .concat();

    for name in procedure_pages() {
        for (title, text) in sections(&page(&name)) {
            let has_commands = fenced_blocks(text).any(|(language, _)| language == "sh");
            let is_tested = tested.contains(&(name.as_str(), title));
            assert_eq!(is_tested, has_commands, "{name}: {title}");
        }
    }
}

#[test]
fn the_configuration_file_of_the_deployment_is_valid() {
    let page = page(CONFIGURE.0);
    let mut blocks = fenced_blocks(section(&page, CONFIGURE.1));
    let (_, file) = blocks.find(|(language, _)| *language == "toml").unwrap();

    let check = format!("cat > node.toml <<END\n{file}\nEND\nkv check --config node.toml");
    mentions(&run(&[CONFIGURE], &check), &["node.toml is valid"]);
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
fn a_manual_backup_brings_the_key_back_after_the_loss_of_every_machine_and_in_a_drill() {
    let more = [
        &restoring_from("orders.backup", LOSE_ALL),
        GET_COLOR,
        &commands(&[RESTORE_ELSEWHERE]),
        GET_COLOR,
    ];
    let output = run(&[CONFIGURE, START_NODES, BACK_UP_ONE], &more.concat());

    assert_eq!(colors(&output), ["green", "green"], "{output}");
    mentions(&output, &["the nodes belong to a different cluster"]);
}

#[test]
fn a_scheduled_backup_undoes_a_bad_write() {
    let output = run(&[CONFIGURE, START_NODES, SCHEDULE, RESTORE_ONE], GET_COLOR);
    assert_eq!(colors(&output), ["green"], "{output}");
}

#[test]
fn a_scheduled_backup_brings_the_key_back_after_the_loss_of_every_machine() {
    // The restore asks which cluster is meant as soon as the new one has saved its empty state.
    let answer = r#"lost_cluster() {
      until raftctl restore backups --dry-run 2>&1 | grep -E '^ +[0-9]+ \(a different cluster\)'; do sleep 1; done | awk '{ print $1 }'
    }
    "#;
    let restore = restoring_from("backups --from $(lost_cluster)", LOSE_ALL);

    let more = [answer, &restore, GET_COLOR].concat();
    let output = run(&[CONFIGURE, START_NODES, SCHEDULE], &more);
    assert_eq!(colors(&output), ["green"], "{output}");
}

#[test]
fn each_recovery_keeps_the_last_write_that_a_survivor_has() {
    let output = run(RECOVERY, "");
    assert_eq!(colors(&output), ["green", "blue"], "{output}");
}

#[test]
fn a_grown_cluster_repairs_the_lost_disks_of_its_first_node_and_of_one_that_has_joined() {
    // As a script does that bootstraps at each start.
    let bootstrap = r#"start 1
    raftctl bootstrap --nodes "${RAFT_NODES%%,*}" 2>&1 || true"#;
    let first = repair_of_the_first().replace("start 1", bootstrap);

    let output = run(&[CONFIGURE, GROW, REPAIR], &(first + GET_COLOR));
    assert_eq!(colors(&output), ["green"], "{output}");
    mentions(&output, &["the group exists already"]);
}

#[test]
fn a_grown_cluster_replaces_its_first_machine_after_a_power_cut() {
    let power_cut = "for id in 1 2 3; do
      until [ $(grep -so /raft data/$id/raft-members | wc -l) = 2 ]; do sleep 1; done
    done
    for id in 1 2 3; do crash $id; done
    start 2; start 3
    raftctl wait available --within 5m
    ";
    // Only the leader can add the new node, so its request has to pass a follower.
    let replace = commands(&[("operate/resize.md", "Replace or remove a node")])
        .replace("crash 2", "raftctl transfer 2")
        .replace("127.0.0.1:8001", "127.0.0.1:8003")
        .replace("remove 2", "remove 1");
    let check = "raftctl wait --tolerance 1 --within 5m; kv get color --config 5.toml";

    let output = run(&[CONFIGURE, GROW], &[power_cut, &replace, check].concat());
    assert_eq!(colors(&output), ["green"], "{output}");
}

#[test]
fn a_grown_cluster_recovers_from_a_lost_quorum() {
    let output = run(&[&[CONFIGURE, GROW], &RECOVERY[2..]].concat(), "");
    assert_eq!(colors(&output), ["green", "blue"], "{output}");
}

#[cfg(feature = "sqlite")]
mod on_sqlite {
    use raft_sqlite::rusqlite::Connection;

    use super::*;

    const GET_BALANCES: &str = "api /tenants/acme; api /tenants/globex\n";

    const AWAIT_BACKUPS: &str = "for tenant in acme globex; do
      until raftctl backups backups | grep -q ^$tenant; do sleep 1; done
    done
    ";

    /// The results of `api /tenants/NAME` in an output.
    fn balances(output: &str) -> Vec<&str> {
        output
            .lines()
            .filter_map(|line| line.strip_prefix(r#"{"cash":"#)?.strip_suffix('}'))
            .collect()
    }

    #[test]
    fn the_tenants_outlast_the_routine_tasks() {
        let output = run(ROUTINE_OF_HOSTS, GET_BALANCES);
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn a_manual_backup_brings_back_all_tenants_or_only_the_selected_one() {
        let only_acme = r#"for tenant in acme globex; do
          api /tenants/$tenant/payments -H 'Idempotency-Key: second' --json '{"account": "cash", "cents": 100}'
        done
        raftctl restore monday --groups acme --yes
        "#;
        let restore = restoring_from("monday", LOSE_ALL);

        let more = [&restore, GET_BALANCES, only_acme, GET_BALANCES].concat();
        let output = run(&[CONFIGURE, START_HOSTS, BACK_UP_HOSTS], &more);
        let expected = ["4200", "4200", "4200", "4300"];
        assert_eq!(balances(&output), expected, "{output}");
    }

    #[test]
    fn scheduled_backups_bring_back_all_tenants_after_the_loss_of_every_machine() {
        let more = [AWAIT_BACKUPS, &commands(&[LOSE_ALL]), GET_BALANCES].concat();
        let output = run(&[CONFIGURE, START_HOSTS, SCHEDULE], &more);
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn a_bad_write_a_restore_and_a_deletion_of_one_tenant_are_undone() {
        let mut more = AWAIT_BACKUPS.to_owned();
        for step in [RESTORE_HOSTS, UNDO_RESTORE, UNDO_DELETION] {
            more += &commands(&[step]);
            more += GET_BALANCES;
        }
        let output = run(&[CONFIGURE, START_HOSTS, SCHEDULE], &more);

        let expected = [["4200", "4300"], ["4300", "4300"], ["4400", "4300"]];
        assert_eq!(balances(&output), expected.concat(), "{output}");
    }

    #[test]
    fn the_tenants_can_lose_any_zone_again_after_one_is_replaced() {
        let output = run(LOST_ZONE, GET_BALANCES);
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");

        let verdict = output.lines().rfind(|line| line.starts_with("healthy"));
        mentions(verdict.unwrap(), &["can lose 1 more host, or any zone"]);
    }

    #[test]
    fn a_recovery_keeps_the_tenants_after_the_loss_of_two_zones() {
        let output = run(RECOVERY_OF_HOSTS, GET_BALANCES);
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    /// Runs `more` on the hosts of [`START_HOSTS`], of which the first has begun alone and the others have joined.
    fn on_grown_hosts(more: &str) -> String {
        let together = r#"for id in 1 2 3; do configure $id "$peers" "placement.zone = 'zone-$id'"; start $id; done"#;
        let in_turn = r#"configure 1 "$(echo "$peers" | head -1)" "placement.zone = 'zone-1'"
        start 1
        raftctl wait --within 5m
        for id in 2 3; do
          configure $id 'join = ["127.0.0.1:8001"]' "placement.zone = 'zone-$id'"
          start $id
          raftctl hosts add $id
        done"#;

        let start = commands(&[START_HOSTS]);
        assert!(start.contains(together), "{start}");
        let start = start.replace(together, in_turn);
        run(&[CONFIGURE], &[&start, more, GET_BALANCES].concat())
    }

    #[test]
    fn grown_hosts_repair_the_lost_disks_of_the_first_and_of_one_that_has_joined() {
        let output = on_grown_hosts(&(commands(&[REPAIR]) + &repair_of_the_first()));
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn grown_hosts_replace_the_zone_of_the_first() {
        let output = on_grown_hosts(&commands(&LOST_ZONE[2..]));
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn grown_hosts_recover_from_the_loss_of_two_zones() {
        let output = on_grown_hosts(&commands(&RECOVERY_OF_HOSTS[2..]));
        assert_eq!(balances(&output), ["4200", "4200"], "{output}");
    }

    #[test]
    fn an_exported_tenant_is_an_intact_database_with_its_rows() {
        let files = tempfile::tempdir().unwrap();
        let keep = format!("cp acme.db '{}'", files.path().display());
        run(&[CONFIGURE, START_HOSTS, EXPORT], &keep);

        let database = Connection::open(files.path().join("acme.db")).unwrap();
        let text_of =
            |query| -> String { database.query_one(query, [], |row| row.get(0)).unwrap() };
        assert_eq!(text_of("PRAGMA integrity_check"), "ok");
        assert_eq!(text_of("SELECT concat(sum(cents)) FROM payments"), "4200");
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
