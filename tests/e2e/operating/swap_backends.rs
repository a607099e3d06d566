//! A cluster changes its stores one node at a time, and then its transport, by the procedures of `docs/operate/deploy.md`.

use std::fs;

use raft_backends::{StoreKind, TransportKind};
use raft_test_support::sampled;

use super::raftctl;
use crate::cluster::Cluster;
use crate::common::{fails, kv, refused, succeeds};

const IDS: [u64; 3] = [1, 2, 3];

/// "Change the store". Writes `key` while the node is away.
async fn change_store(cluster: &mut Cluster, id: u64, store: StoreKind, key: &str) {
    let node = id.to_string();
    raftctl(cluster, &["can-stop", &node, "--within", "3m"]);
    cluster.stop(id).await.unwrap();
    cluster.put(key, key).await;

    // An operator who skips the migration is told about it.
    let mut config = cluster.config(id);
    config.raft.store = store;
    fs::write(cluster.config_path(id), config.to_string()).unwrap();
    let file = cluster.config_path(id);
    let checked = kv(&["check", "--config", file.to_str().unwrap()]);
    fails(&checked, &["migrate"]);
    refused(&file, &["migrate"]).await;

    let new = cluster.file(key);
    let from = config.raft.directory.to_str().unwrap();
    let to = new.to_str().unwrap();
    succeeds(&kv(&[
        "migrate",
        "--from",
        from,
        "--to",
        to,
        "--to-store",
        store.as_str(),
    ]));

    config.raft.directory = new;
    fs::write(cluster.config_path(id), config.to_string()).unwrap();
    cluster.start(id).unwrap();
    raftctl(
        cluster,
        &["wait", "available", "--node", &node, "--within", "3m"],
    );
}

/// "Change the transport".
async fn change_transport(cluster: &mut Cluster, transport: TransportKind) {
    for id in IDS {
        let mut config = cluster.config(id);
        config.raft.transport = transport;
        let file = cluster.config_path(id);
        fs::write(&file, config.to_string()).unwrap();
        succeeds(&kv(&["check", "--config", file.to_str().unwrap()]));
    }

    cluster.stop_all().await.unwrap();
    cluster.start_all().unwrap();
    raftctl(
        cluster,
        &["wait", "available", "--tolerance", "1", "--within", "3m"],
    );
}

/// The cluster begins on `wal` and `tls`.
async fn keeps_every_write_through(stores: &[StoreKind]) {
    let mut cluster = Cluster::running(3, |config| {
        config.raft.store = StoreKind::Wal;
        config.raft.transport = TransportKind::Tls;
        config.raft.tuning.snapshot_entries = 5;
        config.raft.tuning.trailing_entries = 2;
    })
    .await;
    let mut keys = Vec::new();

    for store in stores {
        for id in IDS {
            let key = format!("{store}-{id}");
            change_store(&mut cluster, id, *store, &key).await;
            keys.push(key);
        }
    }
    for transport in [TransportKind::Quic, TransportKind::Tcp] {
        change_transport(&mut cluster, transport).await;
        cluster.put(transport.as_str(), transport.as_str()).await;
        keys.push(transport.to_string());
    }

    for id in IDS {
        for key in &keys {
            assert_eq!(cluster.get(id, key).await, *key);
        }
    }
}

#[tokio::test]
async fn a_cluster_swaps_its_stores_and_then_its_transport() {
    let stores = [
        StoreKind::Redb,
        #[cfg(feature = "rocksdb")]
        StoreKind::Rocksdb,
        StoreKind::Wal,
    ];
    // The tests of `kv migrate` also move a node from redb to the other stores.
    keeps_every_write_through(sampled(&stores[..1], &stores)).await;
}
