//! The replicas that a host sets aside on real stores, and the offline tools on their copies.

#![cfg(all(feature = "redb", feature = "wal"))]

use std::fs;
use std::path::Path;

use raft_backends::{OpenError, StoreConfig, StoreKind};
use raft_conformance::files::read_files;
use raft_core::ReadMode;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::memory::Network;
use raft_core::store::{DirectoryPerGroup, HostStore};
use raft_core::units::ByteSize;

use crate::common::{Last, PATIENCE, raftctl, says, until, voters};

const GROUP: GroupId = GroupId::new(7);

fn config(kind: StoreKind, directory: &Path) -> StoreConfig {
    let mut store = StoreConfig::new(kind, directory);
    store.wal.segment = ByteSize(256 << 10);
    store
}

fn per_group(directory: &Path) -> Box<dyn HostStore> {
    let open = |path: &Path| match config(StoreKind::Wal, path).open() {
        Err(OpenError::Store { source, .. }) => Err(source),
        opened => Ok(opened.unwrap()),
    };
    Box::new(DirectoryPerGroup::new(directory, open).unwrap())
}

async fn start(store: Box<dyn HostStore>, machine: Last) -> Host {
    let machines = Box::new(move |_: &GroupInfo| Ok(machine.clone()));
    let transport = Box::new(Network::new().transport(1));
    Host::builder_boxed(1, store, transport, machines)
        .start()
        .await
        .unwrap()
}

async fn start_with_group(store: Box<dyn HostStore>) -> Host {
    let host = start(store, Last::default()).await;
    let node = host
        .create(GROUP, voters(1))
        .label("orders")
        .within(PATIENCE)
        .await
        .unwrap();
    node.propose(vec![1; 70_000]).await.unwrap();
    node.snapshot().await.unwrap();
    for command in ["first write", "last write"] {
        node.propose(command).await.unwrap();
    }
    host
}

#[track_caller]
fn run(directory: &Path, command: &str, code: i32, words: &str) {
    says(
        &raftctl(command).current_dir(directory).output().unwrap(),
        code,
        words,
    );
}

#[tokio::test]
async fn a_copy_is_inspected_and_brought_back_on_every_store() {
    for kind in [Some(StoreKind::Wal), Some(StoreKind::Redb), None] {
        let root = raft_conformance::directory();
        let open = || match kind {
            Some(kind) => config(kind, root.path()).open_host().unwrap(),
            None => per_group(root.path()),
        };
        let host = start_with_group(open()).await;
        host.discard(GROUP).await.unwrap();
        run(root.path(), "inspect set-aside/7-1 --verify", 0, "orders");
        run(
            root.path(),
            "inspect set-aside/7-1 --group 8",
            1,
            "copy of group 7",
        );
        host.shutdown().await.unwrap();

        let host = start(open(), Last::default()).await;
        host.bring_back(GROUP, 1).await.unwrap();
        host.shutdown().await.unwrap();

        let machine = Last::default();
        let host = start(open(), machine.clone()).await;
        let read = async || {
            host.node(GROUP)?
                .read_barrier(ReadMode::Linearizable)
                .await
                .ok()
        };
        until(read, Option::is_some).await;
        assert_eq!(machine.state(), "last write", "{kind:?}");
        host.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn the_files_of_a_group_whose_store_does_not_open_are_set_aside() {
    let root = raft_conformance::directory();
    let host = start_with_group(per_group(root.path())).await;
    host.shutdown().await.unwrap();
    // Its size would make the search slow.
    drop(fs::remove_dir_all(root.path().join("groups/7/reserve")));
    for (name, mut bytes) in read_files(root.path()).unwrap() {
        if let Some(at) = bytes.windows(11).position(|it| it == b"first write") {
            bytes[at] ^= 1;
            fs::write(root.path().join(name), bytes).unwrap();
        }
    }
    let host = start(per_group(root.path()), Last::default()).await;
    host.discard(GROUP).await.unwrap();
    run(
        root.path(),
        "inspect set-aside/7-1",
        1,
        "the replica that was copied",
    );
    run(
        root.path(),
        "inspect set-aside/7-1/files",
        1,
        "1 of group 7",
    );
    host.shutdown().await.unwrap();
}
