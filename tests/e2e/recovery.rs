//! `kv recover` through the real binary: two of three nodes are lost for ever.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::store::{ProtectiveStop, StableRecord as _};
use raft_kv::client::Client;
use raft_service::config::NodeName;

use crate::cluster::Cluster;
use crate::common::{
    PATIENCE, fails, image, kv, mentions, refused, repeat, succeeds, texts, unhurried,
};

#[tokio::test]
async fn a_cluster_that_lost_two_of_three_nodes_goes_on_with_the_last() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.put("city", "Utrecht").await;
    let last = cluster.leader().await;
    let data = cluster.data_directory(last);
    let path = data.to_str().unwrap();
    fails(&kv(&["recover", path]), &["in use"]);
    cluster.stop_all().await.unwrap();

    let before = image(&data);
    let (plan, _) = texts(&kv(&["recover", path]));
    assert!(before == image(&data), "a dry run changed something");
    mentions(
        &plan,
        &["voters given up", "the recovered group rejects it"],
    );
    mentions(
        &plan,
        &["elect a leader without node", "nothing was changed"],
    );
    let nobody = cluster.file("nobody.json");
    fs::write(&nobody, "[]").unwrap();
    let nobody = nobody.to_str().unwrap();
    let refused = kv(&["recover", path, "--membership", nobody, "--yes"]);
    fails(&refused, &["at least one voter"]);
    mentions(&recover(&cluster, last, &[]), &["Next:\n  keep node"]);

    cluster.start(last).unwrap();
    let address = cluster.url(last);
    let get = kv(&["get", "city", "--servers", &address]);
    assert_eq!(texts(&get).0, "Utrecht\n", "{:?}", texts(&get));
    succeeds(&kv(&["put", "city", "Delft", "--servers", &address]));
    cluster.stop_all().await.unwrap();
}

/// A supervisor may start such a node again and again. Only an operator can let it run.
#[tokio::test]
async fn a_node_that_stopped_to_protect_its_data_starts_when_an_operator_says_so() {
    let cluster = Cluster::create(3, |_| {});
    let config = cluster.config(1);
    let open = || config.raft.open_stores();
    let stop = ProtectiveStop::new("entry 4 differs");
    stop.save(open().unwrap().stable.as_mut()).unwrap();
    refused(&cluster.config_path(1), &["entry 4 differs", "--resume"]).await;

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
fn recover(cluster: &Cluster, id: u64, more: &[&str]) -> String {
    let data = cluster.data_directory(id);
    let mut arguments = vec!["recover", data.to_str().unwrap(), "--yes"];
    arguments.extend(more);
    succeeds(&kv(&arguments))
}

/// A file that names these nodes as the new members.
fn members_file(cluster: &Cluster, ids: &[u64]) -> PathBuf {
    let config = cluster.config(1);
    let members = ids.iter().map(|id| {
        let address = &config.peers[&NodeName(*id)].raft;
        format!(r#"{{ "id": {id}, "address": "{address}" }}"#)
    });
    let file = cluster.file("members.json");
    let text = format!("[{}]", members.collect::<Vec<_>>().join(", "));
    fs::write(&file, text).unwrap();
    file
}

/// The plan that a recovery has left beside the configurations.
fn plan_file(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory).unwrap();
    let mut paths = files.map(|file| file.unwrap().path());
    let is_plan = |path: &PathBuf| path.to_string_lossy().contains("/recovery-");
    paths.find(is_plan).unwrap()
}

/// Recovers node `first`, lets node `second` follow it, and starts both.
fn go_on_with(cluster: &mut Cluster, (first, second): (u64, u64)) {
    let members = members_file(cluster, &[first, second]);
    let said = recover(cluster, first, &["--membership", members.to_str().unwrap()]);
    let plan = plan_file(&cluster.file(""));
    let follow = format!("--follow {}\n", plan.display());
    assert!(said.contains(&follow), "{said}");
    recover(cluster, second, &["--follow", plan.to_str().unwrap()]);
    cluster.start(first).unwrap();
    cluster.start(second).unwrap();
}

/// Of five nodes, one has had its disk replaced. Three are lost; that one and the leader continue. Then the
/// lost nodes come back with their data, elect a leader, and acknowledge writes that the recovered group
/// does not know.
#[tokio::test]
async fn a_lost_majority_that_comes_back_acknowledges_nothing_to_clients_of_the_recovered_cluster()
{
    let mut cluster = Cluster::running(5, unhurried).await;
    let changed = cluster.put("city", "Utrecht").await;
    let first = cluster.leader().await;
    let replaced = (1..=5).find(|id| *id != first).unwrap();
    cluster.kill(replaced);
    fs::remove_dir_all(cluster.data_directory(replaced)).unwrap();
    cluster.start(replaced).unwrap();
    cluster
        .until(replaced, |node| node.applied >= changed.index)
        .await;
    // A leader sends entries before it has synced them, and a recovery needs the longer log on `first`.
    cluster.kill(replaced);
    let later = cluster.put("city", "Utrecht").await;
    cluster
        .until(first, |node| node.durable >= later.index)
        .await;
    (1..=5).for_each(|id| cluster.kill(id));

    go_on_with(&mut cluster, (first, replaced));
    cluster.hurry_election(first).await;
    cluster.put("city", "Delft").await;

    let lost: Vec<u64> = (1..=5)
        .filter(|id| ![first, replaced].contains(id))
        .collect();
    cluster.kill(first);
    cluster.kill(replaced);
    lost.iter().for_each(|id| cluster.start(*id).unwrap());
    cluster.hurry_election(lost[0]).await;
    let servers: Vec<String> = lost.iter().map(|id| cluster.url(*id)).collect();
    let of_the_lost = Client::new(servers.clone());
    of_the_lost.put("city", b"Astray", PATIENCE).await.unwrap();

    // Once they hear of the recovery, they take no more writes.
    cluster.start(first).unwrap();
    cluster.start(replaced).unwrap();
    for id in &lost {
        let put = || cluster.http(*id, "PUT /kv/city", &[], "Astray").2;
        repeat(put, |text| text.contains("was given up by a recovery"));
    }

    // A client that has seen the recovered cluster refuses every answer of the lost nodes.
    for round in 0..10 {
        let value = format!("Delft {round}");
        cluster.put("city", &value).await;
        assert_eq!(cluster.get(first, "city").await, value);
    }
    let read = cluster.client.get("city", PATIENCE).await.unwrap();
    assert_eq!(read.as_deref(), Some(b"Delft 9".as_slice()));
    let astray = cluster.client.get_from(&servers[0], "city", PATIENCE).await;
    let astray = astray.unwrap_err().to_string();
    assert!(astray.contains("is of recovery epoch 0"), "{astray}");

    // Both sides log it once.
    let servers: Vec<String> = cluster.ids().map(|id| cluster.url(id)).collect();
    let (table, _) = texts(&kv(&["status", "--servers", &servers.join(",")]));
    let given_up = format!("node {} was given up by a recovery", lost[0]);
    assert!(table.contains(&given_up), "{table}");
    let old = of_the_lost.leader(PATIENCE).await.unwrap();
    let old = cluster.id_at(&old).unwrap();
    let warning = format!("node {old} is of recovery epoch 0, node {first} of epoch");
    for of in [first, old] {
        assert_eq!(cluster.log(of).matches(&warning).count(), 1, "node {of}");
    }

    // This is also so when the recovered nodes are gone.
    cluster.kill(first);
    cluster.kill(replaced);
    let refused = cluster.client.put("city", b"Gouda", BRIEFLY).await;
    assert!(refused.is_err(), "{refused:?}");
    cluster.stop_all().await.unwrap();
}

/// Long enough to ask every server.
const BRIEFLY: Duration = Duration::from_secs(2);
