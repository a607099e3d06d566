//! Writes the fixtures of a release. `tests/fixtures/README.md` describes their content.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use raft_backends::{StoreConfig, StoreKind, StoreName};
use raft_core::config::Config;
use raft_core::id::ClusterId;
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::{Node, ReadMode};
use raft_core::sessions::{Proposer as _, SessionClient, SessionLimits, Sessions};
use raft_kv::kv::{Change, Command, KvMachine};

use super::engine::PAIRS;
use crate::common::PATIENCE;

/// The stores that have a format of their own.
pub(super) fn stores() -> [StoreName; 4] {
    [
        StoreKind::Wal.into(),
        StoreKind::Redb.into(),
        StoreKind::Rocksdb.into(),
        *PAIRS,
    ]
}

fn command(key: &str, value: Option<&str>) -> Bytes {
    let change = value.map_or(Change::delete(key), |it| Change::put(key, it.to_owned()));
    Command(vec![change]).encode().unwrap()
}

pub(super) async fn start(id: u64, store: StoreName, directory: &Path, network: &Network) -> Node {
    let stores = StoreConfig::named(store, directory.join(id.to_string())).open();
    let mut config = Config::default();
    config.trailing_entries = 2;
    // Otherwise the first snapshot purges nothing.
    config.snapshots_retained = 1;
    let machine = Sessions::new(KvMachine::new().0);
    let builder = Node::builder(id, stores.unwrap(), network.transport(id), machine)
        .cluster(ClusterId::from_name("fixture"))
        .config(config)
        .initial_membership(Membership::of_voters([(1, "a"), (2, "b"), (3, "c")]).unwrap());
    builder.start().await.unwrap()
}

pub(super) async fn set(nodes: &Vec<Node>, key: &str, value: Option<&str>) {
    let command = command(key, value);
    // Only an election makes a proposal fail, and the commands are idempotent.
    while nodes.propose(command.clone(), PATIENCE).await.is_err() {
        tokio::task::yield_now().await;
    }
}

pub(super) async fn set_keys(nodes: &Vec<Node>, numbers: impl Iterator<Item = u32>) {
    for number in numbers {
        set(nodes, &format!("k{number}"), Some(&format!("v{number}"))).await;
    }
    for node in nodes {
        node.read_barrier(ReadMode::Linearizable).await.unwrap();
    }
}

async fn write(store: StoreName, directory: &Path) {
    let (network, mut nodes) = (Network::new(), Vec::new());
    for id in 1..=3 {
        nodes.push(start(id, store, directory, &network).await);
    }
    set_keys(&nodes, 1..=10).await;
    nodes[1].snapshot().await.unwrap();
    set_keys(&nodes, 11..=15).await;
    nodes.pop().unwrap().shutdown().await.unwrap();
    set(&nodes, "k7", None).await;

    let limits = SessionLimits {
        lifetime: Duration::from_secs(3600),
        ..SessionLimits::default()
    };
    let session = SessionClient::open(nodes.clone(), limits, PATIENCE)
        .await
        .unwrap();
    fs::write(directory.join("session"), session.id().index().to_string()).unwrap();
    let in_snapshot = session.execute(command("once", Some("first")), PATIENCE);
    in_snapshot.await.unwrap();
    set_keys(&nodes, 16..=25).await;

    let (mut meta, mut data) = nodes[0].create_backup().await.unwrap();
    // The test of this backup needs one that only the state machine can reject.
    meta.kind = None;
    let mut backup = File::create(directory.join("backup")).unwrap();
    writeln!(backup, "{}", serde_json::to_string(&meta).unwrap()).unwrap();
    io::copy(&mut data, &mut backup).unwrap();

    let in_log = session.execute(command("twice", Some("first")), PATIENCE);
    in_log.await.unwrap();
    set(&nodes, "twice", Some("second")).await;
    set_keys(&nodes, 26..=40).await;
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
    for store in stores() {
        write(store, &Path::new(&out).join(store.to_string())).await;
    }
}
