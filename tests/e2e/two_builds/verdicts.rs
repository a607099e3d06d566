//! In the middle of a rolling upgrade, the `raftctl` of each build gets the right verdicts through a node of each build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::previous;
use crate::common::{KV, raftctl_program, texts};
use crate::processes::{Processes, stoppable};
use crate::shards::processes::{HostProcesses, SHARDS};

/// The only node that runs this build.
const UPGRADED: u64 = 1;
const NOT_UPGRADED: u64 = 2;
const VOTERS: [u64; 3] = [1, 2, 3];
/// A node that never starts, so that the change which adds it stays in progress.
const ABSENT: u64 = 4;
const GROUP: u64 = 7;
const TWO_CLUSTERS: &str = "the nodes are of different clusters";

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn lone_nodes_judge_a_stop_by_the_goal_of_a_membership_change() {
    for leader in [UPGRADED, NOT_UPGRADED] {
        let nodes = Processes::unstarted(4);
        start_lone(&nodes).await;
        stop_during_change(&Mixed::lone(&nodes), leader).await;
    }
}

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn hosts_judge_a_stop_by_the_goal_of_a_membership_change() {
    for leader in [UPGRADED, NOT_UPGRADED] {
        let hosts = start_hosts().await;
        stop_during_change(&Mixed::hosted(&hosts), leader).await;
    }
}

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn a_lone_node_with_the_disk_of_an_earlier_cluster_is_found() {
    let nodes = Processes::unstarted(3);
    start_lone(&nodes).await;
    nodes.kill_all();
    let earlier = nodes.root().join("earlier");
    fs::rename(nodes.data_directory(3), &earlier).unwrap();
    for id in [1, 2] {
        fs::remove_dir_all(nodes.data_directory(id)).unwrap();
    }

    start_lone(&nodes).await;
    nodes.kill(3);
    fs::remove_dir_all(nodes.data_directory(3)).unwrap();
    fs::rename(&earlier, nodes.data_directory(3)).unwrap();
    serve_lone(&nodes, 3);

    let mixed = Mixed::lone(&nodes);
    mixed.all_answer("status", 1, TWO_CLUSTERS).await;
    mixed.all_answer("can-stop 3", 0, "can be stopped").await;
    mixed.all_answer("can-stop 2", 1, "do not stop").await;
    for id in [UPGRADED, NOT_UPGRADED] {
        let is_refused = |verdict: &Value| verdict["safe"] == false;
        nodes.until(id, "/raft/can-stop", is_refused).await;
    }
}

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn two_clusters_of_lone_nodes_with_one_name_are_told_apart() {
    let (first, second) = (Processes::unstarted(3), Processes::unstarted(3));
    start_lone(&first).await;
    start_lone(&second).await;

    tell_apart(Mixed::lone(&first), &second).await;
}

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn two_clusters_of_hosts_with_one_name_are_told_apart() {
    let (first, second) = (start_hosts().await, start_hosts().await);

    tell_apart(Mixed::hosted(&first), &second).await;
}

async fn stop_during_change(mixed: &Mixed<'_>, leader: u64) {
    let nodes = mixed.nodes;
    mixed.all_answer("can-stop 3", 0, "can be stopped").await;
    let transfer = format!("{}/transfer", mixed.routes);
    let is_led = async || {
        // This fails if the node leads already.
        let _ = nodes
            .send(1, &transfer, Some(&json!({ "to": leader })))
            .await;
        let path = format!("{}/cluster", mixed.routes);
        let found = nodes.send(1, &path, None).await?["leader"].clone();
        (found == leader).then_some(()).ok_or(found.to_string())
    };
    nodes.repeat(is_led).await;

    let members = format!("{}/members", mixed.routes);
    let add = json!({ "add": [{ "id": ABSENT, "address": nodes.raft_address(ABSENT) }] });
    let verdicts = async {
        mixed.all_answer("can-stop 3", 1, "do not stop").await;
        mixed.all_answer("can-stop 4", 0, "can be stopped").await;

        // Now the present voters can spare the learner, but those of the goal cannot.
        nodes.kill(3);
        mixed.all_answer("can-stop 4", 1, "do not stop").await;
    };
    tokio::select! {
        ended = nodes.send(leader, &members, Some(&add)) => panic!("the change has ended: {ended:?}"),
        () = Box::pin(verdicts) => {}
    }
}

async fn tell_apart(mut mixed: Mixed<'_>, second: &Processes) {
    mixed.all_answer("status", 0, "healthy").await;

    for id in [UPGRADED, NOT_UPGRADED] {
        mixed.further_urls = format!(",{}/raft", second.url(id));
        mixed.all_answer("status", 1, TWO_CLUSTERS).await;
        mixed.all_answer("snapshot", 1, "nothing was done").await;
    }
}

/// A group whose members run two builds.
struct Mixed<'a> {
    nodes: &'a Processes,
    /// The path of the group's routes.
    routes: String,
    /// The options that select the group.
    options: String,
    /// These follow a node's URL in `RAFT_NODES`.
    further_urls: String,
}

impl<'a> Mixed<'a> {
    fn lone(nodes: &'a Processes) -> Self {
        Self {
            nodes,
            routes: "/raft".to_owned(),
            options: String::new(),
            further_urls: String::new(),
        }
    }

    fn hosted(hosts: &'a Processes) -> Self {
        Self {
            routes: format!("/raft/groups/{GROUP}"),
            options: format!(" --group {GROUP}"),
            ..Self::lone(hosts)
        }
    }

    /// Waits until each `raftctl`, through a node of each build, exits with this code and says these words.
    async fn all_answer(&self, line: &str, code: i32, words: &str) {
        for raftctl in [raftctl_program(), previous::program("raftctl")] {
            for id in [UPGRADED, NOT_UPGRADED] {
                let attempt = async || match self.run(&raftctl, id, line).await {
                    (found, said) if found == Some(code) && said.contains(words) => Ok(()),
                    answer => Err(format!("{raftctl:?} {line} at node {id}: {answer:?}")),
                };
                self.nodes.repeat(attempt).await;
            }
        }
    }

    async fn run(&self, raftctl: &Path, id: u64, line: &str) -> (Option<i32>, String) {
        let urls = format!("{}/raft{}", self.nodes.url(id), self.further_urls);
        let mut command = Command::new(raftctl);
        command
            .env("RAFT_NODES", urls)
            .args(format!("{line}{}", self.options).split(' '));

        let output = tokio::task::spawn_blocking(move || command.output());
        let output = output.await.unwrap().unwrap();
        let (printed, errors) = texts(&output);
        (output.status.code(), printed + &errors)
    }
}

async fn start_lone(nodes: &Processes) {
    for id in VOTERS {
        serve_lone(nodes, id);
    }
    let mixed = Mixed::lone(nodes);
    mixed.all_answer("status", 0, "healthy").await;
}

fn serve_lone(nodes: &Processes, id: u64) {
    let keys = format!(
        "raft.transport = 'tcp'
         raft.tuning = {{ election_timeout = '2s', disk_stall_timeout = '60s' }}
         {}",
        nodes.peers(VOTERS)
    );
    nodes.serve(id, stoppable(program_of(id, KV, "kv")), &keys);
}

async fn start_hosts() -> HostProcesses {
    let hosts = HostProcesses::unstarted(4);
    for id in VOTERS {
        hosts.start(id, &program_of(id, SHARDS, "shards")).await;
    }

    let group = hosts.new_group(GROUP, &VOTERS);
    let create = async || hosts.send(UPGRADED, "/raft/groups", Some(&group)).await;
    hosts.repeat(create).await;
    hosts
}

fn program_of(id: u64, current: &str, name: &str) -> PathBuf {
    if id == UPGRADED {
        return current.into();
    }
    previous::program(name)
}
