//! `kv recover` through the real binary: two of three nodes are lost for ever.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use raft_admin::http::HttpClient;
use raft_core::store::{ProtectiveStop, StableRecord as _};
use raft_examples::client::Client;
use raft_examples::config::{NodeName, ServerConfig};
use raft_examples::local::LocalCluster;

use crate::common::{KV, PATIENCE, image, kv, refused, running, texts, unhurried};

#[tokio::test]
async fn a_cluster_that_lost_two_of_three_nodes_goes_on_with_the_last() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, |_| {}).await;
    let client = cluster.client();
    client.put("city", b"Utrecht", PATIENCE).await.unwrap();
    let last = client.leader(PATIENCE).await.unwrap();
    let last = cluster.id_at(&last).unwrap();
    let data = cluster.data_directory(last);
    let path = data.to_str().unwrap();
    let in_use = kv(&["recover", path]);
    assert_eq!(in_use.status.code(), Some(1));
    assert!(texts(&in_use).1.contains("in use"), "{:?}", texts(&in_use));
    cluster.stop_all().await.unwrap();

    let before = image(&data);
    let (plan, _) = texts(&kv(&["recover", path]));
    assert!(before == image(&data), "a dry run changed something");
    for part in [
        "voters given up",
        "the recovered group rejects it",
        "elect a leader without node",
        "nothing was changed",
    ] {
        assert!(plan.contains(part), "{part:?} is not in\n{plan}");
    }
    let nobody = directory.path().join("nobody.json");
    fs::write(&nobody, "[]").unwrap();
    let refused = kv(&[
        "recover",
        path,
        "--membership",
        nobody.to_str().unwrap(),
        "--yes",
    ]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        texts(&refused).1.contains("at least one voter"),
        "{:?}",
        texts(&refused)
    );
    let done = kv(&["recover", path, "--yes"]);
    assert!(done.status.success(), "{:?}", texts(&done));
    let next = "Next:\n  keep node";
    assert!(texts(&done).0.contains(next), "{:?}", texts(&done));

    cluster.start(last).unwrap();
    let address = cluster.url(last);
    let get = kv(&["get", "city", "--servers", &address]);
    assert_eq!(texts(&get).0, "Utrecht\n", "{:?}", texts(&get));
    let put = kv(&["put", "city", "Delft", "--servers", &address]);
    assert!(put.status.success(), "{:?}", texts(&put));
    cluster.stop_all().await.unwrap();
}

/// A supervisor may start such a node again and again. Only an operator can let it run.
#[tokio::test]
async fn a_node_that_stopped_to_protect_its_data_starts_when_an_operator_says_so() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::create(Path::new(KV), directory.path(), "test", 3, |_| {}).unwrap();
    let path = cluster.config_path(1);
    let config = ServerConfig::read(&path).unwrap();
    let open = || config.raft.open_stores();
    let stop = ProtectiveStop::new("entry 4 differs");
    stop.save(open().unwrap().stable.as_mut()).unwrap();
    let (_, said) = refused(&path).await;
    assert!(
        said.contains("entry 4 differs") && said.contains("--resume"),
        "{said}"
    );

    let data = cluster.data_directory(1);
    let resume = ["recover", data.to_str().unwrap(), "--resume"];
    let (asked, _) = texts(&kv(&resume));
    assert!(asked.contains("repeat with --yes"), "{asked}");
    assert!(ProtectiveStop::check(open().unwrap().stable.as_ref()).is_err());
    let resume = [resume.as_slice(), &["--yes"]].concat();
    let (done, _) = texts(&kv(&resume));
    assert!(done.contains("entry 4 differs. Next: start it"), "{done}");
    ProtectiveStop::check(open().unwrap().stable.as_ref()).unwrap();
    let (again, _) = texts(&kv(&resume));
    assert!(again.contains("nothing was changed"), "{again}");
}

/// Runs `kv recover` on the directory of a node, and checks that it succeeds.
fn recover(cluster: &LocalCluster, id: u64, more: &[&str]) -> String {
    let data = cluster.data_directory(id);
    let mut arguments = vec!["recover", data.to_str().unwrap(), "--yes"];
    arguments.extend(more);
    let done = kv(&arguments);
    assert!(done.status.success(), "{:?}", texts(&done));
    texts(&done).0
}

/// A file that names these nodes as the new members.
fn members_file(cluster: &LocalCluster, directory: &Path, ids: &[u64]) -> PathBuf {
    let config = ServerConfig::read(&cluster.config_path(1)).unwrap();
    let members = ids.iter().map(|id| {
        let address = &config.peers[&NodeName(*id)].raft;
        format!(r#"{{ "id": {id}, "address": "{address}" }}"#)
    });
    let file = directory.join("members.json");
    let text = format!("[{}]", members.collect::<Vec<_>>().join(", "));
    fs::write(&file, text).unwrap();
    file
}

/// The plan that a recovery has left beside the configurations.
fn plan_file(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory).unwrap();
    let mut paths = files.map(|file| file.unwrap().path());
    let is_plan = |path: &PathBuf| {
        path.file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with("recovery-")
    };
    paths.find(is_plan).unwrap()
}

/// The number of times that the log of node `of` warns of these two nodes, the old one first.
fn warnings(directory: &Path, of: u64, (old, new): (u64, u64)) -> usize {
    let log = fs::read_to_string(directory.join(format!("node-{of}.log"))).unwrap();
    let warning = format!("node {old} is of recovery epoch 0, node {new} of epoch");
    log.lines().filter(|line| line.contains(&warning)).count()
}

/// Recovers node `first`, lets node `second` follow it, and starts both.
fn go_on_with(cluster: &mut LocalCluster, directory: &Path, (first, second): (u64, u64)) {
    let members = members_file(cluster, directory, &[first, second]);
    let said = recover(cluster, first, &["--membership", members.to_str().unwrap()]);
    let plan = plan_file(directory);
    let follow = format!("--follow {} --yes", plan.display());
    assert!(said.contains(&follow), "{said}");
    recover(cluster, second, &["--follow", plan.to_str().unwrap()]);
    cluster.start(first).unwrap();
    cluster.start(second).unwrap();
}

async fn until_it_rejects_writes(server: &str) {
    let (client, began) = (HttpClient::new(), tokio::time::Instant::now());
    loop {
        let request = Request::put(format!("{server}/kv/city")).body(Body::from("Astray"));
        let answer = client.send(request.unwrap()).await.unwrap();
        let text = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
        let text = String::from_utf8_lossy(&text);
        if text.contains("was given up by a recovery") {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "{text}");
    }
}

/// Of five nodes, one has had its disk replaced. Three are lost; that one and the leader continue. Then the
/// lost nodes come back with their data, elect a leader, and acknowledge writes that the recovered group
/// does not know.
#[tokio::test]
async fn a_lost_majority_that_comes_back_acknowledges_nothing_to_clients_of_the_recovered_cluster()
{
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let mut cluster = running(directory, 5, unhurried).await;
    let client = cluster.client();
    let changed = client.put("city", b"Utrecht", PATIENCE).await.unwrap();
    let first = client.leader(PATIENCE).await.unwrap();
    let first = cluster.id_at(&first).unwrap();
    let replaced = (1..=5).find(|id| *id != first).unwrap();
    cluster.kill(replaced);
    fs::remove_dir_all(cluster.data_directory(replaced)).unwrap();
    cluster.start(replaced).unwrap();
    let has_it = cluster.wait_for(replaced, &client, PATIENCE, |node| {
        node.applied >= changed.index
    });
    has_it.await.unwrap();
    (1..=5).for_each(|id| cluster.kill(id));

    go_on_with(&mut cluster, directory, (first, replaced));
    client.put("city", b"Delft", PATIENCE).await.unwrap();

    let lost: Vec<u64> = (1..=5)
        .filter(|id| ![first, replaced].contains(id))
        .collect();
    cluster.kill(first);
    cluster.kill(replaced);
    lost.iter().for_each(|id| cluster.start(*id).unwrap());
    let servers: Vec<String> = lost.iter().map(|id| cluster.url(*id)).collect();
    let of_the_lost = Client::new(servers.clone());
    of_the_lost.put("city", b"Astray", PATIENCE).await.unwrap();

    // Once they hear of the recovery, they take no more writes.
    cluster.start(first).unwrap();
    cluster.start(replaced).unwrap();
    for server in &servers {
        until_it_rejects_writes(server).await;
    }

    // A client that has seen the recovered cluster refuses every answer of the lost nodes.
    for round in 0..10 {
        let value = format!("Delft {round}");
        client
            .put("city", value.as_bytes(), PATIENCE)
            .await
            .unwrap();
        let own = client.get_from(&cluster.url(first), "city", PATIENCE).await;
        assert_eq!(own.unwrap().as_deref(), Some(value.as_bytes()));
    }
    let read = client.get("city", PATIENCE).await.unwrap();
    assert_eq!(read.as_deref(), Some(b"Delft 9".as_slice()));
    let astray = client.get_from(&servers[0], "city", PATIENCE).await;
    let astray = astray.unwrap_err().to_string();
    assert!(astray.contains("is of recovery epoch 0"), "{astray}");

    // Both sides log it once.
    let servers: Vec<String> = cluster.ids().map(|id| cluster.url(id)).collect();
    let (table, _) = texts(&kv(&["status", "--servers", &servers.join(",")]));
    let given_up = format!("node {} was given up by a recovery", lost[0]);
    assert!(table.contains(&given_up), "{table}");
    let old = of_the_lost.leader(PATIENCE).await.unwrap();
    let old = cluster.id_at(&old).unwrap();
    for of in [first, old] {
        assert_eq!(warnings(directory, of, (old, first)), 1, "node {of}");
    }

    // This is also so when the recovered nodes are gone.
    cluster.kill(first);
    cluster.kill(replaced);
    let refused = client.put("city", b"Gouda", BRIEFLY).await;
    assert!(refused.is_err(), "{refused:?}");
    cluster.stop_all().await.unwrap();
}

/// Long enough to ask every server.
const BRIEFLY: Duration = Duration::from_secs(2);
