//! Databases of lone nodes and of hosts.

use std::io::Cursor;

use raft_conformance::directory;
use raft_core::ReadMode;
use raft_core::id::LogIndex;
use raft_core::node::BackupDescription;
use raft_sqlite::{Databases, Reader};
use raft_test_support::{
    Cluster, cluster_test, fails, found_if_new, group, known_leader, members, succeeds,
};

use crate::fixture::{FILL, SUM, Script, encoded, foreign_file, number, open, options};

async fn sum(reader: &Reader) -> i64 {
    reader.read(|sql| number(sql, SUM)).await.unwrap()
}

#[cluster_test(start_paused = true)]
async fn an_import_is_rejected_or_survives_a_purge_and_a_restart() {
    let place = directory();
    let mut cluster = Cluster::unstarted(1);
    cluster.config.trailing_entries = 0;
    cluster.config.snapshots_retained = 1;
    let node = cluster.start_machine(1, open(place.path())).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    let import = |script| {
        let file = foreign_file(script);
        let description = BackupDescription::of_raw(file.as_slice(), LogIndex::new(20));
        node.restore_backup(description.unwrap(), Cursor::new(file))
    };
    succeeds(import(FILL)).await;
    let error = fails(import("CREATE VIRTUAL TABLE x USING fts4(a)")).await;
    assert!(error.to_string().contains("virtual tables"), "{error}");
    succeeds(node.propose(encoded("UPDATE t SET n = n + 1"))).await;
    succeeds(node.snapshot()).await;
    succeeds(node.shutdown()).await;

    let machine = open(place.path());
    let reader = machine.machine().machine().reader();
    let node = cluster.start_machine(1, machine).await;
    known_leader(&node).await;
    succeeds(node.read_barrier(ReadMode::Linearizable)).await;
    assert_eq!(sum(&reader).await, 200);
    succeeds(node.shutdown()).await;
}

#[cluster_test(start_paused = true, host = "it has several groups")]
async fn each_group_has_a_database_until_it_is_destroyed() {
    let place = directory();
    let cluster = Cluster::unstarted(1);
    let databases = Databases::<Script>::new(place.path(), options());
    let host = succeeds(cluster.host_builder(1, databases.clone()).start()).await;
    for id in [1, 2] {
        let node = succeeds(host.create(group(id), members(1)).into_future()).await;
        known_leader(&node).await;
        succeeds(node.propose(encoded(&format!("CREATE TABLE t AS SELECT {id} AS n")))).await;
    }
    assert_eq!(sum(&databases.reader(group(1)).unwrap()).await, 1);
    succeeds(host.destroy(group(1))).await;
    assert!(databases.reader(group(1)).is_none());
    assert!(!place.path().join("1").exists());
    assert_eq!(sum(&databases.reader(group(2)).unwrap()).await, 2);
    succeeds(host.shutdown()).await;
}
