//! Three nodes on the store and the transport of this folder.

use std::path::Path;
use std::time::Duration;

use raft_core::config::Config;
use raft_core::membership::Membership;
use raft_core::node::{Node, ProposeOptions, ReadMode};
use raft_examples::kv::{Change, Command, KvMachine, SharedState};
use raft_examples::own::{file_store, unix_transport};
use raft_transport_stream::TransportConfig;
use tempfile::TempDir;
use tokio::time::{interval, timeout};

use crate::common::PATIENCE;

async fn start(directory: &Path, id: u64) -> (Node, SharedState) {
    let socket = |id: u64| directory.join(format!("{id}.sock")).display().to_string();
    let transport = unix_transport::bind(socket(id), TransportConfig::default()).unwrap();
    let stores = file_store::open(directory.join(id.to_string())).unwrap();
    let (machine, state) = KvMachine::new();
    let members = Membership::of_voters([1, 2, 3].map(|id| (id, socket(id)))).unwrap();
    let mut config = Config::default();
    // The election timeout is long, so that a stall of the test machine seldom changes the leader.
    config.election_timeout = Duration::from_secs(2);
    config.disk_stall_timeout = Duration::from_secs(20);
    let node = Node::builder(id, stores, transport, machine)
        .config(config)
        .initial_membership(members)
        .start()
        .await
        .unwrap();
    (node, state)
}

async fn soon<T>(what: impl Future<Output = T>) -> T {
    timeout(PATIENCE, what).await.expect("it never happened")
}

/// Repeats an idempotent request until it succeeds, because the leader may change at any time.
async fn retry<T, E>(request: impl AsyncFn() -> Result<T, E>) {
    let mut ticks = interval(Duration::from_millis(20));
    soon(async {
        while request().await.is_err() {
            ticks.tick().await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_on_own_backends_keeps_what_it_was_told_over_a_restart() {
    let directory = TempDir::new().unwrap();
    for round in 0..2_u64 {
        let mut nodes = Vec::new();
        for id in [1, 2, 3] {
            nodes.push(start(directory.path(), id).await);
        }
        // The node that stops last has the whole log, so it wins.
        nodes[2].0.campaign();
        for (node, state) in &nodes {
            retry(async || node.read_barrier(ReadMode::Linearizable).await).await;
            assert_eq!(state.read().len() as u64, round * 100);
        }
        let (writer, _) = &nodes[2];
        for number in 0..100 {
            let key = format!("{round}/{number}");
            let command = Command(vec![Change::put(key, "value")]);
            let command = command.encode().unwrap();
            let options = || ProposeOptions::new().forward();
            retry(async || writer.propose_with(command.clone(), options()).await).await;
        }
        for (node, _) in nodes {
            soon(node.shutdown()).await.unwrap();
        }
    }
}
