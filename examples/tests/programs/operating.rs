//! The operators' manual: all its commands are run, in their order.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use raft_examples::local::LocalCluster;

use super::common::{KV, PATIENCE, free_decades, running};

const MANUAL: &str = include_str!("../../../docs/operations.md");

/// The commands, with free ports. Whatever they have started ends with them.
fn script() -> String {
    let blocks = MANUAL.split("\n```");
    let commands = blocks.filter_map(|block| block.strip_prefix("sh\n"));
    let commands: Vec<&str> = commands.collect();
    assert!(commands.len() > 5, "the manual has commands");
    let (nodes, clients) = free_decades();
    let commands = commands
        .join("\n")
        .replace("127.0.0.1:700", &format!("127.0.0.1:{nodes}"))
        .replace("127.0.0.1:800", &format!("127.0.0.1:{clients}"));
    format!("trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT\n{commands}\n")
}

/// The directory of the programs, with `raftctl`.
fn programs() -> PathBuf {
    let programs = Path::new(KV).parent().unwrap().to_owned();
    assert!(
        programs.join("raftctl").exists(),
        "build it first: cargo build -p raft-admin --all-features"
    );
    programs
}

#[test]
fn a_group_is_run_by_the_manual_from_its_start_to_the_loss_of_all_machines() {
    let place = tempfile::tempdir().unwrap();
    let path = std::env::var_os("PATH").unwrap();
    let path = [programs()].into_iter().chain(std::env::split_paths(&path));
    let output = Command::new("bash")
        .args(["-exuc", &script()])
        .current_dir(place.path())
        .env("PATH", std::env::join_paths::<_, PathBuf>(path).unwrap())
        .output()
        .unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (said, steps) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{said}\n{steps}");
    // The last command reads the value that was written before all machines were lost.
    assert!(said.trim_end().ends_with("green"), "{said}");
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
