//! Bad input to the real binary. Each case has one clear error with the remedy, and no data is lost.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::{PATIENCE, kv, refused, running, texts};
use raft_examples::config::ServerConfig;
use raft_examples::local::LocalCluster;

/// A stopped cluster of one node that has stored `city`.
async fn with_data(directory: &Path) -> LocalCluster {
    let mut cluster = running(directory, 1, |_| {}).await;
    let client = cluster.client();
    client
        .put("city", VALUE.as_bytes(), PATIENCE)
        .await
        .unwrap();
    cluster.stop_all().await.unwrap();
    cluster
}

/// Checks that the node starts again and still has `city`.
async fn assert_intact(mut cluster: LocalCluster) {
    cluster.start(1).unwrap();
    let client = cluster.client();
    cluster
        .wait_for(1, &client, PATIENCE, |_| true)
        .await
        .unwrap();
    let city = client.get("city", PATIENCE).await.unwrap();
    assert_eq!(city.as_deref(), Some(VALUE.as_bytes()));
    cluster.stop_all().await.unwrap();
}

/// A copy of node 1's configuration with one text replaced.
fn changed_config(cluster: &LocalCluster, from: &str, to: &str) -> PathBuf {
    let path = cluster.config_path(1);
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains(from), "{from:?} is not in {text}");
    let changed = path.with_file_name("changed.toml");
    fs::write(&changed, text.replace(from, to)).unwrap();
    changed
}

#[tokio::test]
async fn a_configuration_with_an_unknown_key_is_refused_by_line_and_with_the_nearest_key() {
    let directory = tempfile::tempdir().unwrap();
    let kv = Path::new(crate::common::KV);
    let cluster = LocalCluster::create(kv, directory.path(), "test", 1, |_| {}).unwrap();
    let (code, said) = refused(&changed_config(&cluster, "listen =", "lissen =")).await;
    assert_eq!(code, Some(1));
    assert!(
        said.contains("changed.toml: line 9: unknown field `lissen`"),
        "{said}"
    );
    assert!(said.contains("did you mean `listen`?"), "{said}");
    assert!(
        !cluster.data_directory(1).exists(),
        "a refused configuration makes no data"
    );
}

#[tokio::test]
async fn a_bad_address_is_refused_by_line_and_with_an_example() {
    let directory = tempfile::tempdir().unwrap();
    let kv = Path::new(crate::common::KV);
    let cluster = LocalCluster::create(kv, directory.path(), "test", 1, |_| {}).unwrap();
    let (code, said) = refused(&changed_config(
        &cluster,
        "listen = \"127.0.0.1:",
        "listen = \"127.0.0.1;",
    ))
    .await;
    assert_eq!(code, Some(1));
    assert!(
        said.contains("line 9") && said.contains("write HOST:PORT"),
        "{said}"
    );
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn an_expired_certificate_is_refused_at_the_start_with_the_remedy() {
    let directory = tempfile::tempdir().unwrap();
    let kv = Path::new(crate::common::KV);
    let expired = directory.path().join("expired");
    raft_admin::certs::make("test", &[1], &expired, 0).unwrap();
    let cluster = LocalCluster::create(kv, directory.path(), "test", 1, |config| {
        config.raft.tls = Some(raft_admin::certs::section(&expired, 1));
    });
    let (code, said) = refused(&cluster.unwrap().config_path(1)).await;
    assert_eq!(code, Some(1));
    let remedy = "issue a new one (`raftctl certs --renew`)";
    assert!(said.contains("expired 0 days ago"), "{said}");
    assert!(said.contains(remedy), "{said}");
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn a_typo_in_the_cluster_name_fails_the_check_and_the_first_start_and_writes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let program = Path::new(crate::common::KV);
    let cluster = LocalCluster::create(program, directory.path(), "test", 1, |_| {}).unwrap();
    let check = |file: &Path| kv(&["check", "--config", file.to_str().unwrap()]);
    let (said, _) = texts(&check(&cluster.config_path(1)));
    assert!(said.ends_with("is valid\n"), "{said}");
    let typo = changed_config(&cluster, "\"test\"", "\"tset\"");
    assert_eq!(check(&typo).status.code(), Some(1));
    let (code, said) = refused(&typo).await;
    assert_eq!(code, Some(1));
    assert!(said.contains("node-1.pem"), "{said}");
    assert!(!cluster.data_directory(1).exists());
}

#[tokio::test]
async fn an_address_that_is_not_of_this_machine_is_refused_by_name() {
    let directory = tempfile::tempdir().unwrap();
    let kv = Path::new(crate::common::KV);
    let cluster = LocalCluster::create(kv, directory.path(), "test", 1, |_| {}).unwrap();
    let (code, said) = refused(&changed_config(
        &cluster,
        "id = 1\nhttp = \"127.0.0.1:",
        "id = 1\nopen = true\nhttp = \"192.0.2.1:",
    ))
    .await;
    assert_eq!(code, Some(1));
    assert!(
        said.contains("cannot listen for clients on 192.0.2.1:"),
        "{said}"
    );
}

#[tokio::test]
async fn the_data_of_another_node_is_refused_and_kept() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = with_data(directory.path()).await;
    let changed = changed_config(&cluster, "id = 1", "id = 2");
    let text = fs::read_to_string(&changed).unwrap();
    fs::write(&changed, text.replace("[peers.1]", "[peers.2]")).unwrap();
    let (code, said) = refused(&changed).await;
    assert_eq!(code, Some(1));
    assert!(
        said.contains("belong to node 1") && said.contains("not to node 2"),
        "{said}"
    );
    assert_intact(cluster).await;
}

#[tokio::test]
async fn the_data_of_another_cluster_is_refused_and_kept() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = with_data(directory.path()).await;
    let (code, said) = refused(&changed_config(&cluster, "\"test\"", "\"other\"")).await;
    assert_eq!(code, Some(1));
    assert!(
        said.contains("belong to") && said.contains("give this node its own"),
        "{said}"
    );
    assert_intact(cluster).await;
}

#[tokio::test]
async fn a_second_process_on_the_same_data_is_refused_and_the_first_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 1, |_| {}).await;
    let client = cluster.client();
    client
        .put("city", VALUE.as_bytes(), PATIENCE)
        .await
        .unwrap();
    // The same data with other addresses.
    let other = tempfile::tempdir().unwrap();
    let data = cluster.data_directory(1);
    let adjust = |config: &mut ServerConfig| config.raft.directory = data.clone();
    let kv = Path::new(crate::common::KV);
    let second = LocalCluster::create(kv, other.path(), "test", 1, adjust).unwrap();
    let (code, said) = refused(&second.config_path(1)).await;
    assert_eq!(code, Some(1));
    assert!(
        said.contains("in use") && said.contains("a different directory"),
        "{said}"
    );
    client.put("more", b"1", PATIENCE).await.unwrap();
    cluster.stop_all().await.unwrap();
    assert_intact(cluster).await;
}

#[tokio::test]
async fn a_damaged_log_is_named_and_kept_and_an_intact_copy_brings_the_node_back() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = with_data(directory.path()).await;
    let file = file_that_contains(&cluster.data_directory(1), VALUE.as_bytes());
    let intact = fs::read(&file).unwrap();
    let mut damaged = intact.clone();
    for at in places_of(&intact, VALUE.as_bytes()) {
        damaged[at + 3] ^= 0x10;
    }
    fs::write(&file, &damaged).unwrap();
    let (code, said) = refused(&cluster.config_path(1)).await;
    assert_eq!(code, Some(1));
    // The file of the store, or the directory of its files.
    let data = cluster.data_directory(1);
    let store = file.strip_prefix(&data).unwrap().iter().next().unwrap();
    let store = data.join(store).display().to_string();
    assert!(said.contains("corrupt") && said.contains(&store), "{said}");
    assert!(said.contains("intact copy"), "{said}");
    fs::write(&file, &intact).unwrap();
    assert_intact(cluster).await;
}

/// The same with two other nodes that have the data: no operator is needed.
#[tokio::test]
async fn a_damaged_node_of_three_repairs_itself_and_is_a_voter_again() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, |_| {}).await;
    let client = cluster.client();
    let leader = client.leader(PATIENCE).await.unwrap();
    let leader = cluster.id_at(&leader).unwrap();
    let changed = client.put("city", VALUE.as_bytes(), PATIENCE).await;
    let changed = changed.unwrap();
    let victim = if leader == 3 { 2 } else { 3 };
    cluster
        .wait_for(victim, &client, PATIENCE, |report| {
            report.applied >= changed.index
        })
        .await
        .unwrap();
    cluster.kill(victim);
    let data = cluster.data_directory(victim);
    let file = file_that_contains(&data, VALUE.as_bytes());
    let mut damaged = fs::read(&file).unwrap();
    for at in places_of(&damaged.clone(), VALUE.as_bytes()) {
        damaged[at + 3] ^= 0x10;
    }
    fs::write(&file, &damaged).unwrap();
    let changed = client.put("river", b"Vecht", PATIENCE).await.unwrap();
    cluster.start(victim).unwrap();
    cluster
        .wait_for(victim, &client, PATIENCE, |report| {
            report.rebuilding.is_none() && report.applied >= changed.index
        })
        .await
        .unwrap();
    let kept = data
        .join("damaged-1")
        .join(file.strip_prefix(&data).unwrap());
    assert!(kept.exists(), "what is damaged is kept");
    // The others are no majority without it.
    let other = (1..=3).find(|id| *id != victim && *id != leader).unwrap();
    cluster.kill(other);
    client.put("tower", b"Dom", PATIENCE).await.unwrap();
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn an_entry_over_the_size_limit_is_refused_and_the_store_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 1, |config| {
        config.raft.tuning.entry_bytes_max = 1_024;
    })
    .await;
    let config = cluster.config_path(1);
    let config = config.to_str().unwrap();
    assert!(
        kv(&["put", "city", VALUE, "--config", config])
            .status
            .success()
    );
    // The server reads the first value and the node refuses it; the second is not even read.
    for bytes in [1_024, 2_000_000 / 20] {
        let big = "x".repeat(bytes);
        let output = kv(&["put", "city", &big, "--config", config]);
        let (_, said) = texts(&output);
        assert_eq!(output.status.code(), Some(1), "{said}");
        assert!(
            said.contains("the limit is 1024") && said.contains("entry_bytes_max"),
            "{said}"
        );
    }
    cluster.stop_all().await.unwrap();
    assert_intact(cluster).await;
}

const VALUE: &str = "Utrecht aan de Vecht";

/// The file of the store that holds `part`, in the directory or one level below.
fn file_that_contains(directory: &Path, part: &[u8]) -> PathBuf {
    let list = |path: &Path| -> Vec<PathBuf> {
        let files = fs::read_dir(path).into_iter().flatten();
        files.map(|file| file.unwrap().path()).collect()
    };
    let top = list(directory);
    let below = top.iter().flat_map(|path| list(path));
    let mut holding = top.iter().cloned().chain(below).filter(|path| {
        path.is_file() && places_of(&fs::read(path).unwrap(), part).next().is_some()
    });
    holding.next().expect("some file holds the value")
}

fn places_of<'a>(bytes: &'a [u8], part: &'a [u8]) -> impl Iterator<Item = usize> + 'a {
    let windows = bytes.windows(part.len()).enumerate();
    windows.filter_map(move |(at, window)| (window == part).then_some(at))
}
