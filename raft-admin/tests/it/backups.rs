//! `raftctl backup`, `inspect` and `restore`, also with backups that must not become the state.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;
use std::sync::Arc;

use raft_admin::server::{Access, AdminOptions, ClusterReport};
use raft_core::change::MembershipChange;
use raft_core::id::ClusterId;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, NodeBuilder, NodeEvent};
use raft_core::store::{FileSnapshotStore, Stores};
use serde_json::Value;
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::common::{Last, in_memory, listen, raftctl, serve_by_axum, until};

/// A group of one with its admin API, and a backup of it.
struct Service {
    network: Network,
    node: Node,
    url: String,
    directory: TempDir,
    backup: Vec<u8>,
}

async fn start_node(builder: NodeBuilder, cluster: &str, others: &[&str]) -> (Node, String) {
    let builder = builder.cluster(ClusterId::from_name(cluster));
    let node = builder.start().await.unwrap();
    let (listener, url) = listen("http", "/raft").await;
    let options = AdminOptions::new(Access::Loopback).cluster_name(cluster);
    let options = options.url(&url).others(others.iter().copied());
    serve_by_axum(listener, &node, options);
    (node, url)
}

impl Service {
    async fn start(cluster: &str, machine: Last) -> Self {
        let network = Network::new();
        let (node, url) = start_node(in_memory(&network, 1, 1, machine), cluster, &[]).await;
        node.found().await.unwrap();
        let mut service = Self {
            network,
            node,
            url,
            directory: tempfile::tempdir().unwrap(),
            backup: Vec::new(),
        };
        service.raftctl("backup own", Vec::new()).await.unwrap();
        service.backup = fs::read(service.directory.path().join("own")).unwrap();
        service
    }

    /// The output of `raftctl`, or its error.
    async fn raftctl(&self, words: &str, input: Vec<u8>) -> Result<String, String> {
        let mut command = raftctl(words);
        command.env("RAFT_NODES", &self.url);
        command.current_dir(&self.directory).stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let run = move || {
            let mut child = command.spawn().unwrap();
            child.stdin.take().unwrap().write_all(&input).unwrap();
            child.wait_with_output().unwrap()
        };
        let output = spawn_blocking(run).await.unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    }

    async fn restore(&self, backup: &[u8], options: &str) -> Result<String, String> {
        fs::write(self.directory.path().join("file"), backup).unwrap();
        let words = format!("restore file {options}");
        self.raftctl(words.trim_end(), Vec::new()).await
    }

    /// The restore must fail with these words, before anything is in the log.
    async fn rejects(&self, backup: &[u8], options: &str, words: &str) {
        let last = async || self.node.status().await.unwrap().raft.last;
        let before = last().await;
        let said = self.restore(backup, options).await.unwrap_err();
        assert!(said.contains(words), "{words:?} is not in {said}");
        assert_eq!(last().await, before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_a_different_cluster_or_kind_needs_the_option_that_the_error_names() {
    let backup = Service::start("prod", Last::of("locks", 9)).await.backup;
    let service = Service::start("staging", Last::of("orders", 9)).await;
    let described = service.restore(&backup, "").await.unwrap();
    for part in ["cluster \"prod\" from 2", "kind \"locks\"", "version 0"] {
        assert!(described.contains(part), "{described}");
    }
    let mut options = "--yes".to_owned();
    for option in ["--any-cluster", "--any-kind"] {
        service.rejects(&backup, &options, option).await;
        options = format!("{options} {option}");
    }
    service.restore(&backup, &options).await.unwrap();
    let misplaced = service.raftctl("status --any-kind", Vec::new()).await;
    assert!(misplaced.unwrap_err().contains("unexpected argument"));
}

/// The leader answers while the client still has most of the file to send.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_for_rejecting_a_large_backup_reaches_the_operator() {
    let backup = Service::start("prod", Last::of("locks", 24 << 20))
        .await
        .backup;
    let service = Service::start("prod", Last::of("orders", 9)).await;
    service.rejects(&backup, "--yes", "--any-kind").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_file_is_rejected_with_and_without_confirmation() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let cut = &service.backup[..service.backup.len() - 1];
    let renamed = String::from_utf8_lossy(&service.backup).replace("prod", "prud");
    for (file, words) in [
        (renamed.as_bytes(), "first line does not match its checksum"),
        (cut, "ends after 8 of 9 bytes"),
        (&[cut, b"x"].concat(), "checksum"),
        (&[cut, b"\0\0"].concat(), "continues after"),
        (b"cluster = \"prod\"\n", "not a backup"),
    ] {
        service.rejects(file, "", words).await;
        service.rejects(file, "--yes", words).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_piped_into_a_different_cluster_and_only_an_intact_one_changes_its_state() {
    let prod = Service::start("prod", Last::of("orders", 9)).await;
    let backup = prod.raftctl("backup - --json", Vec::new()).await;
    let backup = backup.unwrap().into_bytes();
    let staging = Service::start("staging", Last::of("orders", 9)).await;
    let mut events = staging.node.events();
    let restore = "restore - --yes --any-cluster";
    let cut = &backup[..backup.len() - 1];
    for corrupt in [cut.to_vec(), [cut, b"x"].concat()] {
        staging.raftctl(restore, corrupt).await.unwrap_err();
    }
    let failed = staging.node.status().await.unwrap().raft.last.index;
    staging.raftctl(restore, backup).await.unwrap();
    loop {
        if let NodeEvent::BackupRestored { at } = events.next().await.unwrap() {
            return assert!(at.index > failed, "{at}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_raw_snapshot_becomes_the_state_and_the_log_continues_above_its_index() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let raw = b"{\"of\": \"another library\"}\n";
    for (options, words) in [
        ("--yes", "not a backup"),
        ("--yes --raw", "--above"),
        ("--yes --above 500", "--raw"),
        ("--yes --raw --above 18446744073709551615", "no log reaches"),
    ] {
        service.rejects(raw, options, words).await;
    }
    let piped = service.raftctl("restore - --raw --above 500 --yes", Vec::new());
    assert!(piped.await.unwrap_err().contains("name a regular file"));
    let described = service.restore(raw, "--raw --above 500").await.unwrap();
    assert!(described.contains("has 26 bytes"), "{described}");
    let last = async || service.node.status().await.unwrap().raft.last.index.get();
    assert!(last().await < 500);

    service
        .restore(raw, "--raw --above 500 --yes")
        .await
        .unwrap();
    assert!(last().await > 500);
    let backup = service.raftctl("backup -", Vec::new()).await.unwrap();
    assert_eq!(backup.split_once('\n').unwrap().1.as_bytes(), raw);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inspect_describes_and_verifies_a_backup_without_a_cluster() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    service.node.shutdown().await.unwrap();
    let text = service.raftctl("inspect own", Vec::new()).await;
    let text = text.unwrap();
    for part in ["prod", "orders", "9 bytes", "intact"] {
        assert!(text.contains(part), "{text}");
    }
    let piped = async |file: &[u8]| service.raftctl("inspect - --json", file.into()).await;
    let json: Value = serde_json::from_str(&piped(&service.backup).await.unwrap()).unwrap();
    assert_eq!(json["cluster_name"], "prod");
    assert_eq!(json["recovery_epoch"], 0);
    assert_eq!(json["intact"], true);
    let cut = piped(&service.backup[..service.backup.len() - 1]).await;
    assert!(cut.unwrap_err().contains("ends after 8 of 9 bytes"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_without_kind_name_and_date_is_restored_also_from_a_pipe() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let (line, state) = service.backup.split_at(service.backup.len() - 10);
    let mut line: Value = serde_json::from_slice(line).unwrap();
    let fields = line.as_object_mut().unwrap();
    fields.retain(|name, _| name == "cluster" || name == "snapshot");
    let backup = [line.to_string().as_bytes(), state].concat();
    service.restore(&backup, "--yes").await.unwrap();
    let piped = service.raftctl("restore /dev/stdin --yes", backup);
    piped.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_rejected_if_a_different_member_has_no_space_for_it() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let snapshots = FileSnapshotStore::open(service.directory.path().join("snapshots"));
    let stores = Stores {
        snapshots: Arc::new(snapshots.unwrap()),
        ..MemoryStores::new().open()
    };
    let builder = Node::builder(
        2,
        stores,
        service.network.transport(2),
        Last::of("orders", 9),
    );
    let (learner, _) = start_node(builder, "prod", &[&service.url]).await;
    let add = MembershipChange::new().add_learner(2, "b:1");
    service.node.change_membership(add).await.unwrap();
    let is_known = async || {
        let status = service.raftctl("status --json", Vec::new()).await;
        let cluster: ClusterReport = serde_json::from_str(&status.unwrap()).unwrap();
        let report = cluster.nodes[1].report.as_ref();
        let has_measured = report.is_some_and(|report| report.disk_free.is_some());
        let membership = service.node.status().await.unwrap().raft.membership;
        has_measured && membership.goal().is_none()
    };
    until(is_known, |is_known| *is_known).await;
    let with_reserve = async |bytes| {
        let mut config = learner.config();
        config.disk_reserve = bytes;
        learner.set_config(config).await.unwrap();
    };
    with_reserve(1 << 60).await;
    let said = service.restore(&service.backup, "--yes").await;
    assert!(
        said.as_ref().unwrap_err().contains("node 2 has"),
        "{said:?}"
    );
    with_reserve(1).await;
    // The leader learns of the room with the learner's next response.
    let restore = async || service.restore(&service.backup, "--yes").await;
    until(restore, Result::is_ok).await.unwrap();
}
