//! Bad input to the real binary. Each case has one clear error with the remedy, and no data is lost.

use std::fs;
use std::path::{Path, PathBuf};

use crate::cluster::Cluster;
use crate::common::{fails, image, kv, refused, texts};

/// A stopped cluster of one node that has stored `city`.
async fn with_data() -> Cluster {
    let mut cluster = Cluster::running(1, |_| {}).await;
    cluster.put("city", VALUE).await;
    cluster.stop_all().await.unwrap();
    cluster
}

/// Checks that the node starts again and still has `city`.
async fn assert_intact(mut cluster: Cluster) {
    cluster.start(1).unwrap();
    cluster.until(1, |_| true).await;
    assert_eq!(cluster.get(1, "city").await, VALUE);
    cluster.stop_all().await.unwrap();
}

/// A copy of node 1's configuration with one text replaced.
fn changed_config(cluster: &Cluster, from: &str, to: &str) -> PathBuf {
    let path = cluster.config_path(1);
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains(from), "{from:?} is not in {text}");
    let changed = path.with_file_name("changed.toml");
    fs::write(&changed, text.replace(from, to)).unwrap();
    changed
}

#[tokio::test]
async fn a_typo_is_refused_by_line_and_with_the_nearest_key_or_an_example() {
    let cluster = Cluster::create(1, |_| {});
    let typo = changed_config(&cluster, "listen =", "lissen =");
    let error = "changed.toml: line 9: unknown field `lissen`";
    refused(&typo, &[error, "did you mean `listen`?"]).await;
    let typo = changed_config(&cluster, "listen = \"127.0.0.1:", "listen = \"127.0.0.1;");
    refused(&typo, &["line 9", "write HOST:PORT"]).await;
    assert!(!cluster.data_directory(1).exists());
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn an_expired_certificate_is_refused_at_the_start_with_the_remedy() {
    let expired = tempfile::tempdir().unwrap();
    raft_admin::certs::make("test", &[1], expired.path(), 0).unwrap();
    let cluster = Cluster::create(1, |config| {
        config.raft.tls = Some(raft_admin::certs::section(expired.path(), 1));
    });
    let remedy = "issue a new one (`raftctl certs --renew`)";
    refused(&cluster.config_path(1), &["expired 0 days ago", remedy]).await;
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn a_typo_in_the_cluster_name_fails_the_check_and_the_first_start_and_writes_nothing() {
    let cluster = Cluster::create(1, |_| {});
    let check = |file: &Path| kv(&["check", "--config", file.to_str().unwrap()]);
    let (said, _) = texts(&check(&cluster.config_path(1)));
    assert!(said.ends_with("is valid\n"), "{said}");
    let typo = changed_config(&cluster, "\"test\"", "\"tset\"");
    assert_eq!(check(&typo).status.code(), Some(1));
    refused(&typo, &["node-1.pem"]).await;
    assert!(!cluster.data_directory(1).exists());
}

#[tokio::test]
async fn an_address_that_is_not_of_this_machine_is_refused_by_name() {
    let cluster = Cluster::create(1, |_| {});
    let foreign = "id = 1\nopen = true\nhttp = \"192.0.2.1:";
    let changed = changed_config(&cluster, "id = 1\nhttp = \"127.0.0.1:", foreign);
    refused(&changed, &["cannot listen for clients on 192.0.2.1:"]).await;
}

#[tokio::test]
async fn the_data_of_another_node_or_cluster_is_refused_and_kept() {
    let cluster = with_data().await;
    let changed = changed_config(&cluster, "id = 1", "id = 2");
    let text = fs::read_to_string(&changed).unwrap();
    fs::write(&changed, text.replace("[peers.1]", "[peers.2]")).unwrap();
    refused(&changed, &["belong to node 1", "not to node 2"]).await;
    let changed = changed_config(&cluster, "\"test\"", "\"other\"");
    refused(&changed, &["belong to", "give this node its own"]).await;
    assert_intact(cluster).await;
}

#[tokio::test]
async fn a_second_process_on_the_same_data_is_refused_and_the_first_goes_on() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    cluster.put("city", VALUE).await;
    // The same data with other addresses.
    let second = Cluster::create(1, |it| it.raft.directory = cluster.data_directory(1));
    refused(&second.config_path(1), &["in use", "a different directory"]).await;
    cluster.put("more", "1").await;
    cluster.stop_all().await.unwrap();
    assert_intact(cluster).await;
}

#[tokio::test]
async fn a_damaged_log_is_named_and_kept_and_an_intact_copy_brings_the_node_back() {
    let cluster = with_data().await;
    let (file, intact) = corrupt_value(&cluster.data_directory(1));
    // The file of the store, or the directory of its files.
    let data = cluster.data_directory(1);
    let store = file.strip_prefix(&data).unwrap().iter().next().unwrap();
    let store = data.join(store).display().to_string();
    refused(&cluster.config_path(1), &["corrupt", &store, "intact copy"]).await;
    fs::write(&file, &intact).unwrap();
    assert_intact(cluster).await;
}

/// The same with two other nodes that have the data: no operator is needed.
#[tokio::test]
async fn a_damaged_node_of_three_repairs_itself_and_is_a_voter_again() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    let leader = cluster.leader().await;
    let changed = cluster.put("city", VALUE).await;
    let victim = if leader == 3 { 2 } else { 3 };
    cluster
        .until(victim, |report| report.applied >= changed.index)
        .await;
    cluster.kill(victim);
    let data = cluster.data_directory(victim);
    let (file, _) = corrupt_value(&data);
    let changed = cluster.put("river", "Vecht").await;
    cluster.start(victim).unwrap();
    cluster
        .until(victim, |report| {
            report.rebuilding.is_none() && report.applied >= changed.index
        })
        .await;
    let kept = data
        .join("damaged-1")
        .join(file.strip_prefix(&data).unwrap());
    assert!(kept.exists(), "what is damaged is kept");
    // The others are no majority without it.
    let other = (1..=3).find(|id| *id != victim && *id != leader).unwrap();
    cluster.kill(other);
    cluster.put("tower", "Dom").await;
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn an_entry_over_the_size_limit_is_refused_and_the_store_goes_on() {
    let mut cluster = Cluster::running(1, |config| {
        config.raft.tuning.entry_bytes_max = 1_024;
    })
    .await;
    cluster.put("city", VALUE).await;
    // The server reads the first value and the node refuses it; the second is not even read.
    for bytes in [1_024, 2_000_000 / 20] {
        let output = cluster.kv(&format!("put city {}", "x".repeat(bytes)));
        fails(&output, &["the limit is 1024", "entry_bytes_max"]);
    }
    cluster.stop_all().await.unwrap();
    assert_intact(cluster).await;
}

const VALUE: &str = "Utrecht aan de Vecht";

/// Flips a bit in each copy of [`VALUE`] in the first file that has one. Returns the file and its former bytes.
fn corrupt_value(directory: &Path) -> (PathBuf, Vec<u8>) {
    let find = |bytes: &[u8]| {
        bytes
            .windows(VALUE.len())
            .position(|it| it == VALUE.as_bytes())
    };
    let holding = image(directory)
        .into_iter()
        .find(|(_, bytes)| find(bytes).is_some());
    let (file, intact) = holding.expect("some file holds the value");
    let mut corrupt = intact.clone();
    while let Some(at) = find(&corrupt) {
        corrupt[at + 3] ^= 0x10;
    }
    fs::write(&file, corrupt).unwrap();
    (file, intact)
}
