//! The operator's pages in `docs`: their shell examples run, and their tables match the code.

mod configuration;
mod messages;
mod openapi;
mod routes;
mod text;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use raft_examples::local::LocalCluster;

use self::text::{page, section, shell_blocks};
use super::common::{KV, PATIENCE, free_decades, running, texts};

/// Whatever the examples start ends with them. Their loops poll faster, and give up.
const PRELUDE: &str = r#"
trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT
sleep() { [ "$SECONDS" -lt 400 ] || exit 1; command sleep 0.2; }
"#;

/// The directory of the programs, with `raftctl`.
fn programs() -> PathBuf {
    let programs = Path::new(KV).parent().unwrap().to_owned();
    assert!(
        programs.join("raftctl").exists(),
        "build it first: cargo build -p raft-admin --all-features"
    );
    programs
}

/// Runs the shell examples of these texts in one shell, on free ports. Returns their output.
fn run_examples(parts: &[&str]) -> String {
    let (nodes, clients) = free_decades();
    let commands: String = parts.iter().map(|part| shell_blocks(part)).collect();
    let commands = commands
        .replace("127.0.0.1:700", &format!("127.0.0.1:{nodes}"))
        .replace("127.0.0.1:800", &format!("127.0.0.1:{clients}"));
    let place = tempfile::tempdir().unwrap();
    let path = std::env::var_os("PATH").unwrap();
    let path = [programs()].into_iter().chain(std::env::split_paths(&path));
    let output = Command::new("bash")
        .args(["-exuc", &format!("{PRELUDE}{commands}")])
        .current_dir(place.path())
        .env("PATH", std::env::join_paths::<_, PathBuf>(path).unwrap())
        .output()
        .unwrap();
    let (said, steps) = texts(&output);
    assert!(output.status.success(), "{said}\n{steps}");
    said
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
        &page("http-api.md"),
        &page("backup-and-recovery.md"),
    ]);
    assert!(said.contains(r#"{"key":"country","value":"NL""#), "{said}");
    // The key is read after the restore, and after each recovery.
    let colors = said.lines().filter(|line| ["green", "blue"].contains(line));
    let colors: Vec<&str> = colors.collect();
    assert_eq!(colors, ["green", "green", "blue"], "{said}");
}

/// Runs `raftctl` on the cluster. It must succeed.
fn raftctl(cluster: &LocalCluster, arguments: &[&str]) {
    let nodes = cluster.ids().map(|id| format!("{}/raft", cluster.url(id)));
    let output = Command::new(programs().join("raftctl"))
        .args(arguments)
        .env("RAFT_NODES", nodes.collect::<Vec<_>>().join(","))
        .output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// The digest of the state that every node has.
async fn digest(cluster: &LocalCluster) -> String {
    let client = cluster.client();
    let mut digests = Vec::new();
    for id in cluster.ids() {
        let node = client.digest_of(&cluster.url(id), PATIENCE).await;
        digests.push(node.unwrap().digest);
    }
    digests.dedup();
    assert_eq!(digests.len(), 1, "{digests:?}");
    digests.remove(0)
}

#[tokio::test]
async fn two_commands_bring_the_same_state_back_on_new_machines() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, |_| {}).await;
    let client = cluster.client();
    for number in 0..50 {
        let key = format!("key {}", number % 40);
        let value = format!("value {number}");
        client.put(&key, value.as_bytes(), PATIENCE).await.unwrap();
    }
    client.delete("key 7", PATIENCE).await.unwrap();
    let before = digest(&cluster).await;
    let file = directory.path().join("orders.backup");
    let file = file.to_str().unwrap();
    raftctl(&cluster, &["backup", file]);
    let backup = fs::read(file).unwrap();
    assert!(String::from_utf8_lossy(&backup).contains(r#""cluster_name":""#));

    for id in 1..=3 {
        cluster.kill(id);
        fs::remove_dir_all(cluster.data_directory(id)).unwrap();
    }
    cluster.start_all().unwrap();
    let client = cluster.client();
    client.put("another", b"value", PATIENCE).await.unwrap();
    assert_ne!(digest(&cluster).await, before);
    raftctl(&cluster, &["restore", file, "--yes"]);
    assert_eq!(digest(&cluster).await, before);
    cluster.stop_all().await.unwrap();
}
