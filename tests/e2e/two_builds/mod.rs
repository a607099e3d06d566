//! A group with two builds of the library: this one, and that of the previous release.
//! An upgrade has such a group for a while.

#[cfg(feature = "wal")]
mod hosts;
mod previous;
#[cfg(all(feature = "sqlite", feature = "wal", feature = "tcp"))]
mod tenants;
#[cfg(all(feature = "wal", unix))]
mod to_hosts;
#[cfg(all(feature = "wal", feature = "tcp"))]
mod verdicts;

use std::path::Path;

use crate::cluster::Cluster;
use crate::common::{KV, unhurried};

/// A snapshot is taken after this many entries, and the log behind it is purged.
const SNAPSHOT_ENTRIES: u64 = 50;

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn a_group_is_upgraded_node_by_node_and_serves_meanwhile() {
    let released = &*previous::program("kv");
    let mut cluster = Cluster::create(3, |config| {
        unhurried(config);
        // Otherwise a node that cannot read its old data would get them from the others.
        config.self_repair = false;
        config.raft.tuning.snapshot_entries = SNAPSHOT_ENTRIES;
        config.raft.tuning.trailing_entries = 5;
    });
    (1..=3).for_each(|id| cluster.set_program(id, released));
    cluster.start_all().unwrap();
    let mut written = 0;
    write(&cluster, &mut written, 10).await;

    // Leaders of each build have followers of the other, which receive their snapshots.
    change_program(&mut cluster, 1, Path::new(KV), &mut written).await;
    for leader in [1, 2] {
        lead(&cluster, leader).await;
        write(&cluster, &mut written, 10).await;
        let away = if leader == 1 { 3 } else { 1 };
        let program = if away == 1 { Path::new(KV) } else { released };
        change_program(&mut cluster, away, program, &mut written).await;
    }
    for id in [2, 3] {
        change_program(&mut cluster, id, Path::new(KV), &mut written).await;
    }
    write(&cluster, &mut written, 10).await;
    cluster.digest().await;
    cluster.stop_all().await.unwrap();
}

/// Keeps a node away until it needs a snapshot, and starts it with this program.
async fn change_program(cluster: &mut Cluster, id: u64, program: &Path, written: &mut u64) {
    cluster.kill(id);
    write(cluster, written, 2 * SNAPSHOT_ENTRIES).await;
    cluster.set_program(id, program);
    cluster.start(id).unwrap();
    let last = format!("key {}", *written - 1);
    assert_eq!(cluster.get(id, &last).await, last, "node {id}");
    cluster.until(id, |node| node.snapshot.is_some()).await;
}

/// Transfers the leadership to this node, unless it leads already.
async fn lead(cluster: &Cluster, id: u64) {
    if cluster.leader().await != id {
        cluster.transfer(Some(id)).unwrap();
    }
}

async fn write(cluster: &Cluster, written: &mut u64, count: u64) {
    for _ in 0..count {
        let key = format!("key {written}");
        cluster.put(&key, &key).await;
        *written += 1;
    }
}
