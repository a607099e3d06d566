//! `raftctl backup`, `inspect` and `restore`, also with backups that must not become the state.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use raft_admin::server::{Access, AdminOptions, ClusterReport};
use raft_core::change::MembershipChange;
use raft_core::id::ClusterId;
use raft_core::node::{NodeEvent, RestorePhase, RestoreStatus};
use raft_test_support::{Disk, assert_says, cluster_test, found_if_new, succeeds};
use serde_json::Value;
use tokio::task::spawn_blocking;

use crate::common::{Last, says, until};
use crate::group::Group;

/// A group of one with its admin API, and a backup of it.
struct Service {
    group: Group,
    backup: Vec<u8>,
}

async fn serve(group: &mut Group, id: u64, cluster: &str) {
    let options = AdminOptions::new(Access::Loopback)
        .cluster_name(cluster)
        .others(&group.urls);
    group.serve_by_axum(id, |url| options.url(url)).await;
}

impl Service {
    async fn start(cluster: &str, machine: Last) -> Self {
        let mut group = Group::unstarted(1);
        group.cluster_id = ClusterId::from_name(cluster);
        group.start_replica(1, machine).await;
        serve(&mut group, 1, cluster).await;
        found_if_new(group.node(1)).await;
        let mut service = Self {
            group,
            backup: Vec::new(),
        };
        service.raftctl("backup own", Vec::new()).await.unwrap();
        service.backup = fs::read(service.group.place.path().join("own")).unwrap();
        service
    }

    /// The output of `raftctl`, or its error.
    async fn raftctl(&self, words: &str, input: Vec<u8>) -> Result<String, String> {
        let mut command = self.group.command(words);
        command.stdin(Stdio::piped());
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
        fs::write(self.group.place.path().join("file"), backup).unwrap();
        let words = format!("restore file {options}");
        self.raftctl(words.trim_end(), Vec::new()).await
    }

    /// The restore must fail with these words, before anything is in the log.
    async fn rejects(&self, backup: &[u8], options: &str, words: &str) {
        let last = async || self.group.node(1).status().await.unwrap().raft.last;
        let before = last().await;
        let said = self.restore(backup, options).await.unwrap_err();
        assert!(said.contains(words), "{words:?} is not in {said}");
        assert_eq!(last().await, before);
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_backup_of_a_different_cluster_or_kind_needs_the_option_that_the_error_names() {
    let backup = Service::start("prod", Last::of("locks", 9)).await.backup;
    let service = Service::start("staging", Last::of("orders", 9)).await;
    let described = service.restore(&backup, "").await.unwrap();
    for part in ["cluster \"prod\" from 2", "kind \"locks\"", "version 0"] {
        assert!(described.contains(part), "{described}");
    }
    assert_says(described, "needs --any-cluster");
    service
        .rejects(&backup, "--dry-run --any-cluster", "--any-kind")
        .await;

    let mut options = "--yes".to_owned();
    for option in ["--any-cluster", "--any-kind"] {
        service.rejects(&backup, &options, option).await;
        options = format!("{options} {option}");
    }
    service.restore(&backup, &options).await.unwrap();
    let misplaced = service.raftctl("status --any-kind", Vec::new()).await;
    assert!(misplaced.unwrap_err().contains("unexpected argument"));
}

#[cluster_test(worker_threads = 2)]
async fn the_dry_run_fails_without_a_quorum() {
    let mut group = Group::without_apis(2).await;
    serve(&mut group, 1, "orders").await;
    group.done("backup own", "wrote").await;

    group.stop_node(2).await;
    let leader = async || group.node(1).watch().borrow().leader;
    until(leader, Option::is_none).await;

    let dry_run = async || group.raftctl("restore own --dry-run --within 0s").await;
    let failed = until(dry_run, |it| !it.status.success()).await;
    says(&failed, 1, "none of these nodes leads");
}

/// The leader answers while the client still has most of the file to send.
#[cluster_test(worker_threads = 2)]
async fn the_reason_for_rejecting_a_large_backup_reaches_the_operator() {
    let backup = Service::start("prod", Last::of("locks", 24 << 20))
        .await
        .backup;
    let service = Service::start("prod", Last::of("orders", 9)).await;
    service.rejects(&backup, "--yes", "--any-kind").await;
}

#[cluster_test(worker_threads = 2)]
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

#[cluster_test(worker_threads = 2)]
async fn a_backup_is_piped_into_a_different_cluster_and_only_an_intact_one_changes_its_state() {
    let prod = Service::start("prod", Last::of("orders", 9)).await;
    let backup = prod.raftctl("backup - --json", Vec::new()).await;
    let backup = backup.unwrap().into_bytes();
    let staging = Service::start("staging", Last::of("orders", 9)).await;
    let mut events = staging.group.node(1).events();
    let restore = "restore - --yes --any-cluster";
    let cut = &backup[..backup.len() - 1];
    for corrupt in [cut.to_vec(), [cut, b"x"].concat()] {
        staging.raftctl(restore, corrupt).await.unwrap_err();
    }
    let failed = staging
        .group
        .node(1)
        .status()
        .await
        .unwrap()
        .raft
        .last
        .index;
    staging.raftctl(restore, backup).await.unwrap();
    loop {
        if let NodeEvent::BackupRestored { at } = events.next().await.unwrap() {
            return assert!(at.index > failed, "{at}");
        }
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_raw_snapshot_becomes_the_state_and_the_log_continues_above_its_index() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let raw = b"{\"of\": \"another library\"}\n";
    for (options, words) in [
        ("--yes", "not a backup"),
        ("--yes --raw", "--above"),
        ("--yes --above 500", "--raw"),
        ("--yes --raw --above 18446744073709551615", "no log reaches"),
        ("--raw --above 18446744073709551615", "no log reaches"),
    ] {
        service.rejects(raw, options, words).await;
    }
    let piped = service.raftctl("restore - --raw --above 500 --yes", Vec::new());
    assert!(piped.await.unwrap_err().contains("name a regular file"));
    let described = service.restore(raw, "--raw --above 500").await.unwrap();
    assert!(described.contains("has 26 bytes"), "{described}");
    let last = async || {
        service
            .group
            .node(1)
            .status()
            .await
            .unwrap()
            .raft
            .last
            .index
            .get()
    };
    assert!(last().await < 500);

    service
        .restore(raw, "--raw --above 500 --yes")
        .await
        .unwrap();
    assert!(last().await > 500);
    let backup = service.raftctl("backup -", Vec::new()).await.unwrap();
    assert_eq!(backup.split_once('\n').unwrap().1.as_bytes(), raw);
}

#[cluster_test(worker_threads = 2)]
async fn a_sqlite_file_is_not_imported_without_its_wal_or_its_hot_journal() {
    const DATABASE: &[u8] = b"SQLite format 3\0 and its pages";
    const IMPORT: &str = "--raw --above 1 --yes";

    let service = Service::start("prod", Last::of("orders", 9)).await;
    let path = |name: &str| service.group.place.path().join(name);
    #[cfg(unix)]
    std::os::unix::fs::symlink(path("file"), path("link")).unwrap();

    for (name, in_use, idle) in [
        ("file-wal", [7; 4_152].as_slice(), [7; 32].as_slice()),
        ("file-wal", &[7; 4_152], &[]),
        ("file-journal", &[0xd9; 512], &[0; 512]),
        ("file-journal", &[0xd9; 512], &[]),
    ] {
        fs::write(path(name), in_use).unwrap();
        service.rejects(DATABASE, IMPORT, "VACUUM INTO").await;
        service.rejects(DATABASE, "--raw --above 1", name).await;

        if cfg!(unix) {
            let through_link = format!("restore link {IMPORT}");
            let error = service.raftctl(&through_link, Vec::new()).await;
            assert!(error.unwrap_err().contains(name));
        }
        assert_eq!(fs::read(path(name)).unwrap(), in_use);
        assert_eq!(fs::read(path("file")).unwrap(), DATABASE);

        service.restore(b"no database", IMPORT).await.unwrap();
        fs::write(path(name), idle).unwrap();
        service.restore(DATABASE, IMPORT).await.unwrap();
        assert_eq!(service.group.machines[&1].state(), DATABASE);
    }
}

#[cluster_test(worker_threads = 2)]
async fn inspect_describes_and_verifies_a_backup_without_a_cluster() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    service.group.node(1).shutdown().await.unwrap();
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

#[cluster_test(worker_threads = 2)]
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

#[cluster_test(worker_threads = 2)]
async fn a_backup_is_rejected_if_a_different_member_has_no_space_for_it() {
    let mut service = Service::start("prod", Last::of("orders", 9)).await;
    let disk = Disk::default();
    disk.set_free_bytes(1 << 40);
    service.group.disks.insert(2, disk.clone());
    service.group.start_replica(2, Last::of("orders", 9)).await;
    serve(&mut service.group, 2, "prod").await;
    let add = MembershipChange::new().add_learner(2, "b:1");
    service.group.node(1).change_membership(add).await.unwrap();

    let is_known = async || {
        let status = service.raftctl("status --json", Vec::new()).await;
        let cluster: ClusterReport = serde_json::from_str(&status.unwrap()).unwrap();
        let report = cluster.nodes[1].report.as_ref();
        let has_measured = report.is_some_and(|report| report.disk_free.is_some());
        let membership = service
            .group
            .node(1)
            .status()
            .await
            .unwrap()
            .raft
            .membership;
        has_measured && membership.goal().is_none()
    };
    until(is_known, |is_known| *is_known).await;

    let learner = service.group.node(2);
    disk.set_free_bytes(1);
    let free = async || succeeds(learner.status()).await.disk_free;
    until(free, |free| *free == Some(1)).await;

    let said = service.restore(&service.backup, "--yes").await;
    assert!(
        said.as_ref().unwrap_err().contains("node 2 has"),
        "{said:?}"
    );

    disk.set_free_bytes(1 << 40);
    // The leader learns of the room with the learner's next response.
    let restore = async || service.restore(&service.backup, "--yes").await;
    until(restore, Result::is_ok).await.unwrap();
}

#[cluster_test(worker_threads = 2)]
async fn a_snapshot_of_hashicorp_raft_is_verified_and_placed_by_its_description() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let import = async |state: &str, meta: &str| {
        let place = service.group.place.path();
        fs::write(place.join("state.bin"), state).unwrap();
        fs::write(place.join("meta.json"), meta).unwrap();
        service
            .raftctl("restore state.bin --raw --yes", Vec::new())
            .await
    };
    // The check value of CRC-64/XZ is 995dc9bbdf1939fa.
    let meta = r#"{"Version": 1, "Index": 300, "Term": 2, "Size": 9, "CRC": "mV3Ju98ZOfo="}"#;
    assert_says(import("123456780", meta).await.unwrap_err(), "corrupt");
    assert_says(import("123456789", "{").await.unwrap_err(), "meta.json");
    import("123456789", meta).await.unwrap();
    let status = succeeds(service.group.node(1).status()).await;
    assert!(status.raft.last.index.get() > 300);
}

#[cluster_test(worker_threads = 2)]
async fn the_confirmation_warns_of_the_backup_of_a_namesake() {
    let namesake = Service::start("prod", Last::of("orders", 9)).await;
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let own = service.restore(&service.backup, "").await.unwrap();
    assert!(!own.contains("warning"), "{own}");
    let foreign = service.restore(&namesake.backup, "").await.unwrap();
    assert_says(foreign, "warning: the backup is of a different group");
}

#[cluster_test(worker_threads = 2)]
async fn the_status_shows_a_restore_in_progress() {
    let service = Service::start("prod", Last::of("orders", 9)).await;
    let node = service.group.node(1).clone();
    let (backup, _) = succeeds(node.create_backup()).await;
    let (data, _writer) = std::io::pipe().unwrap();
    tokio::spawn(async move { node.restore_backup(backup, data).await });
    let is_staging = |it: &RestoreStatus| it.phase == RestorePhase::Staging;
    let node = service.group.node(1);
    succeeds(node.wait_for(|it| it.restore.as_ref().is_some_and(is_staging))).await;
    let status = service.raftctl("status", Vec::new()).await.unwrap();
    assert_says(status, "restore on node 1: staging, 0 of 9 bytes");
}
