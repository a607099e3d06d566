//! The operator's pages in `docs`: their shell examples run, and their tables match the code.

mod configuration;
mod host_openapi;
mod messages;
mod openapi;
mod routes;
mod text;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use self::text::{page, section, shell_blocks};
use crate::cluster::Cluster;
use crate::common::{KV, PATIENCE, bash, on_free_ports, succeeds};

/// Whatever the examples start ends with them. Their loops poll faster, and give up.
const PRELUDE: &str = r#"
trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT
sleep() { [ "$SECONDS" -lt 400 ] || exit 1; command sleep 0.2; }
"#;

fn raftctl_program() -> PathBuf {
    let program = Path::new(KV).with_file_name("raftctl");
    assert!(
        program.exists(),
        "build it first: cargo build -p raft-admin --all-features"
    );
    program
}

/// Runs the shell examples of these texts in one shell, on free ports. Returns their output.
fn run_examples(parts: &[&str]) -> String {
    raftctl_program(); // Fails with advice if it is not built.
    let commands: String = parts.iter().map(|part| shell_blocks(part)).collect();
    let script = format!("set -x\n{PRELUDE}{}", on_free_ports(&commands));
    let place = tempfile::tempdir().unwrap();
    succeeds(&bash(place.path(), &script).output().unwrap())
}

#[test]
fn the_examples_of_routine_operations_run() {
    let check = "```sh\nkv get color --config 3.toml\n```";
    let said = run_examples(&[&page("operations.md"), check]);
    assert_eq!(said.lines().last(), Some("green"), "{said}");
}

#[test]
fn the_examples_of_requests_restore_and_recovery_run() {
    let operations = page("operations.md");
    let said = run_examples(&[
        section(&operations, "Bootstrap a cluster"),
        &page("reference/admin-api.md"),
        &page("backup-and-recovery.md"),
    ]);
    assert!(said.contains(r#"{"key":"country","value":"NL""#), "{said}");
    // The key is read after the restore, and after each recovery.
    let colors = said.lines().filter(|line| ["green", "blue"].contains(line));
    let colors: Vec<&str> = colors.collect();
    assert_eq!(colors, ["green", "green", "blue"], "{said}");
}

/// Runs `raftctl` on the cluster. It must succeed.
fn raftctl(cluster: &Cluster, arguments: &[&str]) {
    let nodes = cluster.ids().map(|id| format!("{}/raft", cluster.url(id)));
    let output = Command::new(raftctl_program())
        .args(arguments)
        .env("RAFT_NODES", nodes.collect::<Vec<_>>().join(","))
        .output();
    succeeds(&output.unwrap());
}

#[tokio::test]
async fn two_commands_bring_the_same_state_back_on_new_machines() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    for number in 0..50 {
        let key = format!("key {}", number % 40);
        let value = format!("value {number}");
        cluster.put(&key, value).await;
    }
    cluster.client.delete("key 7", PATIENCE).await.unwrap();
    let before = cluster.digest().await;
    let file = cluster.file("orders.backup");
    let file = file.to_str().unwrap();
    raftctl(&cluster, &["backup", file]);
    let backup = fs::read(file).unwrap();
    assert!(String::from_utf8_lossy(&backup).contains(r#""cluster_name":""#));

    for id in 1..=3 {
        cluster.kill(id);
        fs::remove_dir_all(cluster.data_directory(id)).unwrap();
    }
    cluster.start_all().unwrap();
    cluster.client = cluster.client();
    cluster.put("another", "value").await;
    assert_ne!(cluster.digest().await, before);
    raftctl(&cluster, &["restore", file, "--yes"]);
    assert_eq!(cluster.digest().await, before);
    cluster.stop_all().await.unwrap();
}
