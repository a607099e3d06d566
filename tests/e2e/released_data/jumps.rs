//! Logs that a restore has let jump, and a log that ends with the jump itself.

use std::io::Cursor;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_backends::StoreKind;
use raft_core::config::Config;
use raft_core::id::{LogIndex, NodeId};
use raft_core::memory::Network;
use raft_core::message::Body;
use raft_core::node::TransferTarget;
use raft_test_support::in_memory;

use super::write::{self, set, set_keys};
use super::{FOURTH, Fixture, assert_keys, catch_up, start};

/// The last index of the backup.
const ABOVE: LogIndex = LogIndex::new(1 << 40);

#[tokio::test]
async fn a_stored_jump_is_completed() {
    completes_the_jump(StoreKind::Wal).await;
    completes_the_jump(StoreKind::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_stored_jump_is_completed_on_rocksdb() {
    completes_the_jump(StoreKind::Rocksdb).await;
}

async fn completes_the_jump(store: StoreKind) {
    let fixture = Fixture::new(&format!("{FOURTH}-jump"), store);
    let landed = fixture.stores(1).open_read_only().unwrap().bounds().purged;
    assert_eq!(landed.id.index, ABOVE.next());
    let jump = fixture.entries(3).pop().unwrap();
    assert_eq!(jump.landing(), Some(landed));

    // The first quorum needs the node that has not landed.
    for ids in [&[1, 3][..], &[1, 2, 3]] {
        let network = Network::new();
        let mut nodes = Vec::new();
        let mut states = Vec::new();
        for id in ids {
            let stores = fixture.stores(*id).open().unwrap();
            let (node, state) = start(*id, stores, &network, Config::default()).await;
            nodes.push(node);
            states.push(state);
        }

        catch_up(&nodes).await;
        for (node, state) in nodes.into_iter().zip(states) {
            assert_keys(&state, 6, &[]);
            node.shutdown().await.unwrap();
        }
    }
}

async fn write(store: StoreKind, directory: &Path) {
    let network = Network::new();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(write::start(id, store.into(), directory, &network).await);
    }
    set_keys(&nodes, 1..=3).await;
    for node in &nodes[1..] {
        // This fails on a follower.
        let _ = node
            .transfer_leadership(TransferTarget::Node(NodeId::new(1)))
            .await;
    }
    catch_up(&nodes).await;

    let (mut backup, data) = in_memory(nodes[0].create_backup().await.unwrap());
    backup.snapshot.header.last.id.index = ABOVE;
    set(&nodes, "replaced", Some("by the restore")).await;

    let has_jump = AtomicBool::new(false);
    network.lose_when(move |message| {
        let jumps = matches!(&message.body, Body::Append { entries, .. }
            if entries.iter().any(|entry| entry.landing().is_some()));
        message.to == NodeId::new(3) && has_jump.fetch_or(jumps, Ordering::SeqCst)
    });
    nodes[0]
        .restore_backup(backup, Cursor::new(data))
        .await
        .unwrap();
    nodes.pop().unwrap().shutdown().await.unwrap();

    set_keys(&nodes, 4..=6).await;
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
    for store in [StoreKind::Wal, StoreKind::Redb, StoreKind::Rocksdb] {
        write(store, &Path::new(&out).join(format!("jump-{store}"))).await;
    }
}
