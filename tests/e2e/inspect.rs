//! `kv inspect` and `kv migrate` through the real binary.

use std::fs;
use std::path::{Path, PathBuf};

use raft_admin::server::NodeReport;
use raft_service::config::StoreKind;
use raft_test_support::sampled;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::common::{PATIENCE, fails, image, kv, mentions, refused, succeeds, texts};

/// The number of keys that [`used`] writes.
fn keys() -> u64 {
    sampled(30, 150)
}

/// A cluster of three nodes that has taken snapshots, and its first node's directory.
async fn used(store: StoreKind) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::running(3, |config| {
        config.raft.store = store;
        config.raft.tuning.snapshot_entries = sampled(8, 40);
        config.raft.tuning.trailing_entries = sampled(2, 10);
    })
    .await;
    for number in 0..keys() {
        if number == keys() * 2 / 3 {
            let has_purged = |node: &NodeReport| node.purged > 0;
            cluster.until(1, has_purged).await;
        }
        let key = format!("key {number}");
        cluster.put(&key, "some value").await;
    }
    caught_up(&mut cluster).await;
    let data = cluster.data_directory(1);
    (cluster, data)
}

/// Waits until node 1 has applied everything.
async fn caught_up(cluster: &mut Cluster) {
    let leader = cluster.client.leader(PATIENCE).await.unwrap();
    let leading = cluster.client.status_of(&leader, PATIENCE).await.unwrap();
    let has_all = |node: &NodeReport| node.applied >= leading.committed;
    cluster.until(1, has_all).await;
}

fn inspect(directory: &Path, options: &[&str]) -> std::process::Output {
    kv(&[&["inspect", directory.to_str().unwrap()], options].concat())
}

fn json(directory: &Path) -> Value {
    let json = succeeds(&inspect(directory, &["--verify", "--json"]));
    serde_json::from_str(&json).unwrap()
}

async fn a_killed_node_is_shown(store: StoreKind) {
    let (mut cluster, data) = used(store).await;
    fails(&inspect(&data, &[]), &["in use"]);

    // Killed in the middle of something: an opening would have to mend it.
    cluster.kill(1);
    let before = image(&data);
    let report = json(&data);
    assert_eq!(report["store"], store.as_str());
    assert_eq!(report["whose"]["node"], 1);
    let last = report["last"]["index"].as_u64().unwrap();
    assert!(last > keys(), "{report}");
    let purged = report["purged"]["index"].as_u64().unwrap();
    assert_eq!(report["counts"]["entries"], last - purged, "{report}");
    assert_eq!(report["membership"]["members"].as_array().unwrap().len(), 3);
    let snapshot = report["snapshots"][0]["last"]["index"].as_u64().unwrap();
    assert!(snapshot >= purged && purged > 0, "{report}");
    assert_eq!(report["damage"].as_array().unwrap().len(), 0);
    let (table, _) = texts(&inspect(&data, &["--verify"]));
    mentions(
        &table,
        &["last entry", "snapshot through", "every checksum matches"],
    );
    let (entry, _) = texts(&inspect(&data, &["--entries", &last.to_string()]));
    mentions(&entry, &[&format!("\n{last} ")]);
    // A comparison of the states may follow the last command.
    let stored = format!("{}..{}", purged + 1, last + 1);
    let (entries, _) = texts(&inspect(&data, &["--entries", &stored]));
    let last_put = format!("put \"key {}\", 10 bytes", keys() - 1);
    mentions(&entries, &[&last_put]);
    let none = inspect(&data, &["--entries", "1..2"]);
    mentions(&texts(&none).1, &["no such entries"]);
    assert!(before == image(&data), "inspecting changed something");

    cluster.start(1).unwrap();
    caught_up(&mut cluster).await;
    cluster.stop_all().await.unwrap();
}

#[cfg(feature = "wal")]
#[tokio::test]
async fn a_killed_node_on_the_default_store_is_shown_and_nothing_changes() {
    a_killed_node_is_shown(StoreKind::default()).await;
}

#[cfg(feature = "redb")]
#[tokio::test]
async fn a_killed_node_on_redb_is_shown_and_nothing_changes() {
    a_killed_node_is_shown(StoreKind::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_killed_node_on_rocksdb_is_shown_and_nothing_changes() {
    a_killed_node_is_shown(StoreKind::Rocksdb).await;
}

#[cfg(feature = "redb")]
#[tokio::test]
async fn a_damaged_snapshot_is_named_and_the_rest_is_shown() {
    let (mut cluster, data) = used(StoreKind::Redb).await;
    cluster.stop_all().await.unwrap();
    let mut files = image(&data.join("snapshots")).into_iter();
    let is_snapshot = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "snap");
    let (path, mut bytes) = files.find(|(path, _)| is_snapshot(path)).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&path, bytes).unwrap();
    let output = inspect(&data, &["--verify"]);
    fails(&output, &["corrupt places: 1"]);
    let name = path.file_name().unwrap().to_str().unwrap();
    mentions(&texts(&output).0, &["CORRUPT", name, "last entry"]);
}

#[test]
fn a_directory_without_a_store_is_refused_and_left_empty() {
    let place = tempfile::tempdir().unwrap();
    fails(&inspect(place.path(), &[]), &["holds no store"]);
    assert!(image(place.path()).is_empty());
}

/// Node 1 goes on with its data in another store, and never again on the old one.
async fn a_node_moves(from: StoreKind, to: StoreKind) {
    let (mut cluster, data) = used(from).await;
    let new = cluster.file("moved");
    let (old, fresh) = (data.to_str().unwrap(), new.to_str().unwrap());
    let store = to.as_str();
    let command = ["migrate", "--from", old, "--to", fresh, "--to-store", store];
    fails(&kv(&command), &["in use"]);
    cluster.kill(1);
    let before = json(&data);
    fs::create_dir(data.join("state")).unwrap();
    fs::write(data.join("state/app.db"), "rows").unwrap();

    let dry_run = kv(&[&command[..], &["--dry-run"]].concat());
    mentions(&succeeds(&dry_run), &["would be copied"]);
    assert!(!new.exists());

    mentions(&succeeds(&kv(&command)), &["done: node 1"]);
    assert_eq!(fs::read(new.join("state/app.db")).unwrap(), b"rows");

    // A crash after the source was retired, with a part of the copy in its place.
    let source = data.canonicalize().unwrap();
    fs::write(new.join("raft-format-unfinished"), source.to_str().unwrap()).unwrap();
    fs::create_dir(new.join("migrating")).unwrap();
    fs::rename(new.join("floor"), new.join("migrating/floor")).unwrap();
    mentions(&succeeds(&kv(&command)), &["done: node 1"]);

    let again = texts(&kv(&[&command[..], &["--json"]].concat())).0;
    let again: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(again["was_complete"], true);

    refused(&cluster.config_path(1), &["was moved to", fresh]).await;
    let (retired, after) = (json(&data), json(&new));
    assert!(retired["moved"].as_str().unwrap().contains(fresh));
    assert_eq!(after["store"], to.as_str());
    for part in MOVED {
        assert_eq!(before[part], after[part], "{part}");
    }

    let mut config = cluster.config(1);
    (config.raft.directory, config.raft.store) = (new, to);
    fs::write(cluster.config_path(1), config.to_string()).unwrap();
    cluster.put("city", "Utrecht").await;
    cluster.start(1).unwrap();
    caught_up(&mut cluster).await;
    assert_eq!(cluster.get(1, "city").await, "Utrecht");
    let members = cluster.until(1, |node| node.id == 1).await.members;
    assert_eq!(members[0].id, 1, "the same node, known to the group");
    cluster.stop_all().await.unwrap();
}

/// The facts that a move keeps.
const MOVED: [&str; 7] = [
    "whose",
    "last",
    "purged",
    "counts",
    "snapshots",
    "term",
    "vote",
];

#[cfg(feature = "wal")]
#[tokio::test]
async fn a_node_moves_to_a_new_log_and_goes_on() {
    a_node_moves(StoreKind::Wal, StoreKind::Wal).await;
}

#[cfg(all(feature = "redb", feature = "wal"))]
#[tokio::test]
async fn a_node_moves_from_redb_to_the_default_store() {
    a_node_moves(StoreKind::Redb, StoreKind::default()).await;
}

#[cfg(all(feature = "redb", feature = "rocksdb"))]
#[tokio::test]
async fn a_node_moves_from_redb_to_rocksdb() {
    a_node_moves(StoreKind::Redb, StoreKind::Rocksdb).await;
}

#[cfg(all(feature = "redb", feature = "rocksdb"))]
#[tokio::test]
async fn a_node_moves_from_rocksdb_to_redb() {
    a_node_moves(StoreKind::Rocksdb, StoreKind::Redb).await;
}

#[cfg(feature = "redb")]
#[test]
fn a_move_into_memory_or_into_the_same_place_is_refused() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().to_str().unwrap();
    for (to, store, words) in [
        ("/elsewhere", "memory", "gone with its process"),
        (path, "redb", "the same directory"),
        ("/elsewhere", "redb", "holds no store"),
    ] {
        let refused = kv(&["migrate", "--from", path, "--to", to, "--to-store", store]);
        fails(&refused, &[words]);
    }
    assert!(image(place.path()).is_empty());
}
