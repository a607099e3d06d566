//! Nodes that join a running cluster by themselves.

use std::fs;

use raft_admin::server::NodeReport;
use raft_kv::client::Client;
use raft_kv::local::certified;
use raft_service::config::{Address, ServerConfig};

use crate::cluster::Cluster;
use crate::common::{PATIENCE, free_address, start, unhurried};

/// The configuration of a node that knows one member by name, and nothing else of the cluster.
fn newcomer(cluster: &Cluster, id: u64, file: &str) -> ServerConfig {
    let mut config = cluster.config(2);
    config.raft.tls = match ServerConfig::read(&cluster.config_path(id)) {
        Ok(copied) => copied.raft.tls,
        Err(_) => certified("test", id, config.raft.transport, &cluster.file("")).unwrap(),
    };
    let member = config.http.to_string().replace("127.0.0.1", "localhost");
    config.join = vec![member.parse().unwrap()];
    config.peers.clear();
    config.id = id;
    config.raft.directory = cluster.file(file);
    (config.raft.listen, config.http) = (free_address(), free_address());
    config
}

#[tokio::test]
async fn a_node_joins_by_the_name_of_any_member_and_comes_back_without_its_data() {
    let mut cluster = Cluster::running(3, unhurried).await;
    cluster.put("city", "Delft").await;

    let mut config = newcomer(&cluster, 4, "new");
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
    let leader = cluster.leader().await;
    let wanted = votes_at(config.raft.listen.clone());
    cluster.until(leader, wanted).await;
    let own = Client::with_proof([config.own_url()], &config.client_proof()).unwrap();
    assert_eq!(own.get("city", PATIENCE).await.unwrap().unwrap(), "Delft");

    // The machine is replaced by an empty one at another address.
    process.kill();
    fs::remove_dir_all(&config.raft.directory).unwrap();
    config.raft.listen = free_address();
    let process = start(&config);
    let wanted = votes_at(config.raft.listen.clone());
    cluster.until(leader, wanted).await;
    drop(process);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_copied_file_takes_no_running_members_place() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    let copied = newcomer(&cluster, 1, "copied");
    let _process = start(&copied);
    let log = cluster.file("copied.log");
    let remedy = "already: give this node an id of its own";
    while !fs::read_to_string(&log).unwrap().contains(remedy) {
        cluster.put("city", "Delft").await;
    }
    let at_home = |report: &NodeReport| {
        let mut members = report.members.iter();
        members.all(|member| member.address != copied.raft.listen.as_str())
    };
    assert_eq!(cluster.until(1, at_home).await.members.len(), 3);
    cluster.stop_all().await.unwrap();
}
