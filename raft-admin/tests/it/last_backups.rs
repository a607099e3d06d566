//! A group with a schedule is backed up before it is restored or destroyed. `whole_cluster::undo` has the cases of tenants.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_admin::server::{Access, AdminOptions, HostAdmin};
use raft_backends::{StoreConfig, StoreKind};
use raft_core::host::{GroupInfo, GroupState};
use raft_core::node::ReadMode;
use raft_test_support::{GROUP, Hosts, cluster_test, found_if_new, is_hosted};
use serde_json::json;
use tokio::sync::RwLock;

use crate::common::{Last, output_of, raftctl, says, until, voters};
use crate::group::Group;

/// A group of one whose schedule has saved the state `old` in the folder `saved`, and takes no further backup. Its state is `new`.
async fn start() -> Group {
    let mut group = Group::unstarted(1);
    group.config.disk_reserve = 1;
    group.start_replica(1, Last::default()).await;
    with_schedule(group).await
}

/// As [`start`], for a lone node with the data directory `data`. It cannot take a last backup.
async fn start_with_broken_destination() -> Group {
    let mut group = Group::unstarted(1);
    group.config.disk_reserve = 1;

    let machine = Last::default();
    group.machines.insert(1, machine.clone());
    let store = StoreConfig::new(StoreKind::Wal, path(&group, "data"));
    let on_files = move |_| store.open().unwrap();
    group
        .start_by(1, |cluster, _| cluster.builder(1, machine).stores(on_files))
        .await;

    let group = with_schedule(group).await;
    fs::write(path(&group, "saved/replaced"), "a file is in the way").unwrap();
    group
}

async fn with_schedule(mut group: Group) -> Group {
    found_if_new(group.node(1)).await;
    set(&group, "old").await;

    let section = json!({ "directory": path(&group, "saved"), "every": "1000years", "keep": 2 });
    let options = AdminOptions::new(Access::Loopback)
        .cluster_name("orders")
        .backups(serde_json::from_value(section).unwrap());
    group.serve_by_axum(1, |url| options.url(url)).await;

    let events = async || run(&group, "events", 0, "").await;
    until(events, |it| it.contains("backup_written")).await;
    set(&group, "new").await;
    group
}

async fn set(group: &Group, state: &'static str) {
    group.node(1).propose(state).await.unwrap();
}

fn path(group: &Group, name: &str) -> PathBuf {
    group.place.path().join(name)
}

/// Runs `raftctl` without `--group`, so that the command is the same for lone nodes and hosts.
async fn run(group: &Group, words: &str, code: i32, expected: &str) -> String {
    let mut command = raftctl(words);
    command
        .current_dir(&group.place)
        .env("RAFT_NODES", group.urls.join(","));
    says(&output_of(command).await, code, expected)
}

/// The states in the group's backups at a destination.
fn states_in(destination: &Path) -> Vec<String> {
    let folder = destination.join(if is_hosted() { "g0" } else { "" });
    let files = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());

    let mut states: Vec<_> = files
        .filter(|file| file.extension().is_some_and(|it| it == "backup"))
        .map(|file| fs::read_to_string(file).unwrap())
        .map(|text| text.split_once('\n').unwrap().1.to_owned())
        .collect();
    states.sort();
    states
}

#[cluster_test(worker_threads = 2)]
async fn a_restore_is_undone_only_on_request() {
    let group = start().await;

    run(&group, "restore saved --yes", 0, "").await;
    assert_eq!(group.machines[&1].state(), "old");
    // The schedule may have saved the restored state already.
    let saved = states_in(&path(&group, "saved"));
    assert!(
        matches!(saved.concat().as_str(), "old" | "oldold"),
        "{saved:?}"
    );
    assert_eq!(states_in(&path(&group, "saved/replaced")), ["new"]);
    run(&group, "events", 0, "is backed up before its restore").await;

    run(&group, "restore saved/replaced --yes", 1, "--at").await;
    let listing = run(&group, "backups saved/replaced --json", 0, "").await;
    let listing: serde_json::Value = serde_json::from_str(&listing).unwrap();
    let time = listing["backups"][0]["time"].as_str().unwrap();

    let undo = format!("restore saved/replaced --at {time} --yes");
    run(&group, &undo, 0, "").await;
    assert_eq!(group.machines[&1].state(), "new");
}

#[cluster_test(worker_threads = 2)]
async fn a_repeated_restore_neither_chooses_nor_loses_the_state_that_it_has_replaced() {
    let group = start().await;

    for _ in 0..3 {
        run(&group, "restore saved --yes", 0, "").await;
        assert_eq!(group.machines[&1].state(), "old");
    }
    assert_eq!(
        states_in(&path(&group, "saved/replaced")),
        ["new", "old", "old"]
    );
}

#[cluster_test(worker_threads = 2)]
async fn the_calls_of_a_program_back_the_group_up_too() {
    let group = start().await;
    let node = group.node(1);
    node.read_barrier(ReadMode::Linearizable).await.unwrap();
    let (backup, data) = node.create_backup().await.unwrap();

    set(&group, "replaced").await;
    node.restore_backup(backup, data).await.unwrap();
    assert_eq!(states_in(&path(&group, "saved/replaced")), ["replaced"]);

    if let Some(host) = group.host_of(1) {
        set(&group, "destroyed").await;
        host.destroy(GROUP).await.unwrap();
        assert_eq!(states_in(&path(&group, "saved")), ["destroyed", "old"]);
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_failed_last_backup_is_reported_and_the_command_goes_on() {
    let group = start().await;
    fs::write(path(&group, "saved/replaced"), "a file is in the way").unwrap();

    let warning = "is not backed up before its restore, which goes on: cannot write";
    run(&group, "restore saved --yes", 0, warning).await;
    assert_eq!(group.machines[&1].state(), "old");

    if is_hosted() {
        fs::remove_dir_all(path(&group, "saved/g0")).unwrap();
        fs::write(path(&group, "saved/g0"), "a file is in the way").unwrap();

        let warning = "is not backed up before its destruction";
        let output = run(&group, "destroy-group 0 --yes", 0, warning).await;
        assert!(!output.contains("before its restore"), "{output}");
        assert!(group.host_of(1).unwrap().node(GROUP).is_none());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_keeps_the_replaced_state_if_its_last_backup_fails() {
    let group = start_with_broken_destination().await;

    let output = run(&group, "restore saved --yes", 0, "keeps the state until 2").await;
    assert_eq!(group.machines[&1].state(), "old");

    let mut words = output.split_whitespace();
    let file = words.find(|word| word.contains("data/last-backups/replaced/"));
    run(&group, &format!("restore {} --yes", file.unwrap()), 0, "").await;
    assert_eq!(group.machines[&1].state(), "new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_replaces_no_state_that_it_can_save_nowhere() {
    let group = start_with_broken_destination().await;
    let obstacle = path(&group, "data/last-backups");
    fs::write(&obstacle, "a file is in the way").unwrap();

    run(&group, "restore saved --yes", 1, "could not be saved").await;
    assert_eq!(group.machines[&1].state(), "new");

    fs::remove_file(obstacle).unwrap();
    run(&group, "restore saved --yes", 0, "").await;
    assert_eq!(group.machines[&1].state(), "old");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_is_starting_is_backed_up_before_its_destruction() {
    let gate = Arc::new(RwLock::new(()));
    let machines = {
        let gate = Arc::clone(&gate);
        move |_: &GroupInfo| {
            drop(gate.blocking_read());
            Ok(Last::default())
        }
    };
    let mut hosts = Hosts::unstarted(1);
    hosts.config.disk_reserve = 1;
    let host = hosts.host_builder(1, machines).start().await.unwrap();
    let node = host.create(GROUP, voters(1)).await.unwrap();
    until(async || node.propose("last").await, Result::is_ok)
        .await
        .unwrap();

    let closed = gate.write().await;
    let state = async || host.group(GROUP).await.unwrap().unwrap().state;
    let destroy = async {
        until(state, |state| *state == GroupState::Starting).await;

        // Only now, so that the schedule cannot have saved the state.
        let place = tempfile::tempdir().unwrap();
        let section = json!({ "directory": place.path(), "every": "1000years" });
        let options =
            AdminOptions::new(Access::Loopback).backups(serde_json::from_value(section).unwrap());
        let _admin = HostAdmin::new(host.clone(), options);

        let open = async {
            // Gives the destruction time to find the replica starting.
            for _ in 0..100 {
                state().await;
            }
            drop(closed);
        };
        let (destroyed, ()) = tokio::join!(host.destroy(GROUP), open);
        destroyed.unwrap();

        let files = fs::read_dir(place.path().join("g0")).unwrap();
        let mut texts = files.filter_map(|file| fs::read_to_string(file.unwrap().path()).ok());
        assert!(texts.any(|text| text.ends_with("\nlast")));
    };
    drop(tokio::join!(host.restart(GROUP), destroy));
}
