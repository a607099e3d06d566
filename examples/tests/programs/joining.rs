//! Nodes that join a running cluster by themselves.

use std::fs;
use std::path::Path;

use raft_admin::server::NodeReport;
use raft_examples::client::Client;
use raft_examples::config::{Address, ServerConfig};
use raft_examples::local::{LocalCluster, NodeProcess, certified, free_ports};

use crate::common::{KV, PATIENCE, running, unhurried};

/// The configuration of a node that knows one member by name, and nothing else of the cluster.
fn newcomer(cluster: &LocalCluster, directory: &Path, id: u64, file: &str) -> ServerConfig {
    let mut config = ServerConfig::read(&cluster.config_path(2)).unwrap();
    config.raft.tls = match ServerConfig::read(&cluster.config_path(id)) {
        Ok(copied) => copied.raft.tls,
        Err(_) => certified("test", id, config.raft.transport, directory).unwrap(),
    };
    let member = config.http.to_string().replace("127.0.0.1", "localhost");
    config.join = vec![member.parse().unwrap()];
    config.peers.clear();
    config.id = id;
    config.raft.directory = directory.join(file);
    (config.raft.listen, config.http) = (free_address(), free_address());
    config
}

fn free_address() -> Address {
    let port = free_ports(1).unwrap()[0];
    format!("127.0.0.1:{port}").parse().unwrap()
}

fn start(config: &ServerConfig) -> NodeProcess {
    let path = config.raft.directory.with_extension("toml");
    fs::write(&path, config.to_string()).unwrap();
    NodeProcess::start(Path::new(KV), &path, path.with_extension("log")).unwrap()
}

#[tokio::test]
async fn a_node_joins_by_the_name_of_any_member_and_comes_back_without_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, unhurried).await;
    let client = cluster.client();
    client.put("city", b"Delft", PATIENCE).await.unwrap();

    let mut config = newcomer(&cluster, directory.path(), 4, "new");
    let votes_at = |address: Address| {
        move |report: &NodeReport| {
            let mut members = report.members.iter();
            members.any(|member| {
                let progress = member.progress.as_ref();
                let has_vote = progress.is_some_and(|progress| progress.vote_counts);
                member.id == 4 && member.voter && has_vote && member.address == address.as_str()
            })
        }
    };
    let mut process = start(&config);
    let leader = client.leader(PATIENCE).await.unwrap();
    let leader = cluster.id_at(&leader).unwrap();
    let wanted = votes_at(config.raft.listen.clone());
    let voted = cluster.wait_for(leader, &client, PATIENCE, wanted);
    voted.await.unwrap();
    let own = Client::with_proof([config.own_url()], &config.client_proof()).unwrap();
    assert_eq!(own.get("city", PATIENCE).await.unwrap().unwrap(), "Delft");

    // The machine is replaced by an empty one at another address.
    process.kill();
    fs::remove_dir_all(&config.raft.directory).unwrap();
    config.raft.listen = free_address();
    let process = start(&config);
    let wanted = votes_at(config.raft.listen.clone());
    let voted = cluster.wait_for(leader, &client, PATIENCE, wanted);
    voted.await.unwrap();
    drop(process);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_copied_file_takes_no_running_members_place() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, |_| {}).await;
    let client = cluster.client();
    let copied = newcomer(&cluster, directory.path(), 1, "copied");
    let _process = start(&copied);
    let log = directory.path().join("copied.log");
    let remedy = "already: give this node an id of its own";
    while !fs::read_to_string(&log).unwrap().contains(remedy) {
        client.put("city", b"Delft", PATIENCE).await.unwrap();
    }
    let at_home = |report: &NodeReport| {
        let mut members = report.members.iter();
        members.all(|member| member.address != copied.raft.listen.as_str())
    };
    let report = cluster.wait_for(1, &client, PATIENCE, at_home).await;
    assert_eq!(report.unwrap().members.len(), 3);
    cluster.stop_all().await.unwrap();
}
