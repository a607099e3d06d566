//! A group with two builds of the library: this one, and that of the last release (`scripts/released` has
//! its commit). An upgrade has such a group for a while.

#[cfg(all(feature = "wal", unix))]
mod to_hosts;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::cluster::Cluster;
use crate::common::{KV, unhurried};

/// A snapshot is taken after this many entries, and the log behind it is purged.
const SNAPSHOT_ENTRIES: u64 = 50;

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn a_group_is_upgraded_node_by_node_and_serves_meanwhile() {
    let released = released();
    let mut cluster = Cluster::create(3, |config| {
        unhurried(config);
        // Otherwise a node that cannot read its old data would get them from the others.
        config.self_repair = false;
        config.raft.tuning.snapshot_entries = SNAPSHOT_ENTRIES;
        config.raft.tuning.trailing_entries = 5;
    });
    (1..=3).for_each(|id| cluster.set_program(id, &released));
    cluster.start_all().unwrap();
    let mut written = 0;
    write(&cluster, &mut written, 10).await;

    // Leaders of each build have followers of the other, which receive their snapshots.
    change_program(&mut cluster, 1, Path::new(KV), &mut written).await;
    for leader in [1, 2] {
        lead(&cluster, leader).await;
        write(&cluster, &mut written, 10).await;
        let away = if leader == 1 { 3 } else { 1 };
        let program = if away == 1 { Path::new(KV) } else { &released };
        change_program(&mut cluster, away, program, &mut written).await;
    }
    for id in [2, 3] {
        change_program(&mut cluster, id, Path::new(KV), &mut written).await;
    }
    write(&cluster, &mut written, 10).await;
    cluster.digest().await;
    cluster.stop_all().await.unwrap();
}

/// Keeps a node away until it needs a snapshot, and starts it with this program.
async fn change_program(cluster: &mut Cluster, id: u64, program: &Path, written: &mut u64) {
    cluster.kill(id);
    write(cluster, written, 2 * SNAPSHOT_ENTRIES).await;
    cluster.set_program(id, program);
    cluster.start(id).unwrap();
    let last = format!("key {}", *written - 1);
    assert_eq!(cluster.get(id, &last).await, last, "node {id}");
    cluster.until(id, |node| node.snapshot.is_some()).await;
}

/// Transfers the leadership to this node, unless it leads already.
async fn lead(cluster: &Cluster, id: u64) {
    if cluster.leader().await != id {
        cluster.transfer(Some(id)).unwrap();
    }
}

async fn write(cluster: &Cluster, written: &mut u64, count: u64) {
    for _ in 0..count {
        let key = format!("key {written}");
        cluster.put(&key, &key).await;
        *written += 1;
    }
}

/// The `kv` of the last release, built beside this one.
fn released() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let commit = fs::read_to_string(root.join("scripts/released")).unwrap();
    let commit = commit.trim();
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.current_dir(root).args(arguments);
        git
    };
    let is_there = git(&["cat-file", "-e", &format!("{commit}^{{commit}}")]).status();
    assert!(
        is_there.unwrap().success(),
        "commit {commit} of scripts/released is not in this clone: run `git fetch --unshallow`"
    );
    let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let sources = temporary.join(format!("last-release-{commit}"));
    if !sources.exists() {
        let unpacked = tempfile::tempdir_in(temporary).unwrap();
        let mut archive = git(&["archive", "--format=tar", commit])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-x").arg("-C").arg(unpacked.path());
        let tar = tar.stdin(archive.stdout.take().unwrap()).status().unwrap();
        assert!(tar.success() && archive.wait().unwrap().success());
        // Renamed, so that it does not replace this build's program.
        let programs = unpacked.path().join("examples/src/bin");
        fs::copy(programs.join("kv.rs"), programs.join("kv-released.rs")).unwrap();
        // Under the same version, Cargo would take the old crates for those of this build, or of another release.
        let manifest = unpacked.path().join("Cargo.toml");
        let text = fs::read_to_string(&manifest).unwrap();
        let version = concat!("\"", env!("CARGO_PKG_VERSION"), "\"");
        assert!(text.contains(version));
        let own_version = format!("\"0.0.0-r{commit}\"");
        fs::write(manifest, text.replace(version, &own_version)).unwrap();
        // A different test may have been faster.
        let renamed = fs::rename(unpacked.path(), &sources);
        assert!(sources.exists(), "{renamed:?}");
    }
    build(&sources, temporary.parent().unwrap())
}

/// Builds in the same directory and with the same features, because the dependencies are compiled there
/// already.
fn build(sources: &Path, target: &Path) -> PathBuf {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // The lock file still has the version of the release.
    cargo.current_dir(sources).arg("build");
    cargo
        .args(["--bin", "kv-released", "--target-dir"])
        .arg(target);
    if cfg!(feature = "rocksdb") {
        cargo.args(["--workspace", "--all-features"]);
    } else {
        cargo.args(["--package", "raft-examples"]);
        cargo.args(cfg!(feature = "redb").then_some("--features=redb"));
        cargo.args(cfg!(feature = "quic").then_some("--features=quic"));
    }
    let profile = match cfg!(debug_assertions) {
        true => "debug",
        false => {
            cargo.arg("--release");
            "release"
        }
    };
    assert!(
        cargo.status().unwrap().success(),
        "the last release does not build"
    );
    target.join(profile).join("kv-released")
}
