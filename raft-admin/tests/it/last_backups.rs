//! A group with a schedule is backed up before it is restored or destroyed. `whole_cluster::undo` has the cases of tenants.

use std::fs;
use std::path::{Path, PathBuf};

use raft_admin::server::{Access, AdminOptions};
use raft_core::node::ReadMode;
use raft_test_support::{GROUP, cluster_test, found_if_new, is_hosted};
use serde_json::json;

use crate::common::{Last, output_of, raftctl, says, until};
use crate::group::Group;

/// A group of one whose schedule has saved the state `old` in the folder `saved`, and takes no further backup. Its state is `new`.
async fn start() -> Group {
    let mut group = Group::unstarted(1);
    group.config.disk_reserve = 1;
    group.start_replica(1, Last::default()).await;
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
